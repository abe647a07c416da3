package requirements

import (
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// maxRows bounds a tally and a history. Clients can vary a request's geography, so only maxBoundRows may have one.
	maxRows      = 20_000
	maxBoundRows = 10_000

	// A tally keeps a row for longer than directors take to read it.
	tallyKeeps = time.Hour
)

// List is the response to an agent's GET /api/v1/uses.
type List struct {
	Rows []Row `json:"uses"`
	// Incomplete means that some requests are missing.
	Incomplete bool `json:"incomplete,omitempty"`
}

// Tally counts one gateway's requests by their need. The zero value is empty, and it is safe for concurrent use.
type Tally struct {
	mu      sync.Mutex
	rows    map[Need]*count
	swept   time.Time
	refused time.Time // when a need last found no room
}

type count struct {
	last    time.Time
	work    periods[float64] // by minute
	longest periods[int64]   // by hour
}

// periods holds a figure for one period of the clock, and for the period before.
type periods[T any] struct{ current, previous T }

// moved returns the figures after the clock has gone from one time to another.
func (p periods[T]) moved(from, to time.Time, length time.Duration) periods[T] {
	seconds := int64(length / time.Second)
	switch passed := to.Unix()/seconds - from.Unix()/seconds; {
	case passed <= 0:
		return p
	case passed == 1:
		return periods[T]{previous: p.current}
	default:
		return periods[T]{}
	}
}

func hasRoom(rows int, n *Need) bool {
	if n.Residency != "" {
		return rows < maxBoundRows
	}
	return rows < maxRows
}

// Add counts a request that needed a context of so many tokens.
func (t *Tally) Add(now time.Time, n *Need, tokens int64, work float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.rows[*n]
	if c == nil {
		t.sweepLocked(now)
		if !hasRoom(len(t.rows), n) {
			t.refused = now
			return
		}
		c = new(count)
		kept := *n
		kept.Residency = core.Residency(strings.Clone(string(n.Residency))) // it may be part of a large header
		t.rows[kept] = c
	}
	c.work = c.work.moved(c.last, now, time.Minute)
	c.work.current += work
	c.longest = c.longest.moved(c.last, now, tallyKeeps)
	c.longest.current = max(c.longest.current, tokens)
	c.last = now
}

func (t *Tally) sweepLocked(now time.Time) {
	if t.rows == nil {
		t.rows = map[Need]*count{}
	}
	if now.Sub(t.swept).Abs() > time.Minute {
		t.swept = now
		maps.DeleteFunc(t.rows, func(_ Need, c *count) bool { return now.Sub(c.last).Abs() > tallyKeeps })
	}
}

// List returns the needs of the requests that ended within a period.
func (t *Tally) List(now time.Time, period time.Duration) List {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweepLocked(now)
	out := List{Rows: []Row{}, Incomplete: now.Sub(t.refused) <= period}
	for n, c := range t.rows {
		if now.Sub(c.last) <= period {
			work := c.work.moved(c.last, now, time.Minute)
			longest := max(c.longest.current, c.longest.previous)
			out.Rows = append(out.Rows, Row{Need: n, Last: c.last, Longest: longest, Work: work.current + work.previous})
		}
	}
	return out
}
