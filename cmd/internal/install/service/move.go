package service

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// isEmpty reports whether a directory is certainly empty or absent.
func isEmpty(dir string) bool {
	entries, err := os.ReadDir(dir)
	return errors.Is(err, fs.ErrNotExist) || err == nil && len(entries) == 0
}

// move moves a state directory, which no daemon may use, to a place that is empty. If it fails, from is as it was.
func move(from, to string) error {
	if !isEmpty(to) {
		return fmt.Errorf("move %s: %s is not empty", from, to)
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil { //nolint:gosec // like /var/lib
		return err
	}
	if syscall.Rename(from, to) == nil { // unlike os.Rename, it replaces an empty directory
		return nil
	}
	return moveByCopy(from, to)
}

// moveByCopy is for different file systems. It removes the originals only when all copies are on the disk.
func moveByCopy(from, to string) error {
	var dirs []string
	err := filepath.WalkDir(from, func(file string, entry fs.DirEntry, err error) error {
		target := to + file[len(from):]
		switch {
		case err != nil:
			return err
		case entry.IsDir():
			dirs = append(dirs, target)
			return os.MkdirAll(target, 0o700)
		case entry.Type() == fs.ModeSymlink:
			link, err := os.Readlink(file)
			if err != nil {
				return err
			}
			return os.Symlink(link, target)
		default:
			return copyExactly(file, target)
		}
	})
	for _, dir := range append(dirs, filepath.Dir(to)) {
		if err == nil {
			err = atomicfile.SyncDir(dir)
		}
	}
	if err != nil {
		_ = os.RemoveAll(to) // a mount point stays
		return fmt.Errorf("copy %s to %s: %w", from, to, err)
	}
	_ = os.RemoveAll(from) // likewise
	return nil
}

// copyExactly copies a regular file with its mode and time.
func copyExactly(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file; remove it", from)
	}
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, info.Mode().Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close(), os.Chtimes(to, info.ModTime(), info.ModTime()))
}

// giveTo changes the owner of a state directory and of all in it. It follows no link inside.
func giveTo(dir string, owner Owner) error {
	return filepath.WalkDir(dir+"/", func(file string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(file, owner.UID, owner.GID)
	})
}

// moveBack returns the services' state directory to its origin, in place of the link there.
func (m *Machine) moveBack(r record) error {
	if link, _ := os.Readlink(r.Origin); link == m.StateDir {
		if err := os.Remove(r.Origin); err != nil {
			return err
		}
	}
	for _, path := range []string{filepath.Dir(r.Origin), r.Origin} { // its owner must not direct root elsewhere
		if resolved, err := filepath.EvalSymlinks(path); err == nil && resolved != path {
			return fmt.Errorf("%s has become a link; remove it", path)
		}
	}
	if isEmpty(m.StateDir) && !exists(r.Origin) {
		return nil
	}
	if !isEmpty(m.StateDir) { // an interrupted run may have moved it, or not moved it here
		if err := move(m.StateDir, r.Origin); err != nil {
			_ = os.Symlink(m.StateDir, r.Origin) // commands find the service's directory without it too
			return err
		}
	}
	return errors.Join(home.FollowMove(m.StateDir, r.Name), giveTo(r.Origin, r.Owner))
}
