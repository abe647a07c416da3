package telemetry

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// writeRecorder keeps each write as one string.
type writeRecorder struct {
	mu     sync.Mutex
	writes []string
}

func (r *writeRecorder) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes = append(r.writes, string(p))
	return len(p), nil
}

func (r *writeRecorder) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer func() { r.writes = nil }()
	return r.writes
}

func TestSlowLogIsNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out writeRecorder
		w := NewBatchWriter(&out)
		defer w.Flush()
		for i := range 100 {
			line := fmt.Sprintln(i)
			_, _ = w.Write([]byte(line))
			if got := out.take(); !slices.Equal(got, []string{line}) {
				t.Fatalf("line %d: wrote %q", i, got)
			}
			<-time.After(7 * time.Millisecond)
		}
	})
}

func TestBurstIsJoinedInOrder(t *testing.T) {
	for name, end := range map[string]func(*BatchWriter){
		"flush": (*BatchWriter).Flush,
		"timer": func(*BatchWriter) { <-time.After(batchPeriod); synctest.Wait() },
	} {
		synctest.Test(t, func(t *testing.T) {
			var out writeRecorder
			var want strings.Builder
			w := NewBatchWriter(&out)
			for i := range 1000 {
				line := fmt.Sprintf("%99d\n", i)
				if i == 500 {
					line = strings.Repeat("x", 2*maxBatch) + "\n"
				}
				want.WriteString(line)
				_, _ = w.Write([]byte(line))
			}
			end(w)
			writes := out.take()
			if strings.Join(writes, "") != want.String() || len(writes) > 50 {
				t.Errorf("%s: lines were lost, reordered or not joined in %d writes", name, len(writes))
			}
			for _, p := range writes {
				if !strings.HasSuffix(p, "\n") || len(p) > maxBatch && strings.Count(p, "\n") > 1 {
					t.Errorf("%s: a write of %d bytes splits a line or is too large", name, len(p))
				}
			}
		})
	}
}
