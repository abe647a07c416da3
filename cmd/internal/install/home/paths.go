package home

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// PepperBeside returns the path of the pepper that belongs to a keys file.
func PepperBeside(keysFile string) string {
	return filepath.Join(filepath.Dir(keysFile), PepperName)
}

// IsAbsent reports whether path is empty or certainly does not exist.
func IsAbsent(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// IsFile reports whether path is a regular file, or a link to one.
func IsFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// SameContent reports whether two files can be read, and are equal.
func SameContent(a, b string) bool {
	first, firstErr := os.ReadFile(a)
	second, secondErr := os.ReadFile(b)
	return firstErr == nil && secondErr == nil && bytes.Equal(first, second)
}

// SameFile reports whether two paths lead to one file.
func SameFile(a, b string) bool {
	first, firstErr := os.Stat(a)
	second, secondErr := os.Stat(b)
	return a == b || firstErr == nil && secondErr == nil && os.SameFile(first, second)
}

// absolute returns a path that is valid in any working directory. It leaves an empty one as it is.
func absolute(path string) string {
	if full, err := filepath.Abs(path); err == nil && path != "" {
		return full
	}
	return path
}

// rebase returns where a file is after a directory has moved.
func rebase(file, from, to string) string {
	if inside, ok := strings.CutPrefix(file, from+"/"); ok {
		return filepath.Join(to, inside)
	}
	return file
}

// RemoveFiles removes those of the files that exist.
func RemoveFiles(files []string) (err error) {
	for _, file := range files {
		if !IsAbsent(file) {
			err = errors.Join(err, os.Remove(file))
		}
	}
	return err
}

// isLocked reports whether a process holds an exclusive lock on a file.
func isLocked(file string) bool {
	lock, err := os.Open(file)
	if err != nil {
		return false
	}
	defer func() { _ = lock.Close() }()
	return errors.Is(syscall.Flock(int(lock.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}
