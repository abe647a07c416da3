package scorecard

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
	"github.com/rhumb-lb/rhumb/simulations/engine/trace"
)

// Engine is how a pod schedules its requests.
type Engine string

// The engines.
const (
	Continuous Engine = "continuous" // continuous batching within a KV cache
	Replicas   Engine = "replicas"   // two of those behind one port
	OnDemand   Engine = "on-demand"  // a few slots, for one loaded model at a time
	Batches    Engine = "batches"    // it starts calls only while it runs none
	Instances  Engine = "instances"  // each slot runs one call, of any model
)

func (e Engine) generates() bool { return e != Batches && e != Instances }

// Disclosure is what a pod tells about itself.
type Disclosure string

// The disclosures.
const (
	TellsGauges  Disclosure = "gauges"
	TellsConfig  Disclosure = "config"
	TellsKind    Disclosure = "kind"
	TellsNothing Disclosure = "nothing"
)

// Sizes is the distribution of the calls' sizes.
type Sizes string

// The distributions.
const (
	Alike         Sizes = "alike"
	HeavyTailed   Sizes = "heavy-tailed"
	TwoGroups     Sizes = "two-groups"
	LongPrompts   Sizes = "long-prompts" // a few prompts take much of the KV cache
	Conversations Sizes = "conversations"
	Shifting      Sizes = "shifting"   // calls become four times as long
	Agents        Sizes = "agents"     // long conversations, whose turns follow their answers
	Documents     Sizes = "documents"  // single questions on documents that fill up to half of all caches
	HotPrefix     Sizes = "hot-prefix" // single questions after the same text
)

// Cache is what an engine does with the prompts that it has read.
type Cache uint8

// The kinds of cache.
const (
	CacheReported   Cache = iota // each response counts its cached tokens
	CacheUnreported              // as in vLLM by default
	NoCache
)

func (c Cache) String() string { return [...]string{"reported", "unreported", "off"}[c] }

// Arrivals is when calls are sent.
type Arrivals string

// The kinds of arrival.
const (
	Random  Arrivals = "random"
	Workers Arrivals = "workers"
	Burst   Arrivals = "burst"
	Traced  Arrivals = "traced" // as in Workload.Trace; in clumps without one
)

// Clients says who sends calls.
type Clients string

// All but OneKey add the occasional chats of a second key.
const (
	OneKey   Clients = "one-key"
	TwoKeys  Clients = "two-keys"
	HighChat Clients = "high-chat"
	LowJob   Clients = "low-job"
)

// Event is what happens to the last pod.
type Event string

// The events. A slow pod is so throughout, and the others occur after a third of the calls.
const (
	NoEvent    Event = "steady"
	PodAdded   Event = "pod-added"
	PodRemoved Event = "pod-removed"
	PodSlow    Event = "pod-slow"
	PodFreezes Event = "pod-freezes"
	HalfSlow   Event = "half-slow" // every second pod runs at half speed
)

// Workload describes pods and their clients.
type Workload struct {
	Seed      uint64
	Engine    Engine
	Tells     Disclosure
	Slots     []int         // of each pod
	KVPerSlot int           // tokens
	Step      time.Duration // for a token, or a whole call, with all slots busy
	Distance  time.Duration // to the pods; it varies by up to as much again
	Hardware  gpu.Hardware
	Cache     Cache
	Offloads  bool // a pod keeps evicted texts in CPU memory, and does not report that
	KeepsLast bool // a pod caches only its last prompt, as Ollama does
	// Claims is the size that pods report for their caches, as a multiple of the true one. Zero stands for 1, and less for no report.
	Claims float64
	// LargerCaches is how many times as large the cache of every second pod is, or 0.
	LargerCaches int

	Models    int
	ModelLoad time.Duration
	Event     Event

	Sizes        Sizes
	Tokens       int     // of a typical response
	SharedTokens int     // of a document, a hot prefix or an agent's mean history
	Streamed     float64 // share of the calls
	Arrivals     Arrivals
	Trace        *trace.Trace
	Load         float64       // share of the pods' capacity
	Lasts        time.Duration // of the arrivals; 0 selects enough for a stable mean
	Chats        int           // the fewest chats beside a job

	Clients       Clients
	Timeout       time.Duration // with two retries; 0 for patient clients
	StatesTimeout bool

	Overflow conversations.Overflow
	Gateways int
	Warm     bool // the gateways have served the same load before
}

