// Package requestlog keeps a gateway's latest requests in memory, and counts them by minute, so that an operator can look
// into errors and latency without reading logs. Its memory is bounded, and adding a served request allocates nothing
// once the buffers are full. It performs no I/O and reads no clock.
package requestlog

import (
	"net/http"
	"slices"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// A busy gateway replaces its latest requests within seconds, so the ones that operators look for are also kept apart.
// Requests that are the client's own fault have their own buffer, so that one client cannot hide the fleet's failures.
const (
	keptLatest   = 4096
	keptTroubled = 1024 // failed, interrupted, retried or resumed
	keptRejected = 1024 // refused, invalid or abandoned
	keptSlowest  = 16   // of each minute
	keptMinutes  = 60   // besides the current one
)

// Log holds recent requests. The zero value is ready to use, and it is safe for concurrent use.
type Log struct {
	mu                         sync.Mutex
	added                      uint64
	latest, troubled, rejected ring
	minutes                    [keptMinutes + 1]minute
}

// minute holds what is kept of the requests that ended in one minute.
type minute struct {
	number  int64 // since 1970
	tallies map[string]*tally
	slowest []entry
	fastest int // index of the entry that a slower request replaces
}

// Add counts a request that has ended under the given model label. If keep is set, it also keeps a copy of its record.
func (l *Log) Add(a *meter.Account, model string, keep bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.minuteLocked(a.Time.Unix() / 60)
	m.count(a, model, keep)
	if !keep {
		return
	}
	l.added++
	l.latest.next(keptLatest).set(l.added, a)
	switch {
	case a.Status >= http.StatusBadRequest && a.Status < http.StatusInternalServerError, a.Outcome == usage.Abandoned:
		l.rejected.next(keptRejected).set(l.added, a)
	case a.Outcome != usage.Served, a.Retries > 0, a.Resumes > 0:
		l.troubled.next(keptTroubled).set(l.added, a)
	}
	m.keepIfSlow(l.added, a)
}

// minuteLocked returns the minute with the given number, which replaces the one of an hour before.
func (l *Log) minuteLocked(number int64) *minute {
	m := &l.minutes[uint64(number)%uint64(len(l.minutes))]
	if m.number != number || m.tallies == nil {
		*m = minute{number: number, tallies: map[string]*tally{}, slowest: m.slowest[:0]}
	}
	return m
}

func (m *minute) keepIfSlow(serial uint64, a *meter.Account) {
	switch {
	case len(m.slowest) < keptSlowest:
		m.slowest = append(m.slowest, entry{})
		m.fastest = len(m.slowest) - 1
	case a.Delay() <= m.slowest[m.fastest].record.Delay():
		return
	}
	m.slowest[m.fastest].set(serial, a)
	for i := range m.slowest {
		if m.slowest[i].record.Delay() < m.slowest[m.fastest].record.Delay() {
			m.fastest = i
		}
	}
}

// Requests returns the kept requests that f selects. It calls baseOf only if f includes adapters.
func (l *Log) Requests(f usage.Filter, baseOf func(core.ModelName) core.ModelName) []usage.Request {
	lists := []*[]entry{&l.latest.entries, &l.troubled.entries, &l.rejected.entries}
	for i := range l.minutes {
		lists = append(lists, &l.minutes[i].slowest)
	}
	found, seen := []usage.Request{}, map[uint64]bool{}
	for _, list := range lists {
		for i := 0; ; i++ {
			e, ok := l.copyEntry(list, i)
			if !ok {
				break
			}
			if !seen[e.serial] {
				seen[e.serial] = true
				r := e.request()
				if f.Adapters {
					r.Base = string(baseOf(core.ModelName(r.Model)))
				}
				found = append(found, r)
			}
			if len(found) >= 2*f.Limit {
				found = f.Select(found)
			}
		}
	}
	return f.Select(found)
}

// copyEntry returns a copy of one entry of a list. It holds the lock for that entry alone, so that a search does not
// delay requests.
func (l *Log) copyEntry(list *[]entry, i int) (entry, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i >= len(*list) {
		return entry{}, false
	}
	e := (*list)[i]
	e.text, e.attempts = slices.Clone(e.text), slices.Clone(e.attempts)
	return e, true
}

// ring is a buffer in which a new entry replaces the oldest.
type ring struct {
	entries []entry
	oldest  int
}

// next returns the entry to overwrite. The ring grows to the given size as it is used.
func (r *ring) next(size int) *entry {
	if len(r.entries) < size {
		r.entries = append(r.entries, entry{})
		return &r.entries[len(r.entries)-1]
	}
	e := &r.entries[r.oldest]
	r.oldest = (r.oldest + 1) % size
	return e
}
