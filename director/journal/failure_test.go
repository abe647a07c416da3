package journal

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newCounted returns a journal that is closed when the test ends, and the count of its failures.
func newCounted(t *testing.T, path string) (*Journal, *atomic.Int64) {
	failures := new(atomic.Int64)
	j := New(path, 1<<20, slog.New(slog.DiscardHandler), func() { failures.Add(1) })
	t.Cleanup(func() { must(t, j.Run(t.Context())) }) // the context is canceled by then
	return j, failures
}

// record queues a plan and a decision under it.
func record(j *Journal, table uint64, id string) {
	j.Planned(Plan{Table: table})
	j.Told(Decision{ID: id, Table: table})
}

func expectFound(t *testing.T, j *Journal, id string) {
	t.Helper()
	if _, _, err := j.Find(id); err != nil {
		t.Errorf("decision %q: %v", id, err)
	}
}

func expectFile(t *testing.T, path string, want []byte) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s has %d bytes (%v), want the %d original ones", filepath.Base(path), len(got), err, len(want))
	}
}

func TestDamageIsSetAside(t *testing.T) {
	source, _ := newCounted(t, filepath.Join(t.TempDir(), "journal"))
	record(source, 1, "first")
	source.flush()
	firstEnd := int(source.ring.size)
	record(source, 2, "second")
	source.flush()
	good, err := os.ReadFile(source.path)
	must(t, err)
	overwrite := func(at int, with []byte) []byte { return slices.Replace(slices.Clone(good), at, at+len(with), with...) }

	for name, tt := range map[string]struct {
		data   []byte
		intact int // bytes that stay in the journal
	}{
		"all zeros":        {make([]byte, len(good)), 0},
		"random bytes":     {bytes.Repeat([]byte{0xfe, 0x81, 'a'}, 100), 0},
		"wrong magic":      {overwrite(3, []byte("X")), 0},
		"bad entry header": {overwrite(firstEnd, []byte{0}), firstEnd},
		"torn last entry":  {good[:firstEnd+headerSize+1], firstEnd},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "journal")
			must(t, os.WriteFile(path, tt.data, 0o600))
			must(t, os.WriteFile(path+".damaged-1", []byte("earlier"), 0o600))
			j, failures := newCounted(t, path)
			record(j, 3, "new")
			expectFound(t, j, "new")
			if tt.intact > 0 {
				expectFound(t, j, "first")
			}
			expectFile(t, path+".damaged-1", []byte("earlier"))
			expectFile(t, path+".damaged-2", tt.data[tt.intact:])
			if failures.Load() != 0 {
				t.Errorf("%d writes failed", failures.Load())
			}
		})
	}
}

func TestWritingResumesWhenThePathIsUsable(t *testing.T) {
	path := filepath.Join(t.TempDir(), "journal")
	letter := []byte("dear sir or madam")
	must(t, os.WriteFile(path, letter, 0o600))
	j, failures := newCounted(t, path)
	record(j, 1, "lost")
	j.flush()
	j.flush()
	expectFile(t, path, letter)

	must(t, os.Remove(path))
	record(j, 1, "under the same plan")
	expectFound(t, j, "under the same plan")
	if _, _, err := j.Find("lost"); !errors.Is(err, ErrNone) || failures.Load() != 2 {
		t.Errorf("got %v and %d failures, want a dropped decision and 2", err, failures.Load())
	}
}

func TestHungDiskOnlyLosesEntries(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		j, failures := newCounted(t, filepath.Join(t.TempDir(), "journal"))
		recovered := make(chan struct{})
		_ = j.disk.Do(func() error { <-recovered; return nil })

		start := time.Now()
		for table := range uint64(maxPlans + 3) {
			j.Planned(Plan{Table: 1 + table})
		}
		for i := range maxPending + 4 {
			j.Told(Decision{ID: strconv.Itoa(i), At: start.Add(time.Duration(i * i)), Table: maxPlans + 3})
		}
		if failures.Load() != 3+4 {
			t.Errorf("%d entries were counted as dropped, want 7", failures.Load())
		}
		if _, _, err := j.Find("0"); !errors.Is(err, userfile.ErrDisk) {
			t.Errorf("Find returned %v, want an error about the disk", err)
		}
		stopped, stop := context.WithCancel(t.Context())
		stop()
		must(t, j.Run(stopped))
		if took := time.Since(start); took != 0 {
			t.Errorf("callers waited %v for a disk that is known to hang", took)
		}

		close(recovered)
		synctest.Wait()
		expectFound(t, j, "0")
	})
}
