package overview

import (
	"maps"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

// maxGap is how long a finding may be absent and still count as the same problem, which comes and goes.
const maxGap = 10 * time.Second

// Onsets remembers when each finding first appeared. The zero value is ready to use, and it is safe for concurrent use.
type Onsets struct {
	mu   sync.Mutex
	seen map[findingKey]span
}

type findingKey struct{ kind, region, model, title string }

type span struct{ first, last time.Time }

// Stamp sets Since in the current findings, except in those that have it. Call it about once a second.
func (o *Onsets) Stamp(all []adminapi.Finding, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.seen == nil {
		o.seen = map[findingKey]span{}
	}
	maps.DeleteFunc(o.seen, func(_ findingKey, s span) bool { return now.Sub(s.last) > maxGap })
	for i := range all {
		f := &all[i]
		key := findingKey{kind: f.Kind, region: f.Region, model: f.Model}
		if kinds[kindByName[f.Kind]].byTitle {
			key.title = f.Title
		}
		s, known := o.seen[key]
		if !known {
			s.first = now
		}
		s.last = now
		o.seen[key] = s
		if f.Since.IsZero() {
			f.Since = s.first
		}
		f.Since = f.Since.UTC().Truncate(time.Second)
	}
}
