package statefile

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// A state file is the ASCII header "rhumb-state FORMAT SHA256 LENGTH\n" followed by LENGTH bytes of JSON. The
// header distinguishes another format from a truncated file and leaves the body human-readable.
const (
	magic = "rhumb-state"

	// format is incremented when an older version could misread the JSON. Added fields do not count, since older
	// versions skip them.
	format = 1

	// maxHead exceeds the longest valid header.
	maxHead = 128

	// maxBody limits the JSON to far more than a large fleet needs: 100 regions with 64 KiB of
	// status each are 9 MB in base64.
	maxBody = 64 << 20
)

// ErrRefused means that a state file exists but is unusable. The wrapping error gives the reason and the file's
// new name.
var ErrRefused = errors.New("refused")

// Save writes the state atomically and durably.
func Save(path string, s State) error {
	text, err := encode(s)
	if err == nil {
		err = atomicfile.Save(path, text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("save state: %w", err)
	}
	return nil
}

// Load reads a state file. It returns [fs.ErrNotExist] if there is none, and leaves the file in place on I/O
// errors. A file that is corrupt or has another format or owner is renamed, to preserve it, and reported as
// [ErrRefused].
func Load(path string, o Owner) (State, error) {
	text, err := read(path)
	if _, unread := errors.AsType[*fs.PathError](err); unread {
		return State{}, err // an I/O error does not mean that the content is bad
	}
	var s State
	if err == nil {
		s, err = decode(text)
	}
	if err == nil {
		err = s.checkOwner(o)
	}
	if err != nil {
		return State{}, quarantine(path, err)
	}
	return s, nil
}

// read reads a file of bounded size.
func read(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err == nil && !info.Mode().IsRegular() {
		err = &fs.PathError{Op: "read", Path: path, Err: errors.New("not a regular file")}
	}
	if err != nil {
		return nil, err
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	text, err := io.ReadAll(io.LimitReader(f, maxHead+maxBody+1))
	if err == nil && len(text) > maxHead+maxBody {
		err = fmt.Errorf("the file is larger than the limit of %d MiB", maxBody>>20)
	}
	return text, err
}

// maxQuarantined is the number of rejected files kept.
const maxQuarantined = 5

// quarantine renames a rejected file and returns the error to report.
func quarantine(path string, why error) error {
	to := ""
	for k := 1; k <= maxQuarantined; k++ {
		name := fmt.Sprintf("%s.refused-%d", path, k)
		if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			to = name
			break
		}
	}
	if to == "" { // all names are in use: drop the oldest
		for k := 1; k < maxQuarantined; k++ {
			_ = os.Rename(fmt.Sprintf("%s.refused-%d", path, k+1), fmt.Sprintf("%s.refused-%d", path, k))
		}
		to = fmt.Sprintf("%s.refused-%d", path, maxQuarantined)
	}
	if err := os.Rename(path, to); err != nil {
		return fmt.Errorf("state file %s %w: %w; renaming it failed: %w", path, ErrRefused, why, err)
	}
	return fmt.Errorf("state file %s %w: %w; it is kept as %s", path, ErrRefused, why, to)
}

func encode(s State) ([]byte, error) {
	body, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	return encodeBody(body)
}

// encodeBody prepends the header.
func encodeBody(body []byte) ([]byte, error) {
	if len(body) > maxBody {
		return nil, fmt.Errorf("the state's %d bytes exceed the limit of %d bytes", len(body), maxBody)
	}
	sum := sha256.Sum256(body)
	return append(fmt.Appendf(nil, "%s %d %x %d\n", magic, format, sum, len(body)), body...), nil
}

// decode parses and validates a state file.
func decode(text []byte) (State, error) {
	head, _, ok := bytes.Cut(text[:min(len(text), maxHead)], []byte{'\n'})
	fields := strings.Fields(string(head))
	if !ok || len(fields) != 4 || fields[0] != magic {
		return State{}, errors.New("invalid header: truncated or not a state file")
	}
	body := text[len(head)+1:]
	switch n, err := strconv.Atoi(fields[1]); {
	case err != nil:
		return State{}, fmt.Errorf("format %q is not a number", fields[1])
	case n > format:
		return State{}, fmt.Errorf("the file has format %d, written by a newer program; this version reads format %d", n, format)
	case n < format:
		return State{}, fmt.Errorf("the file has format %d, written by an older program; this version reads format %d", n, format)
	}
	if n, err := strconv.Atoi(fields[3]); err != nil || n != len(body) {
		return State{}, fmt.Errorf("wrong length (truncated?): %d bytes, but the header declares %s", len(body), fields[3])
	}
	if sum := sha256.Sum256(body); hex.EncodeToString(sum[:]) != fields[2] {
		return State{}, errors.New("the file is damaged: checksum mismatch")
	}
	var s State
	if err := json.Unmarshal(body, &s); err != nil {
		return State{}, fmt.Errorf("decode content: %w", err)
	}
	return s, s.check()
}

// ReadNames returns the DNS labels in a state file, or nil if the file is missing or unusable. Unlike [Load], it never
// moves the file, so it is safe to call while a director runs.
func ReadNames(path string) []Name {
	text, err := read(path)
	if err != nil {
		return nil
	}
	s, err := decode(text)
	if err != nil {
		return nil
	}
	return s.Names
}
