package scorecard

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// Mixture is several kinds of traffic on one model. Its Workload describes only the pods, the gateways and the duration.
type Mixture struct {
	Workload
	Traffic []Traffic
	// Ramp is the time over which the traffic starts.
	Ramp time.Duration
}

func (m Mixture) String() string {
	return fmt.Sprintf("seed %d: %d pods, %v, kv %d×%d, cache %v, %s, %d gateways, load %.0f%%, ramp %.0f of %.0f s: %v",
		m.Seed, len(m.Slots), m.Hardware.Name, m.kv(m.Slots[0]), max(1, m.LargerCaches), m.Cache, m.Event, m.Gateways,
		100*m.Load, m.Ramp.Seconds(), m.Lasts.Seconds(), m.Traffic)
}

// gpuPods returns vLLM pods whose caches hold cacheTokens each.
func gpuPods(count int, hardware gpu.Hardware, cacheTokens int) Workload {
	const slots = 128
	return Workload{
		Engine: Continuous, Tells: TellsGauges, Hardware: hardware, Cache: CacheUnreported,
		Slots: slices.Repeat([]int{slots}, count), KVPerSlot: cacheTokens / slots,
		Distance: time.Millisecond, Models: 1, Event: NoEvent, Gateways: 1,
	}
}

// desktops returns Ollama servers, which run one request at a time and cache only its prompt.
func desktops(count int) Workload {
	return Workload{
		Engine: OnDemand, Tells: TellsKind, Hardware: gpu.Desktop, Cache: CacheUnreported, KeepsLast: true,
		Slots: slices.Repeat([]int{1}, count), KVPerSlot: 128_000,
		Distance: time.Millisecond, Models: 1, Event: NoEvent, Gateways: 1,
	}
}

func drawMixedPods(rng *rand.Rand) Workload {
	if rng.IntN(5) == 0 {
		return desktops(oneOf(rng, 2, 3, 4))
	}
	w := gpuPods(oneOf(rng, 2, 3, 4, 4, 8), oneOf(rng, gpu.DenseH100s, gpu.DenseH100s, gpu.H100s), oneOf(rng, 320_000, 320_000, 960_000))
	w.Cache = oneOf(rng, CacheReported, CacheReported, CacheReported, CacheUnreported, CacheUnreported, CacheUnreported, NoCache)
	w.LargerCaches = oneOf(rng, 0, 0, 0, 4)
	w.Gateways = oneOf(rng, 1, 1, 2)
	return w
}

// drawTraffic returns two or three kinds of traffic, without their amounts.
func drawTraffic(rng *rand.Rand) []Traffic {
	shared := func() int { return oneOf(rng, 500, 2000, 8000, 12_000, 15_000) }
	pause := func() time.Duration { return oneOf(rng, 3*time.Second, 10*time.Second, 20*time.Second) }
	kinds := []Traffic{
		{Name: agentUser, Texts: oneOf(rng, 1, 1, 3), Shared: shared(), First: 700, Turns: oneOf(rng, 10, 40), Growth: 700, Pause: pause()},
		{Name: "long conversations", Texts: 1, Shared: oneOf(rng, 0, shared()), First: 40_000, Turns: 40, Growth: 400, Pause: pause()},
		{Name: chatUser, First: oneOf(rng, 200, 200, 2000)},
		{Name: "questions", Texts: 1, Shared: shared(), First: oneOf(rng, 50, 1000)},
		{Name: documentUser, Texts: oneOf(rng, 4, 16, 64), Shared: oneOf(rng, 4000, 15_000), First: oneOf(rng, 50, 1000)},
		{Name: "groups", First: oneOf(rng, 500, 4000, 10_000), Copies: oneOf(rng, 4, 8, 16)},
	}
	rng.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	for i := range kinds {
		kinds[i].Answer = oneOf(rng, 50, 200, 400)
		kinds[i].Streamed = rng.IntN(4) > 0
	}
	return kinds[:oneOf(rng, 2, 3)]
}

// GenerateMixture returns the mixture of a seed.
func GenerateMixture(seed uint64) Mixture {
	rng := rand.New(rand.NewPCG(seed, 4))
	m := Mixture{Workload: drawMixedPods(rng), Traffic: drawTraffic(rng)}
	m.Seed = seed
	m.Event = oneOf(rng, NoEvent, NoEvent, NoEvent, PodAdded)
	m.Load = oneOf(rng, 0.15, 0.3, 0.5, 0.7)
	var perSecond float64
	for i := range m.Traffic {
		perSecond += m.size(&m.Traffic[i], oneOf(rng, 0.3, 1, 1.2)/float64(len(m.Traffic)))
	}
	const calls = 1000
	m.Lasts = seconds(min(max(calls/perSecond, 150), 3600))
	m.Ramp = m.Lasts / oneOf[time.Duration](rng, 3, 3, 20)
	return m
}

// size gives a traffic a share of the mixture's load, and at most that share of the usable cache memory. It returns
// the traffic's calls per second.
func (m Mixture) size(t *Traffic, share float64) float64 {
	const (
		usableCache  = 0.6
		maxPerSecond = 15 // bounds the cost of a run
	)
	var pods, memory float64
	for _, p := range newRun(m.Workload).pods {
		if p.listed {
			pods++
			memory += usableCache * share * float64(p.Spec().KV)
		}
	}
	if t.Shared > 0 {
		t.Texts = max(1, min(t.Texts, int(memory)/t.Shared))
	}
	perSecond := min(maxPerSecond, share*m.Load*pods*m.podRateFor(*t, int(pods)))
	if t.Turns == 0 {
		t.PerSecond = perSecond / float64(max(1, t.Copies))
		return perSecond
	}
	cycle := t.Pause + 2*time.Duration(t.Answer)*m.Hardware.Step
	t.Users = max(1, min(int(perSecond*cycle.Seconds()), int(memory)/t.ownTokens()))
	return float64(t.Users) / cycle.Seconds()
}

// podRateFor returns the calls per second that one of a number of pods completes of its part of a traffic.
func (m Mixture) podRateFor(t Traffic, pods int) float64 {
	if m.KeepsLast {
		m.Cache = NoCache // the other traffic evicts the prompts
	}
	t.Texts = max(1, t.Texts/pods)
	s := t.newSource(m.Seed, 0, 0)
	return m.podRate(m.Slots[0], func(int) call { return s.next() })
}

// simulate runs the mixture in virtual time.
func (m Mixture) simulate(policy Policy) *run {
	r := newRun(m.Workload)
	r.addProxies(policy)
	r.pass(3 * time.Second)
	end := r.clock.Now() + m.Lasts
	for kind, t := range m.Traffic {
		for user := range t.Users {
			s := t.newSource(m.Seed, kind, user)
			r.clock.After(m.Ramp*time.Duration(user)/time.Duration(t.Users), func() { r.converse(s, end) })
		}
		if t.PerSecond > 0 {
			r.sendAtRandom(t.newSource(m.Seed, kind, 0), m.Ramp, m.Lasts)
		}
	}
	r.clock.After(m.Lasts/3, func() { r.apply(m.Event) })
	r.pass(m.Lasts)
	for r.open > 0 {
		r.pass(time.Second)
	}
	return r
}
