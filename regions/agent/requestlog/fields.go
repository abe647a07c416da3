package requestlog

import (
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

const (
	// After a sample, the next waits for sampleGap and for gapPerByte of the body, which keeps sampling near 1% of a core.
	sampleGap, gapPerByte = 10 * time.Millisecond, time.Microsecond
	maxSampled            = 1 << 20
	// At most maxFields uncommon names are kept, and maxOfKey of one API key, so that no client can crowd others out.
	maxFields  = 32
	maxOfKey   = maxFields / 2
	fieldsKept = 24 * time.Hour
)

// Fields remembers the names of the fields in a sample of requests. The zero value is ready for concurrent use.
type Fields struct {
	due  atomic.Int64 // Unix nanoseconds
	mu   sync.Mutex
	seen map[string]sighting
}

// sighting is the latest use of a name, and the key that added it.
type sighting struct {
	at  time.Time
	key string
}

// Sample notes the names in a valid JSON object, if a sample is due.
func (f *Fields) Sample(now time.Time, key string, open func() *io.SectionReader) {
	if now.UnixNano() < f.due.Load() || !f.mu.TryLock() {
		return
	}
	defer f.mu.Unlock()
	body := open()
	f.due.Store(now.Add(sampleGap + gapPerByte*time.Duration(min(body.Size(), maxSampled))).UnixNano())
	if f.seen == nil {
		f.seen = map[string]sighting{}
	}
	maps.DeleteFunc(f.seen, func(_ string, last sighting) bool { return now.Sub(last.at) > fieldsKept })
	room := f.roomLocked(key)
	note := func(m peek.Member) error {
		isInEveryProbe := m.Name == "model" || m.Name == "messages" || m.Name == "stream"
		switch last, isKnown := f.seen[m.Name]; {
		case isInEveryProbe || m.First == 'n' || !backends.IsFieldName(m.Name):
		case isKnown || backends.IsCommon(m.Name):
			f.seen[m.Name] = sighting{now, last.key}
		case room > 0:
			f.seen[m.Name] = sighting{now, key}
			room--
		}
		return nil
	}
	_, _ = io.CopyN(&peek.Object{Member: note}, body, min(body.Size(), maxSampled)) // a part is enough
}

// roomLocked returns how many uncommon names a key may add.
func (f *Fields) roomLocked(key string) int {
	uncommon := slices.DeleteFunc(slices.Collect(maps.Keys(f.seen)), backends.IsCommon)
	free := maxFields - len(uncommon)
	own := slices.DeleteFunc(uncommon, func(name string) bool { return f.seen[name].key != key })
	return min(free, maxOfKey-len(own))
}

// Names returns the names in order.
func (f *Fields) Names() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.seen))
}
