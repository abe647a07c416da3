package telemetry

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// logReader keeps each write as one string.
type logReader struct {
	resume chan struct{} // if not nil, writes block until it is closed

	mu     sync.Mutex
	writes []string
	err    error // if not nil, writes fail
}

func (r *logReader) Write(p []byte) (int, error) {
	if r.resume != nil {
		<-r.resume
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err != nil {
		return 0, r.err
	}
	r.writes = append(r.writes, string(p))
	return len(p), nil
}

func (r *logReader) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer func() { r.writes = nil }()
	return r.writes
}

func TestSlowLogIsNotDelayed(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var out logReader
		q := NewQueue(&out)
		defer q.Flush()
		for i := range 100 {
			fmt.Fprintln(q, i)
			synctest.Wait()
			if got := out.take(); !slices.Equal(got, []string{fmt.Sprintln(i)}) {
				t.Fatalf("line %d: wrote %q", i, got)
			}
			<-time.After(7 * time.Millisecond)
		}
	})
}

func TestBurstIsJoinedInOrder(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var out logReader
		var want strings.Builder
		q := NewQueue(&out)
		for i := range 1000 {
			fmt.Fprintf(&want, "%99d\n", i)
			fmt.Fprintf(q, "%99d\n", i)
			<-time.After(100 * time.Microsecond)
		}
		q.Flush()
		if writes := out.take(); strings.Join(writes, "") != want.String() || len(writes) > 50 {
			t.Errorf("lines were lost, reordered or not joined in %d writes", len(writes))
		}
	})
}

func TestBlockedReaderDelaysNoCaller(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		out := logReader{resume: make(chan struct{})}
		q := NewQueue(&out)
		q.ReportTo(slog.New(slog.NewTextHandler(q, nil)))
		line := strings.Repeat("x", 1023) + "\n"
		fmt.Fprint(q, line)
		synctest.Wait()
		start := time.Now()
		const fit, excess = maxQueued / 1024, 7
		for range fit + excess {
			fmt.Fprint(q, line)
		}
		if q.Dropped() != excess || time.Since(start) != 0 {
			t.Errorf("dropped %d lines in %v, want %d at once", q.Dropped(), time.Since(start), excess)
		}
		q.Flush()
		if took := time.Since(start); took != flushTimeout {
			t.Errorf("Flush took %v, want %v", took, flushTimeout)
		}

		close(out.resume)
		q.Flush()
		rest, whole := strings.CutPrefix(strings.Join(out.take(), ""), strings.Repeat(line, 1+fit))
		if !whole || strings.Count(rest, "\n") != 1 || !strings.HasSuffix(rest, " lines=7\n") {
			t.Errorf("after the reader resumed, the log ends with %.200q; want the queued lines and one warning", rest)
		}
	})
}

func TestFailedWritesAreCounted(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		out := logReader{err: syscall.ENOSPC}
		q := NewQueue(&out)
		q.ReportTo(slog.New(slog.NewTextHandler(q, nil)))
		fmt.Fprint(q, "one\ntwo\n")
		q.Flush()
		out.err = nil
		fmt.Fprint(q, "three\n")
		q.Flush()
		if got := out.take(); q.Dropped() != 2 || len(got) != 2 || got[0] != "three\n" || !strings.HasSuffix(got[1], " lines=2\n") {
			t.Errorf("dropped %d lines and wrote %q; want 2, and the third line with a warning", q.Dropped(), got)
		}
	})
}
