// Package stalltest simulates a hung disk.
package stalltest

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/stall"
	"github.com/rhumb-lb/rhumb/regions/regionstest"
)

// HangWrites puts a named pipe at path, so that an operation of disk that writes there blocks until the
// test ends. It also shortens the disk's timeout.
func HangWrites(t *testing.T, disk *stall.Disk, path string) {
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
		regionstest.Eventually(t, time.Minute, func() bool {
			return disk.Do(func() error { return nil }) == nil
		}, "the blocked operation returns")
	})
}
