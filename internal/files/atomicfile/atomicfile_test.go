//go:build unix

package atomicfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

var writers = map[string]func(path string, data []byte) error{
	"Replace": Replace,
	"Write":   Write,
	"Save":    func(path string, data []byte) error { return Save(path, data, 0o600) },
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// oldFile returns the path of a file that is alone in its directory.
func oldFile(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte("old"), 0o600))
	return path
}

// expect checks a file's contents and mode, and that no temporary file is left beside it.
func expect(t *testing.T, path, text string, mode fs.FileMode) fs.FileInfo {
	t.Helper()
	data, err := os.ReadFile(path)
	must(t, err)
	info, err := os.Lstat(path)
	must(t, err)
	entries, err := os.ReadDir(filepath.Dir(path))
	must(t, err)
	if string(data) != text || info.Mode() != mode || len(entries) != 1 {
		t.Errorf("got %q with mode %v among %v, want only %q with mode %v", data, info.Mode(), entries, text, mode)
	}
	return info
}

func TestModeAndOwnerAreKept(t *testing.T) {
	owner, group := os.Getuid(), os.Getgid()
	if owner == 0 { // only root can change the owner
		owner, group = 65534, 65533
	}
	for name, write := range writers {
		t.Run(name, func(t *testing.T) {
			path := oldFile(t)
			must(t, os.Chown(path, owner, group))
			must(t, os.Chmod(path, 0o640))
			must(t, write(path, []byte("new")))
			got := expect(t, path, "new", 0o640).Sys().(*syscall.Stat_t)
			if int(got.Uid) != owner || int(got.Gid) != group {
				t.Errorf("the owner is %d:%d, want %d:%d", got.Uid, got.Gid, owner, group)
			}
		})
	}
}

func TestMissingFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := Replace(path, nil); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Replace returned %v, want fs.ErrNotExist", err)
	}
	must(t, Write(path, []byte("new")))
	expect(t, path, "new", 0o600)

	must(t, os.Remove(path))
	must(t, Save(path, []byte("new"), 0o400))
	expect(t, path, "new", 0o400)
}

func TestOnlyReplaceFollowsLinks(t *testing.T) {
	for name, write := range writers {
		t.Run(name, func(t *testing.T) {
			target := oldFile(t)
			link := filepath.Join(t.TempDir(), "link")
			must(t, os.Symlink(target, link))
			must(t, write(link, []byte("new")))
			if name == "Replace" {
				expect(t, target, "new", 0o600)
			} else {
				expect(t, target, "old", 0o600)
				expect(t, link, "new", 0o600)
			}
		})
	}
}

func TestSaveReusesTheFileThatACrashLeft(t *testing.T) {
	path := oldFile(t)
	must(t, os.WriteFile(path+".new", []byte("interrupted"), 0o600))
	must(t, Save(path, []byte("new"), 0o600))
	expect(t, path, "new", 0o600)
}

func TestFailedWriteChangesNothing(t *testing.T) {
	path := oldFile(t)
	err := SaveFunc(path, 0o600, func(w io.Writer) error {
		_, _ = io.WriteString(w, "half")
		return syscall.ENOSPC
	})
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	expect(t, path, "old", 0o600)
}
