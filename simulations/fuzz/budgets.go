package fuzz

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// spills checks that agents stay within their budgets for forwarding requests to other regions (the
// Spilled invariant) and for retries (the Repeated invariant).
type spills struct {
	*watcher
	out      map[path]int     // spilled requests in flight
	levels   map[path][]level // recent values of the out field, oldest first
	arrivals map[process][]time.Duration
	retries  map[process]map[retry.Cause][]time.Duration
}

// path identifies one model's spillover from an agent to a region.
type path struct {
	from  engine.Process
	to    core.RegionID
	model core.ModelName
}

// process identifies an agent process and a model.
type process struct {
	engine.Process
	model core.ModelName
}

func (s *spills) begin(w *watcher) {
	s.watcher, s.out, s.levels = w, map[path]int{}, map[path][]level{}
	s.arrivals, s.retries = map[process][]time.Duration{}, map[process]map[retry.Cause][]time.Duration{}
}

func (s *spills) spilled(x engine.Spill) func() {
	if x.Guest {
		s.fail(Spilled, "agent %s spilled a request for model %s to %s that had already been spilled once", x.Agent, x.Model, x.To)
	}
	key := path{x.Process, x.To, x.Model}
	accounted := s.accountedFor(key, x.Counted)
	s.change(key, 1)
	if n := core.Slots(s.out[key] - accounted); !x.Must && n > x.Budget {
		s.fail(Spilled, "agent %s spilled %d millislots of model %s to %s on top of %d earlier requests "+
			"that its budget already accounts for; the budget is %d millislots",
			x.Agent, n, x.Model, x.To, accounted, x.Budget)
	}
	return func() { s.change(key, -1) }
}

// A spillover budget limits the load that an agent may forward to another region. Directors compute
// it from delayed reports, so it accounts for the spilled requests that were in flight between
// minLag and maxLag before the budget reached the agent.
const (
	minLag = time.Second
	maxLag = 4 * time.Second
)

// level records that a path had n spilled requests in flight from a given time onward.
type level struct {
	from time.Duration
	n    int
}

func (s *spills) change(key path, by int) {
	s.out[key] += by
	s.levels[key] = append(s.levels[key], level{s.world.Now(), s.out[key]})
}

// accountedFor returns an upper bound on the spilled requests on a path that were already counted
// when a budget was computed. received is the time at which the agent received that budget.
func (s *spills) accountedFor(key path, received time.Duration) int {
	all := s.levels[key]
	for len(all) > 1 && received-all[1].from >= maxLag {
		all = all[1:]
	}
	s.levels[key] = all
	most := 0
	for _, x := range all {
		if received-x.from >= minLag {
			most = max(most, x.n)
		}
	}
	return most
}

func (s *spills) entered(at engine.Process, m core.ModelName) {
	key := process{at, m}
	s.arrivals[key] = append(s.arrivals[key], s.world.Now())
}

const (
	// budgetWindow is the period of the gateways' retry budgets.
	budgetWindow = 10 * time.Second
	// minBudget is the number of retries that is always allowed.
	minBudget = 3
)

// repeated checks a retry against its budget. Retries after pod loss are limited to 30% of the
// active requests. Retries after an error response are limited to 5% of recent arrivals, not
// counting retries that succeeded.
func (s *spills) repeated(r engine.Repeat) {
	key, now := process{r.Process, r.Model}, s.world.Now()
	if s.retries[key] == nil {
		s.retries[key] = map[retry.Cause][]time.Duration{}
	}
	if all := s.retries[key][r.Cause]; r.Right {
		s.retries[key][r.Cause] = all[:max(0, len(all)-1)] // a successful retry does not count against the budget
		return
	}
	s.retries[key][r.Cause] = append(s.retries[key][r.Cause], now)
	n := since(s.retries[key][r.Cause], now-budgetWindow)
	most := n
	switch r.Cause {
	case retry.Lost:
		most = max(minBudget, r.Running*3/10)
	case retry.Erred:
		// Allow 5% (1/20) of recent arrivals. They are counted over 110% of budgetWindow, because
		// the gateway's own window can be that long.
		most = max(minBudget, since(s.arrivals[key], now-budgetWindow-budgetWindow/10)/20)
	}
	if n > most {
		s.fail(Repeated, "agent %s retried %d requests for model %s within %s after failures of one kind "+
			"(retry.Cause value %d); its budget is %d retries", r.Agent, n, r.Model, budgetWindow, r.Cause, most)
	}
}

// since returns the number of times t with t > after. The slice must be sorted.
func since(times []time.Duration, after time.Duration) int {
	n := 0
	for i := len(times) - 1; i >= 0 && times[i] > after; i-- {
		n++
	}
	return n
}
