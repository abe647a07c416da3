package loadgen

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/internal/workload"
)

// load is a stream of requests for one model. It draws random numbers in the same order as the
// virtual-time simulator, so that a seed gives the same clients, arrival times and lengths in both.
type load struct {
	crowd     *Generator
	spec      *simulations.Load
	rng       *rand.Rand
	rate      float64
	maxFactor float64 // upper bound on the result of the factor method

}

// surge is a temporary load multiplier for a set of locations.
type surge struct {
	near  map[string]bool
	fault *simulations.Fault
}

func (c *Generator) newLoad(i int) (*load, error) {
	d := c.opts.Drill
	l := &load{crowd: c, spec: &d.Load[i], rng: engine.LoadDraws(d, i), maxFactor: workload.MaxFactor(d, &d.Load[i])}
	if l.spec.Shape == "trace" {
		return nil, fmt.Errorf("load[%d].shape: traces are not supported in live drills; run the drill in virtual time", i)
	}
	var err error
	l.rate, err = engine.Rate(d, l.spec)
	return l, err
}

// run generates open-loop load: arrivals do not wait for earlier requests.
func (l *load) run(ctx context.Context) {
	for at := time.Duration(0); l.rate > 0; {
		at += workload.Gap(l.rng, l.rate*l.maxFactor)
		if at >= l.crowd.opts.Drill.For {
			return
		}
		if !wakeup.Sleep(ctx, at-l.crowd.since()) {
			return
		}
		p := l.crowd.clients[l.rng.IntN(len(l.crowd.clients))]
		if l.rng.Float64()*l.maxFactor >= l.factor(p.place) {
			continue
		}
		q := &request{clientNet: p, load: l, arrived: at, prompt: l.length(l.spec.Prompt, maxPrompt), answer: l.length(l.spec.Answer, maxAnswer)}
		q.streams = core.Permille(l.rng.IntN(int(core.Whole))) < l.spec.Streams
		l.crowd.pending.Go(func() { q.run(ctx) })
	}
}

// maxPrompt and maxAnswer limit the tokens in a prompt and in its answer, so that together they fit
// in a simulated pod's 32,768-token context.
const (
	maxPrompt = 20_000
	maxAnswer = 12_000
)

func (l *load) length(of simulations.Lengths, most int) int {
	return min(most, workload.Length(l.rng, of))
}

// factor returns the current ratio of a location's load to its mean.
func (l *load) factor(p *place) float64 {
	f := workload.Diurnal(l.spec, l.crowd.since(), p.at)
	l.crowd.mu.Lock()
	defer l.crowd.mu.Unlock()
	for _, s := range l.crowd.surges {
		ofModel := s.fault.Model == "" || s.fault.Model == l.spec.Model
		if ofModel && s.near[p.name] {
			f *= s.fault.By
		}
	}
	return f
}

// Surge starts the surge described by f and returns a function that ends it.
func (c *Generator) Surge(f *simulations.Fault) (func(), error) {
	s := &surge{near: map[string]bool{}, fault: f}
	var closest *place
	for name, p := range c.places {
		if f.Near == "" {
			s.near[name] = true
			continue
		}
		at, err := c.opts.Drill.Locate(f.Near)
		if err != nil {
			return nil, err
		}
		s.near[name] = workload.InSurge(at, p.at)
		if closest == nil || latency.Distance(at, p.at) < latency.Distance(at, closest.at) {
			closest = p
		}
	}
	if closest != nil {
		s.near[closest.name] = true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.surges = append(c.surges, s)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.surges = slices.DeleteFunc(c.surges, func(x *surge) bool { return x == s })
	}, nil
}
