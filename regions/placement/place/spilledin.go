package place

import (
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// spillBackDelay is how long to avoid sending overflow to a region that has just spilled requests
// here. That region is evidently full, and the directors need about this long to remove it from the
// spillover plan. Two regions that send each other requests would only add latency.
const spillBackDelay = 5 * time.Second

// SpilledIn tracks the requests that other regions have spilled over to this one and that run on local
// pods. The zero value is ready, and it is safe for concurrent use.
type SpilledIn struct {
	mu sync.Mutex
	of map[origin]*originCount // guarded by mu
}

// origin is a model and the region that sends requests for it.
type origin struct {
	model core.ModelName
	from  core.RegionID
}

type originCount struct {
	n    int
	last time.Time // latest arrival
}

// Count adds by to the number of requests from req's region. by is negative when they finish. A request of low priority does not
// put its region in [SpilledIn.From], because that region may still have room for other requests.
func (g *SpilledIn) Count(now time.Time, req *core.Request, by int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	key := origin{req.Model, req.From}
	have := g.of[key]
	if have == nil {
		if g.of == nil {
			g.of = map[origin]*originCount{}
		}
		have = &originCount{}
		g.of[key] = have
	}
	have.n += by
	if by > 0 && req.Class >= core.ClassNormal {
		have.last = now
	}
}

// From returns the sorted regions that recently spilled requests for a model to this one. An
// old request that is still running does not count.
func (g *SpilledIn) From(now time.Time, m core.ModelName) []core.RegionID {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []core.RegionID
	for key, have := range g.of {
		switch {
		case now.Sub(have.last) >= spillBackDelay:
			if have.n == 0 {
				delete(g.of, key)
			}
		case key.model == m:
			out = append(out, key.from)
		}
	}
	slices.Sort(out)
	return out
}

// countFrom returns the number of a model's requests from one region.
func (g *SpilledIn) countFrom(m core.ModelName, from core.RegionID) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	if have := g.of[origin{m, from}]; have != nil {
		return have.n
	}
	return 0
}

// Counts returns the number of spilled-in requests per model.
func (g *SpilledIn) Counts() map[core.ModelName]int {
	g.mu.Lock()
	defer g.mu.Unlock()
	out := map[core.ModelName]int{}
	for key, have := range g.of {
		if have.n > 0 {
			out[key.model] += have.n
		}
	}
	return out
}

// isSpilledIn reports whether another region has sent the request here, as overflow or by forwarding.
func isSpilledIn(req *core.Request) bool { return req.From != "" }
