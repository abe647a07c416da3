package scorecard

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/simulations/baseline"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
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

// proxy sends a call to one gateway.
type proxy func(c call, to engine.Listener) (hangUp func())

// addProxies puts the policy's gateways in front of the pods.
func (r *run) addProxies(policy Policy) {
	r.policy = policy
	switch policy {
	case LLMDRule:
		r.addRival(baseline.LLMDRule(r.rng))
	case LeastConnections:
		for range r.Gateways {
			r.addRival(baseline.LeastConnections())
		}
	case Untuned, TrueSlots:
		r.startSite()
	}
}

func (r *run) addRival(rival baseline.Direct) {
	r.rivals = append(r.rivals, rival)
	r.proxies = append(r.proxies, func(c call, to engine.Listener) func() { return rival.Send(r.request(c), to) })
	r.announcePods()
}

// startSite has the engine run Rhumb's gateways.
func (r *run) startSite() {
	o := r.options
	o.Clock, o.Seed, o.Agents, o.Models, o.Pods = &r.clock, r.Seed, r.Gateways, modelNames[:r.Models], r.podSpecs()
	o.TunePool = func(o *pool.Options) {
		o.CacheOverflow = func(core.ModelName) conversations.Overflow { return r.Overflow }
		if tune := r.options.TunePool; tune != nil {
			tune(o)
		}
	}
	o.Observer.HeldForCache = func(waited time.Duration) { r.longestHold = max(r.longestHold, waited) }
	o.Observer.CopyCanceled = func(original core.PodID, tokens int) {
		for _, p := range r.pods {
			if p.id == original && !p.Hung() {
				r.needless += tokens
			}
		}
	}
	r.site = engine.NewSite(o)
	for i := range r.Gateways {
		r.proxies = append(r.proxies, func(c call, to engine.Listener) func() { return r.site.Send(i, r.request(c), to) })
	}
}

func (r *run) podSpecs() (specs []engine.PodSpec) {
	for _, p := range r.pods {
		if p.listed {
			specs = append(specs, r.describe(p, r.policy))
		}
	}
	return specs
}

// announcePods tells the proxies which pods are listed.
func (r *run) announcePods() {
	if r.site != nil {
		r.site.SetPods(r.podSpecs())
	}
	var listed []*gpu.Distant
	for _, p := range r.pods {
		if p.listed {
			listed = append(listed, p.Distant)
		}
	}
	for _, rival := range r.rivals {
		rival.SetPods(listed)
	}
}
