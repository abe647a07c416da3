package scorecard

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/agent/signals"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// gateway connects the production pool and queue as an agent does.
type gateway struct {
	run      *run
	name     string
	policy   Policy
	pool     *pool.Pool
	prefixes prefix.Index
	limits   admit.Options
	queues   *admit.Queues
	places   place.Places
	copies   evict.Budgets
	reports  pool.ReportSchedule
	attempts map[*pod][]*attempt // it has an entry for each discovered pod
}

func (r *run) newGateway(policy Policy) *gateway {
	g := &gateway{run: r, name: fmt.Sprint(len(r.gateways)), policy: policy, limits: admit.DefaultOptions(), attempts: map[*pod][]*attempt{}}
	r.gateways = append(r.gateways, g)
	o := pool.DefaultOptions()
	o.Infer = true
	o.Seed = r.rng.Uint64()
	o.Prefixes = &g.prefixes
	o.CacheOverflow = func(core.ModelName) conversations.Overflow { return r.Overflow }
	o.OnFree = func(m core.ModelName) { g.queues.Free(r.clock.Time(), m) }
	o.WantGauges = func(id core.PodID) { r.clock.After(scrapeTime, func() { g.scrape(r.pod(id)) }) }
	for _, tune := range r.tune {
		tune(&o)
	}
	g.pool = pool.New(o)
	g.places = place.Places{Pool: g.pool, SpilledIn: new(place.SpilledIn)}
	g.limits.Rand = func(most time.Duration) time.Duration { return most / 2 }
	g.queues = admit.NewQueues(g.limits)
	g.discover(false)
	r.repeat(pool.TickEvery, func() { g.pool.Tick(r.clock.Time()) })
	r.repeat(pool.CanariesEvery, g.checkSuspicions)
	if r.Gateways > 1 {
		r.repeat(core.StatusEvery, g.shareStatus)
	}
	return g
}

func (r *run) repeat(every time.Duration, do func()) {
	r.clock.Every(r.clock.Now()+time.Duration(r.rng.Int64N(int64(every))), every, func() bool {
		do()
		return true
	})
}

func (r *run) pod(id core.PodID) *pod {
	return r.pods[slices.IndexFunc(r.pods, func(p *pod) bool { return p.id == id })]
}

func (g *gateway) podsChanged() { g.discover(true) }

// discover gives the pool the listed pods. New ones enter in the given state.
func (g *gateway) discover(startSlowly bool) {
	r, now := g.run, g.run.clock.Time()
	var specs []core.Pod
	engines := map[core.PodID]string{}
	for i, p := range r.pods {
		if !p.listed {
			continue
		}
		spec := core.Pod{ID: p.id, OpenAI: netip.AddrPortFrom(netip.IPv6Loopback(), uint16(1+i))}
		for model := range r.Models {
			spec.Models = append(spec.Models, core.PodModel{Name: modelName(model), Slots: g.configuredSlots(p)})
		}
		specs, engines[p.id] = append(specs, spec), r.engineName()
	}
	g.pool.SetPods(now, specs)
	g.pool.SetEngines(engines)
	for _, p := range r.pods {
		if _, known := g.attempts[p]; known || !p.listed {
			continue
		}
		g.attempts[p] = nil
		for model := range r.Models {
			g.pool.SetChecks(now, p.id, modelName(model), verdict.Checks{Finding: verdict.Passing, Recovered: startSlowly})
		}
		g.watch(p)
	}
}

func (g *gateway) configuredSlots(p *pod) int {
	switch {
	case g.policy != TrueSlots:
		return 0
	case g.run.Engine == Batches:
		return 2 * p.slots // the next batch forms while one runs
	default:
		return p.slots
	}
}

// watch reads a pod's facts at the intervals of package signals.
func (g *gateway) watch(p *pod) {
	r, every := g.run, signals.DefaultOptions()
	g.scrape(p)
	scraped := r.clock.Now()
	r.repeat(every.Busy*95/100, func() {
		if len(g.attempts[p]) > 0 || p.load() > 0 || r.clock.Now()-scraped >= every.Idle*9/10 {
			scraped = r.clock.Now()
			g.scrape(p)
		}
	})
}

const scrapeTime = 10 * time.Millisecond

func (g *gateway) scrape(p *pod) {
	if g.run.Engine == OnDemand {
		g.pool.SetLoadedModels(g.run.clock.Time(), p.id, []core.ModelName{modelName(p.schedulers[0].loaded)})
	}
	for model := range g.run.Models {
		g.pool.SetFacts(g.run.clock.Time(), p.id, modelName(model), g.run.facts(p, model))
	}
}

func (g *gateway) peers() []*gateway {
	return slices.DeleteFunc(slices.Clone(g.run.gateways), func(other *gateway) bool { return other == g || g.run.isolated })
}

func (g *gateway) shareStatus() {
	now := g.run.clock.Time()
	for _, other := range g.peers() {
		other.pool.ShareReserves(now, &core.Region{Models: g.pool.Models(now, nil)})
	}
}

func (g *gateway) loadChanged() {
	if !g.reports.Changed && g.run.Gateways > 1 {
		g.reports.Changed = true
		g.scheduleReport()
	}
}

func (g *gateway) scheduleReport() {
	if wait := g.reports.Wait(g.run.clock.Time()); wait >= 0 {
		g.run.clock.After(max(wait, time.Millisecond), g.shareLoads)
	}
}

func (g *gateway) shareLoads() {
	now := g.run.clock.Time()
	if g.reports.Wait(now) != 0 {
		return
	}
	loads, prefixes := g.pool.Loads(), g.prefixes.Unshared()
	holdings := g.queues.Holdings()
	conversations := g.pool.ReportConversations(now)
	g.reports.MarkSent(now, len(loads) > 0, 0)
	g.scheduleReport()
	for _, other := range g.peers() {
		other.prefixes.Merge(now, prefixes)
		_ = other.pool.MergeConversations(now, conversations) // the report is well-formed
		other.queues.SetPeer(now, g.name, holdings)
		other.pool.SetPeers(now, g.name, loads)
	}
}
