package recent

import (
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/backends"
	"github.com/rhumb-lb/rhumb/regions/peek"
)

const (
	// After a sample, the next waits for sampleGap and for gapPerByte of the body, which keeps sampling near 1% of a core.
	sampleGap, gapPerByte = 10 * time.Millisecond, time.Microsecond
	maxSampled            = 1 << 20
	// Beyond maxFields only common names are added, so that no client can crowd those out.
	maxFields  = 32
	fieldsKept = 24 * time.Hour
)

// Fields remembers the names of the fields in a sample of requests. The zero value is ready for concurrent use.
type Fields struct {
	due  atomic.Int64 // Unix nanoseconds
	mu   sync.Mutex
	seen map[string]time.Time
}

// Sample notes the names in a valid JSON object, if a sample is due.
func (f *Fields) Sample(now time.Time, open func() *io.SectionReader) {
	if now.UnixNano() < f.due.Load() || !f.mu.TryLock() {
		return
	}
	defer f.mu.Unlock()
	body := open()
	f.due.Store(now.Add(sampleGap + gapPerByte*time.Duration(min(body.Size(), maxSampled))).UnixNano())
	if f.seen == nil {
		f.seen = map[string]time.Time{}
	}
	maps.DeleteFunc(f.seen, func(_ string, at time.Time) bool { return now.Sub(at) > fieldsKept })
	note := func(m peek.Member) error {
		hasRoom := len(f.seen) < maxFields || backends.IsCommon(m.Name)
		isInEveryProbe := m.Name == "model" || m.Name == "messages" || m.Name == "stream"
		if hasRoom && !isInEveryProbe && m.First != 'n' && backends.IsFieldName(m.Name) {
			f.seen[m.Name] = now
		}
		return nil
	}
	_, _ = io.CopyN(&peek.Object{Member: note}, body, min(body.Size(), maxSampled)) // a part is enough
}

// Names returns the names in order.
func (f *Fields) Names() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.seen))
}
