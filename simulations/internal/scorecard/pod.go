package scorecard

import (
	"cmp"
	"fmt"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// pod is a server of a workload.
type pod struct {
	*gpu.Distant
	id     core.PodID
	slots  int
	listed bool
}

// minKV is the smallest KV cache, in tokens.
const minKV = 8192

func (w Workload) replicas() int {
	if w.Engine == Replicas {
		return 2
	}
	return 1
}

// kv returns the tokens that one replica of a pod holds.
func (w Workload) kv(slots int) int { return max(minKV, slots/w.replicas()*w.KVPerSlot) }

// server describes the pod with the given index.
func (w Workload) server(index, slots int) gpu.Spec {
	spec := gpu.Spec{
		Replicas: w.replicas(), Slots: slots / w.replicas(), KV: w.kv(slots), Hardware: w.Hardware, Step: w.Step, TypicalAnswer: w.Tokens,
		NoCache: w.Cache == NoCache, Offloads: w.Offloads, KeepsLast: w.KeepsLast, Loaded: modelName(index % w.Models), ModelLoad: w.ModelLoad,
	}
	if index%2 == 1 {
		spec.KV *= max(1, w.LargerCaches)
	}
	switch w.Engine {
	case Batches:
		spec.Batching = gpu.Batches
	case Instances:
		spec.Batching = gpu.Instances
	case Continuous, Replicas, OnDemand:
	}
	return spec
}

func (r *run) newPod(slots int) *pod {
	server := gpu.NewServer(r.server(len(r.pods), slots), &r.clock)
	p := &pod{
		Distant: &gpu.Distant{Server: server, Distance: r.Distance, Rand: r.rng},
		id:      core.PodID(fmt.Sprintf("p%02d", len(r.pods))), slots: slots, listed: true,
	}
	r.pods = append(r.pods, p)
	return p
}

// describe returns what the gateways know of a pod, or can find out.
func (r *run) describe(p *pod, policy Policy) engine.PodSpec {
	spec := engine.PodSpec{
		ID: p.id, GPU: p.Distant, Engine: r.engineName(), Loaded: p.Loaded, NoText: !r.Engine.generates(), HidesCached: r.Cache != CacheReported,
		Facts: func(m core.ModelName) core.Facts { return r.facts(p, m) },
	}
	switch {
	case policy != TrueSlots:
	case r.Engine == Batches:
		spec.Slots = 2 * p.slots // the next batch forms while one runs
	default:
		spec.Slots = p.slots
	}
	return spec
}

// engineName returns the name by which an agent knows the pods' engine.
func (w Workload) engineName() string {
	switch {
	case w.Tells == TellsNothing:
		return "openai"
	case !w.Engine.generates():
		return "triton"
	case w.Engine == OnDemand:
		return "ollama"
	case w.Tells == TellsConfig:
		return "llama.cpp"
	case w.Tells == TellsKind:
		return "sglang"
	default:
		return "vllm"
	}
}

// facts returns what an agent reads from the pod about a model.
func (r *run) facts(p *pod, model core.ModelName) core.Facts {
	f := core.Facts{Active: -1, Waiting: -1}
	switch {
	case r.Tells == TellsNothing, r.Tells == TellsKind:
	case !r.Engine.generates():
		f.Batch, f.Engine = p.slots, model
		if r.Tells == TellsGauges {
			f.Waiting, f.At = p.WaitingFor(model), r.clock.Time()
		}
	case r.Tells == TellsConfig:
		f.Slots, f.Source = p.slots, core.SlotsReported
	default:
		running, waiting, kv := p.Gauges()
		counters, spec := p.Counters(), p.Spec()
		f = core.Facts{
			At: r.clock.Time(), Active: running, Waiting: waiting, KV: core.Permille(kv * float64(core.Whole)),
			Generated: counters.Generated, CacheOff: spec.NoCache,
		}
		if !spec.NoCache {
			f.CacheTokens = int64(max(0, cmp.Or(r.Claims, 1)) * float64(spec.KV*spec.Replicas))
			f.CacheQueries, f.CacheHits = counters.Queries, counters.Hits
		}
	}
	return f
}

var modelNames = []core.ModelName{"m0", "m1", "m2", "m3"}

func modelName(model int) core.ModelName { return modelNames[model] }
