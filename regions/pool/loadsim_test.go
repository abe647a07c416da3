package pool_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// simStep is the resolution of a loadSim.
const simStep = 10 * time.Millisecond

// disclosure is what a simulated engine tells about itself.
type disclosure int

const (
	tellsNothing disclosure = iota
	tellsGauges             // its running and waiting requests, like vLLM
	tellsConfig             // its batch size, like Triton without a metrics port
	tellsPending            // its batch size and its queue, like Triton
)

// engineSpec describes a healthy engine that starts requests in order of arrival.
type engineSpec struct {
	Slots    int
	Batches  bool          // it starts requests only while it runs none
	Slowdown float64       // the extra time that requests take when all slots are busy
	Prefill  time.Duration // for each prompt, one after another
	Distance time.Duration // a request's way to it, which varies by up to as much again
	Tells    disclosure
}

// phase is a job whose clients each send one request after another.
type phase struct {
	Clients, Requests int
	Length            time.Duration // median
	Sigma             float64
	Streamed          bool
}

type simRequest struct {
	lease         *pool.Lease
	streamed      bool
	sent, arrives time.Duration
	unread, left  time.Duration
	first         time.Duration
}

type simEngine struct {
	engineSpec
	id               regions.PodID
	waiting, running []*simRequest
}

func (e *simEngine) load() int { return len(e.waiting) + len(e.running) }

// arrived returns the length of the engine's queue.
func (e *simEngine) arrived(now time.Duration) int {
	n, _ := slices.BinarySearchFunc(e.waiting, now+1, func(r *simRequest, t time.Duration) int { return int(r.arrives - t) })
	return n
}

func (e *simEngine) start(now time.Duration) {
	if e.Batches && len(e.running) > 0 {
		return
	}
	isReading := func() bool { return len(e.running) > 0 && e.running[len(e.running)-1].unread > 0 }
	for e.arrived(now) > 0 && len(e.running) < e.Slots && !isReading() {
		e.running, e.waiting = append(e.running, e.waiting[0]), e.waiting[1:]
	}
}

// advance runs one step, and returns the number of completed requests.
func (e *simEngine) advance(now time.Duration) (completed int) {
	e.start(now)
	progress := time.Duration(float64(simStep) / (1 + e.Slowdown*float64(len(e.running))/float64(e.Slots)))
	e.running = slices.DeleteFunc(e.running, func(r *simRequest) bool {
		if r.unread -= simStep; r.unread > 0 {
			return false
		}
		r.left -= progress
		if hasOutput := r.streamed || r.left <= 0; hasOutput && r.first == 0 {
			if r.first = now - r.sent; r.streamed && r.lease != nil {
				r.lease.Began(at(now), r.first, 1000)
			}
		}
		if r.left > 0 {
			return false
		}
		if completed++; r.lease != nil {
			r.lease.Done(at(now), regions.Outcome{End: regions.EndServed, TTFT: r.first, Took: now - r.sent, Parts: r.streamed})
		}
		return true
	})
	e.start(now)
	return completed
}

func (e *simEngine) facts(now time.Duration) regions.Facts {
	return map[disclosure]regions.Facts{
		tellsNothing: {Active: -1, Waiting: -1},
		tellsGauges:  {Active: len(e.running), Waiting: e.arrived(now), At: at(now)},
		tellsConfig:  {Active: -1, Waiting: -1, Batch: e.Slots},
		tellsPending: {Active: -1, Waiting: e.arrived(now), Batch: e.Slots, At: at(now)},
	}[e.Tells]
}

// loadSim sends requests to engines through a pool, or by plain least connections if it has none.
type loadSim struct {
	pool    *pool.Pool
	engines []*simEngine
	rng     *rand.Rand
	now     time.Duration

	firstHeld time.Duration // when a request was first held back
	loads     []int         // of the first engine, after each request that it was sent
}

func newLoadSim(seed uint64, specs ...engineSpec) *loadSim {
	s := &loadSim{rng: rand.New(rand.NewPCG(seed, 1))}
	var pods []string
	for i, spec := range specs {
		s.engines = append(s.engines, &simEngine{engineSpec: spec, id: regions.PodID(fmt.Sprint("p", i))})
		pods = append(pods, fmt.Sprintf("p%d=llama", i))
	}
	s.pool = inferring(strings.Join(pods, " "))
	return s
}

// run returns the time that the phases take. Each begins when the previous one has no request left to send.
func (s *loadSim) run(phases ...phase) time.Duration {
	began, open := s.now, 0
	var held []*simRequest
	for sent := 0; len(phases) > 0 || open > 0; {
		s.observe()
		for len(phases) > 0 && open < phases[0].Clients {
			p := phases[0]
			length := time.Duration(float64(p.Length) * math.Exp(p.Sigma*min(2, s.rng.NormFloat64())))
			held = append(held, &simRequest{streamed: p.Streamed, left: length, arrives: time.Duration(s.rng.Int64())})
			open++
			if sent++; sent == p.Requests {
				phases, sent = phases[1:], 0
			}
		}
		for len(held) > 0 && s.send(held[0]) {
			held = held[1:]
		}
		s.now += simStep
		if len(held) > 0 && s.firstHeld == 0 {
			s.firstHeld = s.now
		}
		for _, e := range s.engines {
			open -= e.advance(s.now)
		}
	}
	return s.now - began
}

func (s *loadSim) observe() {
	if s.pool == nil {
		return
	}
	s.pool.Tick(at(s.now))
	if s.now%(970*time.Millisecond) == 0 {
		for _, e := range s.engines {
			s.pool.Learn(at(s.now), e.id, "llama", e.facts(s.now))
		}
	}
}

func (s *loadSim) send(r *simRequest) bool {
	e := slices.MinFunc(s.engines, func(a, b *simEngine) int { return a.load() - b.load() })
	if s.pool != nil {
		if r.lease, _ = s.pool.Claim(at(s.now), regions.Request{Model: "llama", Streams: r.streamed, PromptBytes: 1000}); r.lease == nil {
			return false
		}
		id := r.lease.Pod().ID
		e = s.engines[slices.IndexFunc(s.engines, func(e *simEngine) bool { return e.id == id })]
	}
	r.sent, r.unread = s.now, e.Prefill
	r.arrives = s.now + e.Distance + r.arrives%(e.Distance+1)
	e.waiting = slices.Insert(e.waiting, e.arrived(r.arrives), r)
	if e == s.engines[0] {
		s.loads = append(s.loads, e.load())
	}
	return true
}
