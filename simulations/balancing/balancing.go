// Package balancing compares pod selection policies. It runs the agent's real pool and
// selectors in virtual time, with a request queue and LLM-like pods. Runs are deterministic for
// a seed.
package balancing

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/simulations/engine/clock"
)

const model = regions.ModelName("llama")

// Server is one simulated pod.
type Server struct {
	// Slots is the pod's concurrency. Further requests queue inside the pod.
	Slots int
	// Slower is the slowdown factor; 1 is normal.
	Slower float64
	// Up is the time at which the pod becomes ready.
	Up time.Duration

	active int
	queue  []func()
}

// Scenario describes a set of pods and their load.
type Scenario struct {
	Name    string
	Servers []Server
	// Rate is the Poisson arrival rate per second. Burst extra requests arrive within 100 ms of
	// BurstAt.
	Rate    float64
	Burst   int
	BurstAt time.Duration
	// Agents is the number of agents that share the pods. Each has its own pool and queue, and
	// they exchange in-flight counts twice a second.
	Agents int
	// Deaf isolates the agents: they do not exchange in-flight counts.
	Deaf bool
	// Requests that arrive before Warm are not measured; none arrive after Until.
	Warm, Until time.Duration
}

// Result holds the measurements of one run.
type Result struct {
	TTFT   []time.Duration // time to first token of each measured request
	Slow   int             // measured requests served by a slow pod
	Most   []int           // maximum concurrent requests, per pod
	Peak   []int           // concurrent requests right after the burst, per pod
	Starve int             // requests that were still waiting at the end
}

// These constants model a request. Prompt and answer lengths, in tokens, are lognormal. The times
// are in seconds and match a mid-size model on one GPU: 50 ms per request (firstByte), 0.25 ms per
// input token and 25 ms per output token. Each other request on the pod adds 3% (crowding) to the
// time.
const (
	promptMedian, promptSigma = 500, 1.0
	answerMedian, answerSigma = 150, 0.8
	firstByte                 = 50e-3
	promptToken               = 0.25e-3
	answerToken               = 25e-3
	crowding                  = 0.03
	bytesPerToken             = 4
)

// Residence returns the mean service time in seconds on a pod of normal speed whose 8 slots are all busy.
func Residence() float64 {
	prompt := promptMedian * math.Exp(promptSigma*promptSigma/2)
	answer := answerMedian * math.Exp(answerSigma*answerSigma/2)
	return (firstByte + promptToken*prompt + answerToken*answer) * (1 + 7*crowding)
}

// Capacity returns the servers' throughput in requests per second, without and with their
// slowdown factors.
func Capacity(servers []Server) (nominal, actual float64) {
	for _, s := range servers {
		nominal += float64(s.Slots) / Residence()
		actual += float64(s.Slots) / Residence() / s.Slower
	}
	return nominal, actual
}

// world is the state of one run.
type world struct {
	scenario Scenario
	rng      *rand.Rand
	clock    clock.Clock
	agents   []*agent
	result   Result
}

// agent is a pod pool with a request queue.
type agent struct {
	world *world
	pool  *pool.Pool
	queue []*request
}

type request struct {
	regions.Request
	arrived        time.Time
	prompt, answer int // tokens
}

// Run runs a scenario with the named selection policy. It overrides the selector and seed in o.
func Run(s Scenario, name string, seed uint64, o pool.Options) (Result, error) {
	w := &world{scenario: s, rng: rand.New(rand.NewPCG(seed, 7))}
	w.scenario.Servers = slices.Clone(s.Servers)
	w.result.Most, w.result.Peak = make([]int, len(s.Servers)), make([]int, len(s.Servers))
	for i := range max(1, s.Agents) {
		a := &agent{world: w}
		rng := rand.New(rand.NewPCG(seed, uint64(100+i)))
		choice, err := balance.ByName(name, rng)
		if err != nil {
			return Result{}, err
		}
		o.Selector = func(regions.ModelName) balance.Selector { return choice }
		o.Seed = rng.Uint64()
		o.OnFree = func(regions.ModelName) { a.dispatch() }
		a.pool = pool.New(o)
		w.agents = append(w.agents, a)
	}
	w.begin()
	w.clock.Run(w.scenario.end())
	for _, a := range w.agents {
		w.result.Starve += len(a.queue)
	}
	return w.result, nil
}

// begin registers the pods and schedules load reports and arrivals.
func (w *world) begin() {
	var set []regions.Pod
	for i := range w.scenario.Servers {
		set = append(set, regions.Pod{
			ID:     podID(i),
			HTTP:   netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), 8000),
			Models: []regions.PodModel{{Name: model, Slots: w.scenario.Servers[i].Slots}},
		})
	}
	for _, a := range w.agents {
		a.pool.SetPods(w.clock.Time(), set)
		for i, s := range w.scenario.Servers {
			if s.Up == 0 {
				a.pool.SetState(w.clock.Time(), podID(i), model, regions.PodReady)
				continue
			}
			w.clock.At(s.Up, func() { a.pool.SetState(w.clock.Time(), podID(i), model, regions.PodWarming) })
		}
	}
	w.every(100*time.Millisecond, func() {
		for _, a := range w.agents {
			a.pool.Tick(w.clock.Time())
		}
	})
	w.every(regions.StatusEvery, w.shareLoads)
	w.arrive()
	for range w.scenario.Burst {
		w.clock.At(w.scenario.BurstAt+time.Duration(w.rng.Int64N(int64(100*time.Millisecond))), w.startRequest)
	}
	if w.scenario.Burst > 0 {
		w.clock.At(w.scenario.BurstAt+100*time.Millisecond, func() {
			for i := range w.scenario.Servers {
				s := &w.scenario.Servers[i]
				w.result.Peak[i] = s.active + len(s.queue)
			}
		})
	}
}

