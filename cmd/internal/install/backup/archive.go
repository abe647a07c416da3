// Package backup implements rhumb backup and rhumb restore, which work on [home.Installation.Files], and the
// operator's copy of a fleet's changes.
//
// A backup is a ZIP file with the directories [Fleet], and [State] or [Service]. settings.go adds the machine's settings.
//
// restore_fleet.go gives a backup's changes to members that have lost their state. recover.go carries the changes over to a new
// CA.
package backup

import (
	"archive/zip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/flate"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// The directories of a backup.
const (
	Fleet   = "fleet"   // what rhumb init has written
	State   = "state"   // files of a user's state directory
	Service = "service" // files of the services' state directory
)

// format is the comment of the ZIP file.
const format = "rhumb backup 1"

// Files maps names in a backup to paths.
type Files map[string]string

// AddTree adds the files below dir, under the given name. It follows links to files, and leaves out earlier backups.
func (f Files) AddTree(name, dir string) error {
	return fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", dir, err)
		case entry.Name() == ".git" && entry.IsDir():
			return fs.SkipDir
		case entry.Name() == ".git": // in a submodule or worktree; SkipDir would skip the rest of its directory
		case !entry.IsDir() && !isBackup(filepath.Join(dir, path)):
			f[name+"/"+path] = filepath.Join(dir, path)
		}
		return nil
	})
}

func isBackup(path string) bool {
	saved, err := Open(path)
	return err == nil && saved.Close() == nil
}

// Write writes a backup of the files that does not say where they are from.
func (f Files) Write(w io.Writer) error { return f.write(w, &origin{}) }

func (f Files) write(w io.Writer, from *origin) error {
	out := zip.NewWriter(w)
	out.RegisterCompressor(zip.Deflate, newCompressor())
	entry, err := out.Create(originName)
	if err == nil {
		err = json.NewEncoder(entry).Encode(from)
	}
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if err := add(out, name, f[name]); err != nil {
			return err
		}
	}
	return errors.Join(out.SetComment(format), out.Close())
}

// newCompressor returns a compressor for one file at a time. Unlike the standard library's, it passes quickly over data that is
// compressed already, such as usage totals.
func newCompressor() zip.Compressor {
	deflate, _ := flate.NewWriter(nil, flate.DefaultCompression) // the level is valid
	return func(w io.Writer) (io.WriteCloser, error) {
		deflate.Reset(w)
		return deflate, nil
	}
}

func add(out *zip.Writer, name, path string) error {
	in, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	header := &zip.FileHeader{Name: name, Method: zip.Deflate}
	header.SetMode(0o600)
	w, err := out.CreateHeader(header)
	if err == nil {
		_, err = io.Copy(w, in)
	}
	return err
}

// Open opens a backup.
func Open(path string) (*zip.ReadCloser, error) {
	r, err := zip.OpenReader(path)
	if err == nil && r.Comment != format {
		err = errors.Join(errors.New("its format is unknown"), r.Close())
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w; give a file that this release's rhumb backup has written", path, err)
	}
	return r, nil
}

// Extract copies the files below name to dir, unless skips is true for their base name. It keeps those that exist, which
// may be newer, and returns their paths.
func Extract(from fs.FS, name, dir string, skips func(base string) bool) (kept []string, err error) {
	tree, err := fs.Sub(from, name)
	if err != nil {
		return nil, err
	}
	err = fs.WalkDir(tree, ".", func(path string, entry fs.DirEntry, err error) error {
		to := filepath.Join(dir, path)
		switch _, statErr := os.Lstat(to); {
		case err != nil:
			return err
		case entry.IsDir():
			return os.MkdirAll(to, 0o700)
		case skips(entry.Name()):
			return nil
		case statErr == nil:
			kept = append(kept, to)
			return nil
		}
		return home.CopyFile(tree, path, to)
	})
	return kept, err
}
