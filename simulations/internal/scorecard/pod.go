package scorecard

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// job is one attempt at a call, inside a pod.
type job struct {
	call
	output func() // some tokens of a stream
	done   func()
	gone   bool // its connection has closed

	unread, made, cached      int
	heldDocument, heldHistory *text // while it runs
}

// pod is a server with one or more schedulers.
type pod struct {
	id         core.PodID
	slots      int
	schedulers []*scheduler
	slowdown   int // a factor
	frozen     bool
	listed     bool
	jobs, peak int // that it has received, in all and at once
}

// minKV is the smallest KV cache, in tokens.
const minKV = 8192

func (w Workload) replicas() int {
	if w.Engine == Replicas {
		return 2
	}
	return 1
}

// kv returns the tokens that one scheduler of a pod holds.
func (w Workload) kv(slots int) int { return max(minKV, slots/w.replicas()*w.KVPerSlot) }

func (r *run) newPod(slots int) *pod {
	p := &pod{id: core.PodID(fmt.Sprintf("p%02d", len(r.pods))), slots: slots, slowdown: 1, listed: true}
	kv := r.kv(slots)
	if len(r.pods)%2 == 1 {
		kv *= max(1, r.LargerCaches)
	}
	for range r.replicas() {
		p.schedulers = append(p.schedulers, &scheduler{
			run: r, pod: p, slots: slots / r.replicas(), kv: kv,
			loaded: len(r.pods) % r.Models, cache: newPrefixCache(),
		})
	}
	r.pods = append(r.pods, p)
	return p
}

func (p *pod) add(j *job) {
	if p.schedulers[0].run.Cache == NoCache {
		j.document = 0
		j.conversation = 0
	}
	slices.MinFunc(p.schedulers, func(a, b *scheduler) int { return a.load() - b.load() }).add(j)
	p.jobs++
	p.peak = max(p.peak, p.load())
}

func (p *pod) load() (total int) {
	for _, s := range p.schedulers {
		total += s.load()
	}
	return total
}

// pending returns the length of Triton's queue for a model.
func (p *pod) pending(model int) (count int) {
	for _, j := range p.schedulers[0].waiting {
		if j.model == model {
			count++
		}
	}
	return count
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
func (r *run) facts(p *pod, model int) core.Facts {
	f := core.Facts{Active: -1, Waiting: -1}
	switch {
	case r.Tells == TellsNothing, r.Tells == TellsKind:
	case !r.Engine.generates():
		f.Batch, f.Engine = p.slots, modelName(model)
		if r.Tells == TellsGauges {
			f.Waiting, f.At = p.pending(model), r.clock.Time()
		}
	case r.Tells == TellsConfig:
		f.Slots, f.Source = p.slots, core.SlotsReported
	default:
		f = core.Facts{At: r.clock.Time(), CacheOff: r.Cache == NoCache}
		for _, s := range p.schedulers {
			f.Active += s.gauges.running
			f.Waiting += s.gauges.waiting
			if r.Cache != NoCache {
				f.CacheTokens += int64(max(0, cmp.Or(r.Claims, 1)) * float64(s.kv))
				f.CacheQueries += s.queries
				f.CacheHits += s.hits
			}
			f.Generated += s.generated
			f.KV += core.Permille(s.gauges.used * int(core.Whole) / s.kv / len(p.schedulers))
		}
	}
	return f
}

var modelNames = []core.ModelName{"m0", "m1", "m2", "m3"}

func modelName(model int) core.ModelName { return modelNames[model] }