func podID(i int) regions.PodID { return regions.PodID(fmt.Sprintf("pod-%02d", i)) }

// shareLoads sends each agent the in-flight counts of the others.
func (w *world) shareLoads() {
	if w.scenario.Deaf {
		return
	}
	for i, from := range w.agents {
		for _, to := range w.agents {
			if to != from {
				to.pool.SetPeers(w.clock.Time(), fmt.Sprint("agent-", i), from.pool.Loads())
			}
		}
	}
}

// arrive schedules the next Poisson arrival.
func (w *world) arrive() {
	next := w.clock.Now() + seconds(w.rng.ExpFloat64()/w.scenario.Rate)
	if next > w.scenario.Until {
		return
	}
	w.clock.At(next, func() {
		w.startRequest()
		w.arrive()
	})
}

// startRequest queues a new request at a random agent.
func (w *world) startRequest() {
	session := w.rng.IntN(400)
	r := &request{
		arrived: w.clock.Time(),
		prompt:  int(promptMedian * math.Exp(promptSigma*w.rng.NormFloat64())),
		answer:  1 + int(answerMedian*math.Exp(answerSigma*w.rng.NormFloat64())),
		Request: regions.Request{
			Model: model, Replayable: true, Affinity: fmt.Sprint("session-", session),
			Client: netip.AddrFrom4([4]byte{198, 51, 100, byte(session % 200)}),
			URI:    fmt.Sprint("/v2/models/llama/generate_stream?", session%100),
		},
	}
	if w.scenario.Burst > 0 {
		r.prompt = int(promptMedian) // pods are balanced by prompt bytes too, so only equal requests can be counted
	}
	r.Streams, r.PromptBytes = true, r.prompt*bytesPerToken
	a := w.agents[w.rng.IntN(len(w.agents))]
	a.pool.Arrive(model)
	a.queue = append(a.queue, r)
	a.dispatch()
}

// dispatch assigns queued requests to free pods in FIFO order.
func (a *agent) dispatch() {
	for len(a.queue) > 0 {
		lease, refusal := a.pool.Claim(a.world.clock.Time(), a.queue[0].Request)
		if refusal != pool.Claimed {
			break
		}
		r := a.queue[0]
		a.queue = a.queue[1:]
		a.world.serve(r, lease)
	}
}

// serve runs a request on its leased pod, or queues it inside the pod if all slots are busy.
func (w *world) serve(r *request, lease *pool.Lease) {
	var i int
	_, _ = fmt.Sscanf(string(lease.Pod().ID), "pod-%d", &i)
	s := &w.scenario.Servers[i]
	claimed := w.clock.Time()
	run := func() {
		s.active++
		speed := s.Slower * (1 + crowding*float64(s.active-1))
		first := seconds(speed * (firstByte + promptToken*float64(r.prompt)))
		last := first + seconds(speed*answerToken*float64(r.answer))
		begun := w.clock.Now()
		w.clock.At(begun+first, func() {
			lease.Began(w.clock.Time(), w.clock.Time().Sub(claimed), r.prompt*bytesPerToken)
			w.measure(r, s)
		})
		w.clock.At(begun+last, func() {
			s.active--
			if len(s.queue) > 0 {
				next := s.queue[0]
				s.queue = s.queue[1:]
				next()
			}
			lease.Done(w.clock.Time(), regions.Outcome{
				End: regions.EndServed, TTFT: begun + first - claimed.Sub(clock.Epoch), Took: w.clock.Time().Sub(claimed),
				SawBytes: true, Prompt: r.prompt * bytesPerToken, Answer: r.answer * bytesPerToken, Parts: true,
			})
		})
	}
	if s.active < s.Slots {
		run()
	} else {
		s.queue = append(s.queue, run)
	}
	w.result.Most[i] = max(w.result.Most[i], s.active+len(s.queue))
}

// measure records a request's time to first token, unless it arrived during the warm-up.
func (w *world) measure(r *request, s *Server) {
	if r.arrived.Sub(clock.Epoch) < w.scenario.Warm {
		return
	}
	w.result.TTFT = append(w.result.TTFT, w.clock.Time().Sub(r.arrived))
	if s.Slower > 1 {
		w.result.Slow++
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// every calls do periodically until the run ends.
func (w *world) every(d time.Duration, do func()) {
	w.clock.Every(d, d, func() bool {
		do()
		return w.clock.Now()+d <= w.scenario.end()
	})
}

// end returns the end of the run, which leaves time for queues to drain.
func (s *Scenario) end() time.Duration { return s.Until + s.Until/2 }
