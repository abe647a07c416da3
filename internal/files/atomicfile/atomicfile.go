// Package atomicfile replaces files so that readers see either the old or the new contents, even after a
// crash. It writes and syncs a temporary file, renames it, and syncs the directory.
//
// A replaced file keeps its mode and owner, so that its readers keep their access. If this process may not
// set them, [Replace] fails, and the other functions give the file the mode and owner of a new one.
package atomicfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Replace replaces an existing file, or the target of a symbolic link. If there is none, the error wraps
// [fs.ErrNotExist].
func Replace(path string, data []byte) error {
	if to, err := filepath.EvalSymlinks(path); err == nil {
		path = to
	}
	old, err := os.Stat(path)
	if err != nil {
		return err
	}
	temp, err := createUnique(path)
	if err != nil {
		return err
	}
	_, err = temp.Write(data)
	return commit(temp, path, errors.Join(err, inherit(temp, old)))
}

// Write replaces a file, or creates it with mode 0600. Several processes may write the file at once.
func Write(path string, data []byte) error {
	temp, err := createUnique(path)
	if err != nil {
		return err
	}
	_, err = temp.Write(data)
	tryInherit(temp, path)
	return commit(temp, path, err)
}

// Save replaces a file that has only one writer, or creates it with the given mode. The temporary file is
// always path+".new", so that crashes do not accumulate them.
func Save(path string, data []byte, perm fs.FileMode) error {
	return SaveFunc(path, perm, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// SaveFunc is like [Save] for contents that write produces. If write fails, the file is left unchanged.
func SaveFunc(path string, perm fs.FileMode, write func(io.Writer) error) error {
	temp, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	err = write(temp)
	tryInherit(temp, path)
	return commit(temp, path, err)
}

func createUnique(path string) (*os.File, error) {
	return os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
}

// inherit gives temp the owner and mode of old. Without the owner, the mode could admit other readers.
func inherit(temp *os.File, old fs.FileInfo) error {
	if err := copyOwner(temp, old); err != nil {
		return err
	}
	return temp.Chmod(old.Mode().Perm())
}

// tryInherit gives temp the owner and mode of the regular file at path, if there is one and that is allowed.
func tryInherit(temp *os.File, path string) {
	if old, err := os.Lstat(path); err == nil && old.Mode().IsRegular() {
		_ = inherit(temp, old)
	}
}

// commit closes temp and renames it to path. If that or the writing failed, it removes temp.
func commit(temp *os.File, path string, writeErr error) error {
	err := errors.Join(writeErr, temp.Sync(), temp.Close())
	if err == nil {
		err = os.Rename(temp.Name(), path)
	}
	if err != nil {
		_ = os.Remove(temp.Name())
		return fmt.Errorf("replace %s: %w", path, err)
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes the names in a directory survive a power cut.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	err = dir.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		err = nil // some network file systems cannot sync a directory
	}
	return errors.Join(err, dir.Close())
}
