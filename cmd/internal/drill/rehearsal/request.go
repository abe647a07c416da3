package rehearsal

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/requestrecords"
	"github.com/rhumb-lb/rhumb/simulations"
)

// request is what a client experienced. Its times count from the start of the game day, by the runner's clock.
type request struct {
	simulations.Request
	ended time.Duration
	key   string
	name  string // the model or adapter that it used; Model is the one whose expectations apply
	// mayBeOwn means that its failure may be due to its own input.
	mayBeOwn bool
}

func requestOf(d *simulations.Drill, r *usage.Request, model string, now time.Duration) request {
	blame := requestrecords.Blame(r)
	out := request{ended: now, key: r.Key, name: r.Model, mayBeOwn: blame == requestrecords.Either, Request: simulations.Request{
		Arrived: now - pollEvery/2 - time.Duration(r.Took), Model: core.ModelName(model), Region: -1, Sent: 1 + r.Retries,
		Failed: blame != requestrecords.Nobody, Cut: r.Outcome == usage.Interrupted, Resumed: r.Resumes > 0, Forwarded: r.SpilledTo != "",
	}}
	if r.Outcome == usage.Served && r.Provider == "" {
		out.Region = regionIndex(d, cmp.Or(r.SpilledTo, r.Region))
	}
	switch {
	case out.Failed && !out.Cut:
	case !r.Streamed && r.Output > 1 && !isExpected(d, model): // a bound for all models is about first tokens, not whole responses
		out.First = max(time.Microsecond, time.Duration(r.Queue))
	default: // for a client that gave up, how long it had waited
		out.First = time.Duration(r.Delay())
	}
	return out
}

// isExpected reports whether an expectation names a model.
func isExpected(d *simulations.Drill, model string) bool {
	return slices.ContainsFunc(d.Want, func(e simulations.Expectation) bool { return string(e.Model) == model })
}

func regionIndex(d *simulations.Drill, name string) int {
	return slices.IndexFunc(d.World.Regions, func(r simulations.Region) bool { return string(r.Name) == name })
}

// start returns when a drill's first override begins.
func start(d *simulations.Drill) time.Duration {
	return slices.MinFunc(d.Timeline, func(a, b simulations.Fault) int { return cmp.Compare(a.At, b.At) }).At
}

// keys tells a key's own errors from the fleet's.
type keys struct {
	start        time.Duration
	failedBefore map[string]bool // before the first override
	served       map[string]bool // up to two, which tells whether there is any other than a given one
}

func newKeys(d *simulations.Drill) keys { return keys{start(d), map[string]bool{}, map[string]bool{}} }

func (k *keys) note(r *request) {
	if r.mayBeOwn && r.ended <= k.start {
		k.failedBefore[r.key] = true
	}
	if !r.Failed && len(k.served) < 2 {
		k.served[r.key] = true
	}
}

// withoutOwnErrors leaves out the errors from pods of a key that had them before the first override, or that alone has
// them while others are served.
func (k *keys) withoutOwnErrors(all []request) []request {
	failing := map[string]bool{}
	for i := range all {
		if r := &all[i]; r.mayBeOwn && !k.failedBefore[r.key] {
			failing[r.key] = true
		}
	}
	isAlone := false
	for key := range k.served {
		if len(failing) == 1 && !failing[key] {
			isAlone = true
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(r request) bool {
		isExcused := isAlone || k.failedBefore[r.key]
		return r.mayBeOwn && isExcused
	})
}
