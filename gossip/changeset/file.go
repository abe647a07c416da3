package changeset

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

const (
	// fileHeader starts a file's first line, which goes on with the IDs of the fleet's CAs. Each further line is a
	// checksum and a batch.
	fileHeader = "rhumb changes 1 "
	// entriesPerLine bounds both a line's length and what damage to it loses.
	entriesPerLine = 100
	maxLine        = 4 * entriesPerLine * maxBody
	// spareEntries is how many superseded entries a small file may hold before it is rewritten.
	spareEntries = 1000
)

// ErrForeign means that a file's path is taken by some other file, which must not be overwritten.
var ErrForeign = errors.New("the file is not a list of changes; move it, or configure another path")

// File keeps a set on disk. Saving appends the new entries, and rewrites the file when half of it is superseded.
//
// Signatures are not checked on loading: the file is as trusted as a keys file, and its changes may have outlived their
// signers' certificates.
type File struct {
	Path string
	// Fleet holds the IDs of the trusted CAs. A file that names none of them is from another fleet.
	Fleet []string
	// Found is set by Load if the file exists and is this fleet's, even if it holds no changes.
	Found bool

	saved   *Set // nil if the file has to be rewritten
	entries int  // in the file, including superseded ones
}

func (f *File) header() string { return fileHeader + strings.Join(f.Fleet, " ") }

// Load returns the saved set, which is empty if there is no file. If the file is damaged or from another fleet, Load
// returns what is usable, and a warning. After an error, the file must not be saved.
func (f *File) Load() (set *Set, warning string, err error) {
	set = new(Set)
	info, err := os.Stat(f.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return set, "", nil
	case err != nil:
		return set, "", err
	case !info.Mode().IsRegular():
		return set, "", ErrForeign
	}
	in, err := os.Open(f.Path)
	if err != nil {
		return set, "", err
	}
	defer func() { _ = in.Close() }()
	header, entries, damaged, err := readFile(in)
	if err != nil {
		return set, "", err
	}
	isTrusted := func(ca string) bool { return slices.Contains(f.Fleet, ca) }
	if cas := strings.Fields(strings.TrimPrefix(header, fileHeader)); !slices.ContainsFunc(cas, isTrusted) {
		kept, err := userfile.SetAside(f.Path)
		return set, "it names none of this fleet's CAs, and is kept as " + kept, err
	}
	set, f.Found = set.Add(entries), true
	if damaged > 0 {
		// The file stays in place until its replacement is complete.
		warning = fmt.Sprintf("%d of its lines are damaged", damaged)
		if kept, err := userfile.DamagedPath(f.Path); err == nil && os.Link(f.Path, kept) == nil {
			warning += ", and it is kept as " + kept
		}
	} else if header == f.header() && endsInNewline(in, info.Size()) {
		f.saved, f.entries = set, len(entries)
	}
	return set, warning, nil
}

// ReadEntries returns the entries of a file from any fleet, without changing the file. Damage is an error.
func ReadEntries(path string) ([]*Entry, error) {
	in, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()
	header, entries, damaged, err := readFile(in)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", path, err)
	case damaged > 0 || len(header) <= len(fileHeader):
		return nil, fmt.Errorf("%s is damaged, and may lack revocations", path)
	}
	return entries, nil
}

func endsInNewline(in io.ReaderAt, size int64) bool {
	var last [1]byte
	_, err := in.ReadAt(last[:], size-1)
	return err == nil && last[0] == '\n'
}

func readFile(in io.Reader) (header string, entries []*Entry, damaged int, err error) {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, maxLine)
	if lines.Scan() {
		if header = lines.Text(); !strings.HasPrefix(header, fileHeader) && !strings.HasPrefix(fileHeader, header) {
			return "", nil, 0, ErrForeign
		}
	}
	for lines.Scan() {
		if more, ok := decodeLine(lines.Bytes()); ok {
			entries = append(entries, more...)
		} else {
			damaged++
		}
	}
	return header, entries, damaged, lines.Err()
}

func checksum(text []byte) []byte { return fmt.Appendf(nil, "%08x", crc32.ChecksumIEEE(text)) }

func decodeLine(line []byte) ([]*Entry, bool) {
	sum, text, _ := bytes.Cut(line, []byte(" "))
	b, err := parseBatch(text)
	if !bytes.Equal(sum, checksum(text)) || err != nil {
		return nil, false
	}
	entries, err := b.decode()
	return entries, err == nil
}

// Save brings the file up to date with set, which must have been made from the last one.
func (f *File) Save(set *Set) (err error) {
	if set == f.saved {
		return nil
	}
	if f.saved == nil || f.entries > 2*set.Len()+spareEntries {
		err = f.rewrite(set)
	} else {
		err = f.extend(set)
	}
	if f.saved = set; err != nil {
		f.saved = nil
	}
	return err
}

// rewrite replaces the file so that a crash leaves either its old or its new contents.
func (f *File) rewrite(set *Set) error {
	if err := os.MkdirAll(filepath.Dir(f.Path), 0o700); err != nil {
		return err
	}
	f.entries = 0
	return atomicfile.SaveFunc(f.Path, 0o600, func(w io.Writer) error {
		return f.write(w, f.header()+"\n", set, new(Set))
	})
}

// extend appends the records that are not yet saved, and syncs them.
func (f *File) extend(set *Set) error {
	file, err := os.OpenFile(f.Path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.write(file, "", set, f.saved), file.Sync(), file.Close())
}

// write writes a header and the records in which set differs from old.
func (f *File) write(w io.Writer, header string, set, old *Set) error {
	entries := slices.Concat(slices.Collect(set.Since(old))...)
	f.entries += len(entries)
	out := bufio.NewWriter(w)
	_, _ = out.WriteString(header) // Flush reports errors
	for part := range slices.Chunk(entries, entriesPerLine) {
		text, _ := json.Marshal(Pack(part)) // bytes and numbers always marshal
		_, _ = fmt.Fprintf(out, "%s %s\n", checksum(text), text)
	}
	return out.Flush()
}
