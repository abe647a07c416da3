package scorecard

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/simulations/engine/clock"
)

// Policy is what stands between the clients and the pods.
type Policy string

// The policies.
const (
	Untuned          Policy = "untuned"
	TrueSlots        Policy = "true slots"
	LeastConnections Policy = "least connections"
	LLMDRule         Policy = "llm-d's rule (our reimplementation)"
)

// listener receives a response. No function is called before [proxy.send] has returned.
type listener struct {
	output  func()
	done    func()
	hit     func(cachedTokens int)
	refused func(retryAfter time.Duration)
}

// proxy is one gateway.
type proxy interface {
	send(c call, to listener) (hangUp func())
	podsChanged()
}

// outcome is what the client of a call saw.
type outcome struct {
	call
	first, took time.Duration
	failed      bool
	cached      int // tokens; known only behind a gateway
}

// run is one workload under one policy.
type run struct {
	Workload
	clock    clock.Clock
	rng      *rand.Rand
	pods     []*pod
	proxies  []proxy
	gateways []*gateway
	order    Order
	tune     []func(*pool.Options) // changes to the default settings
	isolated bool                  // the gateways do not hear each other

	open     int // calls that have yet to end
	outcomes []outcome
	requests uint64 // that the gateways have received
	// work and needless count the tokens of all attempts, and of the copies whose original went on.
	work, needless int
	longestHold    time.Duration // for room in a cache
}

func newRun(w Workload) *run {
	r := &run{Workload: w, rng: rand.New(rand.NewPCG(w.Seed, 2))}
	for _, slots := range w.Slots {
		p := r.newPod(slots)
		if w.Event == HalfSlow && len(r.pods)%2 == 0 {
			p.slowdown = 2
		}
	}
	last := r.pods[len(r.pods)-1]
	last.listed = w.Event != PodAdded
	if w.Event == PodSlow {
		last.slowdown = 5
	}
	return r
}

func (r *run) addProxies(policy Policy) {
	if policy == LLMDRule {
		r.proxies = []proxy{&llmdRule{run: r, sent: map[sentText]int{}, backlog: map[*pod]int{}}}
		return
	}
	for range r.Gateways {
		if policy == LeastConnections {
			r.proxies = append(r.proxies, &leastConnections{run: r, held: map[*pod]int{}, at: map[*job]*pod{}})
		} else {
			r.proxies = append(r.proxies, r.newGateway(policy))
		}
	}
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
		last.frozen = true
	case NoEvent, PodSlow, HalfSlow:
	}
}

func (r *run) announcePods() {
	for _, p := range r.proxies {
		p.podsChanged()
	}
}

// forward takes a job to a pod, and its end back.
func (r *run) forward(p *pod, j *job, done func()) {
	j.done = func() {
		r.clock.After(r.Distance, func() {
			if !j.gone {
				done()
			}
		})
	}
	r.clock.After(r.Distance+time.Duration(r.rng.Int64N(int64(r.Distance)+1)), func() { p.add(j) })
}
