package place

import (
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// hostFor is how long a region that took in another's requests sends that one none of its
// own for being busy: the time in which the directors' rows follow. Two regions that each
// send the other what they could do themselves do the same work later.
const hostFor = 5 * time.Second

// Guests are the requests that other regions' gateways have sent here and that hold a pod.
// The zero value is none. It is safe for concurrent use.
type Guests struct {
	mu sync.Mutex
	of map[origin]*guests // guarded by mu
}

// origin is a model and the region that sends requests for it.
type origin struct {
	model regions.ModelName
	from  regions.ID
}

type guests struct {
	n    int
	last time.Time // when the newest came
}

// Add counts guests of a region that came, or went if by is negative.
func (g *Guests) Add(now time.Time, m regions.ModelName, from regions.ID, by int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	key := origin{m, from}
	have := g.of[key]
	if have == nil {
		if g.of == nil {
			g.of = map[origin]*guests{}
		}
		have = &guests{}
		g.of[key] = have
	}
	if have.n += by; by > 0 {
		have.last = now
	}
}

// From are the regions that send requests for a model here at the moment, in order. One
// whose last request is still at work here, but came long ago, sends none.
func (g *Guests) From(now time.Time, m regions.ModelName) []regions.ID {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []regions.ID
	for key, have := range g.of {
		switch {
		case now.Sub(have.last) >= hostFor:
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

// Counts are the guests of each model.
func (g *Guests) Counts() map[regions.ModelName]int {
	g.mu.Lock()
	defer g.mu.Unlock()
	out := map[regions.ModelName]int{}
	for key, have := range g.of {
		if have.n > 0 {
			out[key.model] += have.n
		}
	}
	return out
}
