//go:build unix

package atomicfile

import (
	"io/fs"
	"os"
	"syscall"
)

// copyOwner calls chown only if the owners differ, because the systemd units deny that call altogether.
func copyOwner(to *os.File, from fs.FileInfo) error {
	info, err := to.Stat()
	if err != nil {
		return err
	}
	have := info.Sys().(*syscall.Stat_t)
	want := from.Sys().(*syscall.Stat_t)
	if have.Uid == want.Uid && have.Gid == want.Gid {
		return nil
	}
	// A file that only its owner can use, as from install -o rhumb -m 600, has the same readers in any group.
	if have.Uid == want.Uid && from.Mode().Perm()&0o077 == 0 {
		return nil
	}
	return to.Chown(int(want.Uid), int(want.Gid))
}