func (w Workload) String() string {
	return fmt.Sprintf("seed %d: %s, tells %s, %d pods of %v slots, kv %d, step %v, %d models, %s; "+
		"%s, %d shared, cache %v, %d tokens, %.0f%% streamed, %s at %.0f%%; %s, timeout %v; %d gateways, warm %t",
		w.Seed, w.Engine, w.Tells, len(w.Slots), slices.Compact(slices.Clone(w.Slots)), w.KVPerSlot, w.Step, w.Models, w.Event,
		w.Sizes, w.SharedTokens, w.Cache, w.Tokens, 100*w.Streamed, w.Arrivals, 100*w.Load, w.Clients, w.Timeout, w.Gateways, w.Warm)
}

func (w Workload) totalSlots() (total int) {
	for _, slots := range w.Slots {
		total += slots
	}
	return total
}

func oneOf[T any](rng *rand.Rand, values ...T) T { return values[rng.IntN(len(values))] }

// maxSlots bounds the slots of all pods, and so the cost of a run.
const maxSlots = 512

// Generate returns the workload of a seed. Traces are optional.
func Generate(seed uint64, traces ...*trace.Trace) Workload {
	rng := rand.New(rand.NewPCG(seed, 0))
	w := Workload{
		Seed:          seed,
		Engine:        oneOf(rng, Continuous, Continuous, Continuous, Replicas, OnDemand, OnDemand, Batches, Instances),
		Distance:      oneOf(rng, time.Millisecond/4, time.Millisecond),
		Arrivals:      oneOf(rng, Random, Random, Workers, Burst, Traced),
		Load:          oneOf(rng, 0.1, 0.3, 0.5, 0.7, 0.85, 1.2, 2),
		Clients:       oneOf(rng, OneKey, OneKey, OneKey, TwoKeys, TwoKeys, HighChat, LowJob),
		Timeout:       oneOf(rng, 0, 0, 45*time.Second),
		StatesTimeout: oneOf(rng, false, true),
		Gateways:      oneOf(rng, 1, 1, 2),
		Warm:          oneOf(rng, false, true),
	}
	w.drawPods(rng, w.drawEngine(rng))
	w.ModelLoad = oneOf(rng, 2*time.Second, 8*time.Second)
	if w.Arrivals == Traced && len(traces) > 0 {
		w.Trace = oneOf(rng, traces...)
	}
	w.drawSharing(rng)
	return w
}

// drawEngine sets what depends on the kind of engine, and returns the slots of a pod.
func (w *Workload) drawEngine(rng *rand.Rand) (slots int) {
	const ms = time.Millisecond
	w.Models = 1
	if w.Engine.generates() {
		w.Tells = oneOf(rng, TellsGauges, TellsGauges, TellsGauges, TellsConfig, TellsKind, TellsNothing)
		w.Sizes = oneOf(rng, Alike, HeavyTailed, HeavyTailed, TwoGroups, LongPrompts, Conversations, Shifting)
		w.Step = oneOf(rng, 20*ms, 50*ms)
		w.Tokens = oneOf(rng, 50, 150)
		w.KVPerSlot = oneOf(rng, 400, 4000, 4000)
		w.Streamed = oneOf(rng, 0, 0.5, 1)
	} else {
		w.Tells = oneOf(rng, TellsGauges, TellsGauges, TellsConfig, TellsNothing)
		w.Sizes = oneOf(rng, Alike, HeavyTailed, TwoGroups, Shifting)
		w.Step = oneOf(rng, 40*ms, 300*ms, 2000*ms)
		w.Tokens = 100
	}
	switch w.Engine {
	case OnDemand:
		w.Tells = TellsKind
		w.Models = oneOf(rng, 1, 1, 2, 3)
		return oneOf(rng, 1, 1, 2, 4, 16)
	case Instances:
		w.Models = oneOf(rng, 1, 1, 3)
		return oneOf(rng, 1, 1, 2, 4)
	case Batches:
		return oneOf(rng, 4, 16, 64)
	case Replicas:
		return oneOf(rng, 16, 64, 256)
	default:
		return oneOf(rng, 1, 4, 16, 32, 64, 256)
	}
}

func (w *Workload) drawPods(rng *rand.Rand, slots int) {
	pods := min(oneOf(rng, 1, 2, 2, 3, 4, 8, 16), maxSlots/slots)
	w.Slots = slices.Repeat([]int{slots}, pods)
	w.Event = NoEvent
	if pods == 1 {
		return
	}
	if rng.IntN(4) == 0 {
		w.Slots[0] = max(1, slots/4)
	}
	if rng.IntN(3) == 0 {
		w.Event = oneOf(rng, PodAdded, PodRemoved, PodSlow, PodFreezes)
	}
}
