package scorecard

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/baseline"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/engine/clock"
)

// outcome is what the client of a call saw.
type outcome struct {
	call
	first, took time.Duration
	failed      bool
	cached      int // tokens
}

// run is one workload under one policy.
type run struct {
	Workload
	clock   clock.Clock
	rng     *rand.Rand
	pods    []*pod
	proxies []proxy

	policy  Policy
	rivals  []baseline.Direct
	site    *engine.Site       // nil unless the gateways are Rhumb's
	options engine.SiteOptions // those that the workload does not decide

	open        int // calls that have yet to end
	outcomes    []outcome
	needless    int           // tokens of the copies whose original went on
	longestHold time.Duration // for room in a cache
}

func newRun(w Workload) *run {
	r := &run{Workload: w, rng: rand.New(rand.NewPCG(w.Seed, 2))}
	for _, slots := range w.Slots {
		p := r.newPod(slots)
		if w.Event == HalfSlow && len(r.pods)%2 == 0 {
			p.Slow(2)
		}
	}
	last := r.pods[len(r.pods)-1]
	last.listed = w.Event != PodAdded
	if w.Event == PodSlow {
		last.Slow(5)
	}
	return r
}

// simulate runs a workload in virtual time.
func simulate(w Workload, policy Policy) *run {
	r := newRun(w)
	r.addProxies(policy)
	r.play(r.pass)
	return r
}

func (r *run) pass(d time.Duration) { r.clock.Run(r.clock.Now() + d) }

// play sends the workload's calls until all have ended. pass lets time go by.
func (r *run) play(pass func(time.Duration)) {
	rng, capacity := rand.New(rand.NewPCG(r.Seed, 3)), r.capacity()
	send := func(s script, event Event) {
		pass(3 * time.Second)
		r.outcomes = nil
		for r.start(s, event); r.open > 0; {
			pass(time.Second)
		}
	}
	if r.Warm {
		earlier := r.script(rng, capacity)
		for i := range earlier.calls {
			earlier.calls[i].conversation <<= 16 // others than the later ones
		}
		send(script{calls: earlier.calls[:min(len(earlier.calls), 100+4*r.totalSlots())], workers: earlier.workers, agents: earlier.agents}, NoEvent)
	}
	send(r.script(rng, capacity), r.Event)
}

func (r *run) start(s script, event Event) {
	r.open += len(s.calls) + len(s.chats)
	for _, c := range s.chats {
		r.clock.After(c.at, func() { r.call(c, func() {}) })
	}
	sent := min(len(s.calls), cmp.Or(s.agents, s.workers, len(s.calls)))
	ended := 0
	var send func(i int)
	send = func(i int) {
		r.call(s.calls[i], func() {
			ended++
			if ended == len(s.calls)/3 {
				r.apply(event)
			}
			switch nextTurn := i + s.agents; {
			case s.agents > 0 && nextTurn < len(s.calls):
				r.clock.After(s.calls[nextTurn].pause, func() { send(nextTurn) })
			case s.workers > 0 && sent < len(s.calls):
				sent++
				send(sent - 1)
			}
		})
	}
	for i, c := range s.calls[:sent] {
		r.clock.After(c.at, func() { send(i) })
	}
}

func (r *run) apply(event Event) {
	switch last := r.pods[len(r.pods)-1]; event {
	case PodAdded, PodRemoved:
		last.listed = !last.listed
		r.announcePods()
	case PodFreezes:
		last.Hang(true)
	case NoEvent, PodSlow, HalfSlow:
	}
}

// work returns the tokens that all pods have generated.
func (r *run) work() (tokens int64) {
	for _, p := range r.pods {
		tokens += p.Counters().Generated
	}
	return tokens
}
