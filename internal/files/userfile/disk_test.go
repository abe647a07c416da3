package userfile

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestSlowOperationSucceeds(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		got, err := OnDisk(new(Disk), func() (int, error) {
			<-time.After(diskTimeout - time.Millisecond)
			return 7, io.EOF
		})
		if got != 7 || !errors.Is(err, io.EOF) {
			t.Errorf("got %d, %v; want the operation's results", got, err)
		}
	})
}

func TestHungOperationDelaysOneCaller(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var disk Disk
		started := make(chan struct{}, 10)
		recovered := make(chan struct{})
		write := func() error {
			started <- struct{}{}
			<-recovered
			return nil
		}
		start := time.Now()
		for range 3 {
			if err := disk.Do(write); !errors.Is(err, ErrDisk) {
				t.Errorf("got %v from a hung disk", err)
			}
		}
		if took := time.Since(start); took != diskTimeout || len(started) != 1 {
			t.Errorf("three calls took %v and started %d operations, want %v and 1", took, len(started), diskTimeout)
		}
		close(recovered)
		synctest.Wait()
		if err := disk.Do(write); err != nil {
			t.Errorf("got %v after the disk recovered", err)
		}
	})
}
