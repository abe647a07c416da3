package hunt

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy/budget"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// spills watches what gateways send on and send again.
type spills struct {
	*watcher
	out     map[path]int
	levels  map[path][]level // of late
	entries map[process][]time.Duration
	again   map[process]map[budget.How][]time.Duration
}

// path is from an agent to a region.
type path struct {
	from  engine.Process
	to    regions.ID
	model regions.ModelName
}

// process is a gateway, for one model.
type process struct {
	engine.Process
	model regions.ModelName
}

func (s *spills) begin(w *watcher) {
	s.watcher, s.out, s.levels = w, map[path]int{}, map[path][]level{}
	s.entries, s.again = map[process][]time.Duration{}, map[process]map[budget.How][]time.Duration{}
}

func (s *spills) spilled(x engine.Spill) func() {
	if x.Guest {
		s.fail(Spilled, "agent %s spilled a request for model %s to %s that had already been spilled once", x.Agent, x.Model, x.To)
	}
	key := path{x.Process, x.To, x.Model}
	standing := s.standing(key, x.Counted)
	s.change(key, 1)
	if n := regions.Slots(s.out[key] - standing); !x.Must && n > x.Budget {
		s.fail(Spilled, "agent %s spilled %d millislots of model %s to %s on top of %d earlier requests; its budget is %d millislots", x.Agent, n, x.Model, x.To, standing, x.Budget)
	}
	return func() { s.change(key, -1) }
}

// Of what has been in another region a row knows, when it comes, the mean of some time between these ago.
const (
	unseen = time.Second
	seen   = 4 * time.Second
)

// level is how many sequences there are on a path from a moment on.
type level struct {
	from time.Duration
	n    int
}

func (s *spills) change(key path, by int) {
	s.out[key] += by
	s.levels[key] = append(s.levels[key], level{s.world.Now(), s.out[key]})
}

// standing is the most that has been on a path of what a row may know that came then.
func (s *spills) standing(key path, came time.Duration) int {
	all := s.levels[key]
	for len(all) > 1 && came-all[1].from >= seen {
		all = all[1:]
	}
	s.levels[key] = all
	most := 0
	for _, x := range all {
		if came-x.from >= unseen {
			most = max(most, x.n)
		}
	}
	return most
}

func (s *spills) entered(at engine.Process, m regions.ModelName) {
	key := process{at, m}
	s.entries[key] = append(s.entries[key], s.world.Now())
}

const (
	// span is that of gateways' budgets for repeating.
	span = 10 * time.Second
	// least is what any budget has.
	least = 3
)

// repeated holds repeats against what may be repeated: three in ten of what runs after a
// death, and one in twenty of what comes for a second opinion, without those that were right.
func (s *spills) repeated(r engine.Repeat) {
	key, now := process{r.Process, r.Model}, s.world.Now()
	if s.again[key] == nil {
		s.again[key] = map[budget.How][]time.Duration{}
	}
	if all := s.again[key][r.How]; r.Right {
		s.again[key][r.How] = all[:max(0, len(all)-1)] // it cost nothing
		return
	}
	s.again[key][r.How] = append(s.again[key][r.How], now)
	n := since(s.again[key][r.How], now-span)
	most := n
	switch r.How {
	case budget.Lost:
		most = max(least, r.Running*3/10)
	case budget.Failed:
		// A window of the budget's is up to a tenth longer.
		most = max(least, since(s.entries[key], now-span-span/10)/20)
	}
	if n > most {
		s.fail(Repeated, "agent %s retried %d requests for model %s within %s after failures of kind %d; its budget is %d", r.Agent, n, r.Model, span, r.How, most)
	}
}

// since counts times after one.
func since(times []time.Duration, after time.Duration) int {
	n := 0
	for i := len(times) - 1; i >= 0 && times[i] > after; i-- {
		n++
	}
	return n
}
