package usagefile

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestPowerCutLosesAtMostTwoSeconds(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const perSecond, seconds = 10, 6
		f := open(t, t.TempDir(), 0)
		f.opts.MaxSize = 1 << 20
		var durable, syncs atomic.Int64
		f.syncFile = func(out *os.File) error {
			text, err := os.ReadFile(out.Name())
			<-time.After(500 * time.Millisecond) // a slow disk
			durable.Store(int64(bytes.Count(text, []byte("\n"))))
			syncs.Add(1)
			return err
		}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { f.Run(ctx) })
		for added := range int64(perSecond * seconds) {
			if atRisk := added - durable.Load(); atRisk > 2*perSecond {
				t.Errorf("%d of %d records are not synced", atRisk, added)
			}
			f.Add(&record)
			<-time.After(time.Second / perSecond)
		}
		<-time.After(10 * time.Second)
		if durable.Load() != perSecond*seconds || syncs.Load() > seconds+1 {
			t.Errorf("%d syncs saved %d records; want all, with one sync a second and none while idle", syncs.Load(), durable.Load())
		}
	})
}

func TestFailedSyncIsTriedAgain(t *testing.T) {
	f := open(t, t.TempDir(), 0)
	f.syncFile = func(*os.File) error { return syscall.EIO }
	f.Add(&record)
	must(t, f.flush())
	for range 2 {
		if err := f.syncIfDue(record.Time); !errors.Is(err, syscall.EIO) {
			t.Errorf("got %v, want the disk's error", err)
		}
	}
}
