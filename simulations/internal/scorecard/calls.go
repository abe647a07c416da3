package scorecard

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine/clock"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// call is one request of a client, with its retries.
type call struct {
	at             time.Duration // when it is sent, unless workers send it
	model          int
	prompt, tokens int
	streamed       bool
	chat           bool    // of the second key
	tenant         *tenant // only in a Contest or Crowd
	user           string  // the kind of user in a Crowd or Mixture
	session        int     // what the hashing algorithms know the client by, or 0
	// document names the text of so many shared tokens with which the prompt begins, or is 0.
	document uint64
	shared   int
	// conversation is 0 for a call that stands alone. history is the rest of its previous turn's prompt.
	conversation uint64
	history      int
	pause        time.Duration // after the answer to an agent's previous turn
}

// drawCall returns the call numbered i. progress runs from 0 to 1 over the workload.
func (w Workload) drawCall(rng *rand.Rand, i int, progress float64) call {
	c := call{streamed: rng.Float64() < w.Streamed, model: int(float64(w.Models) * math.Pow(rng.Float64(), 1.5))}
	logNormal := func(sigma float64) float64 { return math.Exp(sigma * min(2.5, rng.NormFloat64())) }
	prompt, tokens := 200*logNormal(0.1), float64(w.Tokens)*logNormal(0.1)
	switch w.Sizes {
	case HeavyTailed:
		prompt *= logNormal(1)
		tokens *= 0.7 * logNormal(0.9)
	case TwoGroups:
		tokens *= oneOf(rng, 0.2, 0.2, 0.2, 0.2, 0.2, 0.2, 0.2, 5)
	case LongPrompts:
		if rng.IntN(25) == 0 {
			prompt *= 100
			tokens *= 4
		}
	case Conversations:
		const turns, perTurn = 6, 600
		open := 3 * w.totalSlots()
		turn := i/open + i%open
		c.conversation = uint64(1 + i%open + turn/turns*open)
		c.history = turn % turns * perTurn
		prompt = float64(c.history + perTurn)
		tokens *= logNormal(0.4)
	case Shifting:
		tokens *= 0.4 * logNormal(0.3)
		if progress > 0.5 {
			tokens *= 4
		}
	case Agents, Documents, HotPrefix:
		prompt = float64(w.shareText(rng, i, &c))
		tokens *= logNormal(0.4)
	case Alike:
	}
	if w.Trace != nil && w.Engine.generates() {
		recorded := w.Trace.Requests[i%len(w.Trace.Requests)]
		c.conversation, c.history = 0, 0
		prompt, tokens = float64(recorded.Prompt), float64(recorded.Answer)
	}
	c.tokens = min(max(1, int(tokens)), minKV/4)
	c.prompt = min(max(8, int(prompt)), w.kv(slices.Min(w.Slots))*55/100)
	if !w.Engine.generates() {
		c.prompt = c.tokens // the input decides how long such a call takes
	}
	return c
}

// capacity returns the calls per second that the pods complete while all have a backlog for one model.
func (w Workload) capacity() (rate float64) {
	bySlots := map[int]float64{}
	for _, slots := range w.Slots {
		if bySlots[slots] == 0 {
			bySlots[slots] = w.podCapacity(slots)
		}
		rate += bySlots[slots]
	}
	return rate
}

func (w Workload) podCapacity(slots int) float64 {
	if w.Sizes.sharesText() {
		w.Slots = []int{slots} // the pod gets only its share of the texts
	}
	rng := rand.New(rand.NewPCG(w.Seed, 1))
	return w.podRate(slots, func(i int) call { return w.drawCall(rng, i, rng.Float64()) })
}

// podRate returns the calls per second that one pod completes of a backlog.
func (w Workload) podRate(slots int, draw func(i int) call) float64 {
	var virtual clock.Clock
	server := gpu.NewServer(w.server(0, slots), &virtual)
	var ends []time.Duration
	counted := 300 + 3*slots
	for i := range counted + 2*slots {
		c := draw(i)
		c.model = 0
		server.Add(c.sequence(func() { ends = append(ends, virtual.Now()) }))
	}
	virtual.Run(math.MaxInt64)
	return float64(counted) / (ends[slots+counted] - ends[slots]).Seconds()
}

// script holds the calls of a workload, which are the same for every policy.
type script struct {
	calls, chats []call
	workers      int
	agents       int // if not 0, call i+agents follows the answer to call i
}

// maxCalls bounds the cost of a run whose length is not given.
const maxCalls = 6000

func (w Workload) script(rng *rand.Rand, capacity float64) script {
	slots, rate := float64(w.totalSlots()), w.Load*capacity
	seconds := min(max(1500/rate, 20*slots/capacity, 4*w.Timeout.Seconds()), 300/w.Load, 900, maxCalls/rate)
	if w.Lasts > 0 {
		seconds = w.Lasts.Seconds()
	}
	var s script
	count := max(1, int(seconds*rate))
	switch w.Arrivals {
	case Burst:
		count = max(40, int(4*w.Load*slots))
		seconds = float64(count) / capacity
	case Workers:
		s.workers = max(1, int(w.Load*max(1, w.Load)*slots))
	case Random, Traced:
	}
	if w.Sizes == Agents {
		s = script{agents: w.agents()}
		count = min(2*agentTurns*s.agents, maxCalls)
		seconds = float64(count/s.agents*w.Tokens) * w.Step.Seconds()
	}
	var at float64
	for i := range count {
		c := w.drawCall(rng, i, float64(i)/float64(count))
		at += w.gap(rng, i, rate)
		c.at = time.Duration(at * float64(time.Second))
		s.calls = append(s.calls, c)
	}
	if w.Clients == OneKey {
		return s
	}
	for range max(10, w.Chats, count/20) {
		at := time.Duration(rng.Float64() * seconds * float64(time.Second))
		s.chats = append(s.chats, call{at: at, prompt: 50, tokens: w.Tokens / 2, streamed: w.Engine.generates(), chat: true})
	}
	return s
}

// gap returns the seconds before the call numbered i.
func (w Workload) gap(rng *rand.Rand, i int, rate float64) float64 {
	const clump, soon = 5, 0.0005
	switch {
	case w.Trace != nil:
		return float64(w.Trace.Gap(i%len(w.Trace.Requests))) / float64(w.Trace.Every()) / rate
	case w.Arrivals == Random:
		return rng.ExpFloat64() / rate
	case w.Arrivals == Traced && rng.IntN(clump) == 0:
		return clump * rng.ExpFloat64() / rate
	case w.Arrivals == Traced:
		return 0
	default:
		return soon
	}
}
