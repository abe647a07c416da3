package rhumbtest

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// HangWrites puts a named pipe at path, so that an operation of disk that writes there blocks until the
// test ends. It also shortens the disk's timeout.
func HangWrites(t *testing.T, disk *userfile.Disk, path string) {
	t.Helper()
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	disk.Timeout = time.Millisecond
	t.Cleanup(func() {
		reader, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer reader.Close()
		Eventually(t, time.Minute, func() bool {
			return disk.Do(func() error { return nil }) == nil
		}, "the blocked operation returns")
	})
}
