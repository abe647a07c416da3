package uses

import (
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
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
	last              time.Time
	longest           int64
	current, previous float64 // the work in the minute of last, and in the minute before
}

// at returns the work in the minute of now, and in the minute before.
func (c *count) at(now time.Time) (current, previous float64) {
	switch passed := now.Unix()/60 - c.last.Unix()/60; {
	case passed <= 0:
		return c.current, c.previous
	case passed == 1:
		return 0, c.current
	default:
		return 0, 0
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
		kept.Residency = regions.Residency(strings.Clone(string(n.Residency))) // it may be part of a large header
		t.rows[kept] = c
	}
	c.current, c.previous = c.at(now)
	c.current += work
	c.longest = max(c.longest, tokens)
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
			current, previous := c.at(now)
			out.Rows = append(out.Rows, Row{Need: n, Last: c.last, Longest: c.longest, Work: current + previous})
		}
	}
	return out
}
