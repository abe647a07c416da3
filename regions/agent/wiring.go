package agent

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/balance"
	"github.com/rhumb-lb/rhumb/regions/clients"
	"github.com/rhumb-lb/rhumb/regions/discovery"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/guard"
	"github.com/rhumb-lb/rhumb/regions/internal/inventory"
	"github.com/rhumb-lb/rhumb/regions/livetls"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/probe"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/signals"
	"github.com/rhumb-lb/rhumb/regions/spill"
	"github.com/rhumb-lb/rhumb/regions/voucher"
)

// assemble makes the parts in the order of the data: pool and probes, status and
// gossip, and for requests proxy and gateway.
func (a *Agent) assemble() error {
	o := &a.opts
	parts := o.Logger.With("region", o.Region) // for those that say what component they are
	a.assemblePods(parts)
	if !o.Standalone {
		g := o.Gossip
		g.OnRecord = a.heard
		g.Logger = o.Logger
		g.Registry = o.Registry
		g.Now = o.Now
		node, err := gossip.New(g)
		if err != nil {
			return err
		}
		a.gossip = node
		a.asked = node.Serve(fleet.RoleDirector)
	}
	a.assembleDoor(parts)
	a.catalog.Store(&catalog{})
	a.applyLocked(slices.Clone(o.Models))
	o.Registry.MustRegister(&demand{facts: a.facts.Load, now: o.Now})
	a.admin = a.adminMux()
	a.admin.Set(o.Admin)
	return nil
}

// assemblePods makes what finds, probes and keeps the pods.
func (a *Agent) assemblePods(parts *slog.Logger) {
	o := &a.opts
	pools := pool.DefaultOptions()
	pools.Registry = o.Registry
	pools.Seed = rand.Uint64()
	pools.OnFree = func(m regions.ModelName) { a.proxy.Free(m) }
	pools.OnDone = a.ended
	pools.Selector = func(regions.ModelName) balance.Selector { return newSelector(o.Balance) }
	a.pool = pool.New(pools)
	a.sourceMetrics = discovery.NewMetrics(o.Registry)
	a.pods = discovery.NewUnion(len(o.Sources), parts, a.sourceMetrics)
	a.instrument(o.Sources)
	a.assembleAskers()
}

func newSelector(name string) balance.Selector {
	chosen, err := balance.ByName(name, rand.New(rand.NewPCG(rand.Uint64(), 0)))
	if err != nil { // not after Options.complete
		return balance.LeastConnections{}
	}
	return chosen
}

// assembleAskers makes what asks the pods: probes, canaries and signals.
func (a *Agent) assembleAskers() {
	o := &a.opts
	dial := o.Dial
	if dial == nil {
		dial = link.Dialer().DialContext
	}
	a.inventory = inventory.New(dial, inventory.Access(o.Upstream), a.log)

	probes := probe.DefaultOptions()
	probes.Policy.Canary = o.Canary.Every
	probes.Canary = &canary{generate: a.inventory.Canary, full: a.full, text: o.Canary.Text, log: a.log}
	probes.Logger = a.log
	probes.Registry = o.Registry
	probes.OnChange = a.podChanged
	probes.OnSuspect = a.pool.SetSuspect
	probes.Ports = prober(a.inventory.ProbePorts)
	if o.Standalone {
		probes.Timeout = probes.PortsTimeout // its pods may be far away
	}
	a.runner = probe.NewRunner(probes, prober(a.inventory.Probe))

	heard := signals.DefaultOptions()
	heard.Learn = !o.FixedSlots
	heard.Slots = pool.DefaultOptions().DefaultSlots
	heard.InFlight = a.inFlight
	heard.OnFacts = a.learned
	heard.Now = o.Now
	heard.Logger = a.log
	heard.Registry = o.Registry
	heard.ReportedSlots = func(pod regions.PodID) int { return a.inventory.Server(pod).Slots }
	a.signals = signals.New(heard, podReader{a.inventory, a.catalog.Load})
}

// assembleDoor makes what takes and forwards requests.
func (a *Agent) assembleDoor(parts *slog.Logger) {
	o := &a.opts
	to := proxy.DefaultOptions(o.Region, a.pool)
	if !o.Standalone {
		a.spill = spill.New(spill.Options{Region: o.Region, Agent: regions.AgentID(o.Gossip.Name), Snapshot: a.gossip.Snapshot, Trips: a.gossip.Trips})
		to.Spill = spillover{a.spill}
		to.Vouch = a.vouch
		to.SpillTLS = a.spillTLS()
	}
	to.Observe = a.runner.Observe
	to.Load = a.loaded
	to.ReportsLoad = a.signals.WantsReport
	to.DialPod = a.inventory.Dial
	to.Prepare = a.inventory.Prepare
	to.Engine = a.engine
	to.Dial = o.Dial
	to.Limits = o.Limits
	to.Admit = o.Admit
	to.Now = o.Now
	to.Admit.CurrentWaits = func() map[regions.ModelName]time.Duration { return *a.queueWaits.Load() }
	to.Logger = parts
	to.Registry = o.Registry
	a.proxy = proxy.New(to)
	door := gateway.DefaultOptions(adapterRouter{a.proxy, a.catalog.Load})
	door.Ready = a.ready
	door.Models = a.models
	door.Affinity = a.affinity
	door.Generates = a.generates
	door.Region = o.Region
	door.Policy = o.policy()
	door.Version = o.Version
	door.Now = o.Now
	door.Logger = parts
	door.Registry = o.Registry
	if !o.Standalone {
		door.Guest = a.guest(voucher.NewChecker(o.Region, o.Gossip.Roots))
		door.Status = a.respond()
		a.tickets = newTickets(a)
		door.Redeem = a.tickets.redeem
	}
	a.clients = clients.New(o.Now())
	door.Arrived = a.arrived
	a.gateway = gateway.New(door)
	a.server = gateway.NewServer(a.gateway, o.Head, a.log)
	a.guard = guard.New(guard.Options{Limits: o.connections(), Now: o.Now, Logger: parts, Registry: o.Registry})
	a.guard.Attach(a.server)
	a.tls = livetls.New(o.serverTLS())
	a.server.TLSConfig = a.tls.Server("h2", "http/1.1")
}

// heard takes what the fleet says besides statuses.
func (a *Agent) heard(r gossip.Received) {
	switch r.Body.Kind {
	case wire.Kind_SPILL:
		row, err := wire.DecodeSpillRow(r.Body.Payload)
		if err != nil {
			a.log.Warn("failed to decode spillover targets", "from", r.Body.Origin, "error", err)
			return
		}
		a.spill.Heard(r.Heard, *row)
		if row.Source == a.opts.Region {
			a.guard.Leave(row.Model, row.Leave, leaveOver)
		}
	case wire.Kind_PODS:
		a.heardPeer(r)
	default:
	}
}

// podChanged takes a probe's finding. A pod that shuts down waits for idle
// connections too, so those are closed.
func (a *Agent) podChanged(pod regions.PodID, model regions.ModelName, _, to regions.PodState, _ string) {
	a.pool.SetState(a.opts.Now(), pod, model, to)
	a.proxy.PodOut(pod, model, to == regions.PodGone)
	a.signals.Changed(pod, model, to)
	a.inventory.Refresh(pod)
	if to == regions.PodDraining {
		a.proxy.CloseIdle()
	}
}

// ready is the region's own answer to /v2/health/ready: some model has a pod
// that takes requests, and the region is not being drained.
func (a *Agent) ready() bool {
	if a.drains() {
		return false
	}
	for _, m := range a.pool.Models(a.opts.Now(), nil) {
		if m.Pods.Taking() > 0 {
			return true
		}
	}
	return false
}

// inFlight is how many requests each pod has.
func (a *Agent) inFlight() map[regions.PodID]int {
	out := map[regions.PodID]int{}
	for _, p := range a.pool.Pods() {
		out[p.ID] += p.InFlight
	}
	return out
}

// full reports whether this agent's requests occupy all slots of a model on a pod.
func (a *Agent) full(pod regions.PodID) bool {
	return slices.ContainsFunc(a.pool.Pods(), func(p pool.PodInfo) bool { return p.ID == pod && p.InFlight >= p.Slots })
}

// learned takes what is known of a pod and model beyond whether it serves.
func (a *Agent) learned(pod regions.PodID, model regions.ModelName, facts regions.Facts) {
	a.pool.Learn(a.opts.Now(), pod, model, facts)
}

// ended takes how a request on a pod ended. Who waits for a slot waits at the
// gateway, or inside of the pod by its own word.
func (a *Agent) ended(now time.Time, r pool.Result) {
	a.signals.Observe(now, r.Pod, r.Model, r.InFlight+1, r.Ahead+a.proxy.Waiting()[r.Model], r.Outcome)
}

// loaded takes what a pod says of its load beside an answer.
func (a *Agent) loaded(pod regions.PodID, model regions.ModelName, report string) {
	a.signals.Heard(pod, model, report, a.opts.Now())
}

// engine returns the name of the server on a pod's OpenAI port, or "".
func (a *Agent) engine(pod regions.PodID) string { return a.inventory.Server(pod).Engine.Name }

// podReader is a signals.Asker that withholds fingerprints which could let a
// stream resume on other weights.
type podReader struct {
	*inventory.Inventory
	catalog func() *catalog
}

// Fingerprint implements signals.Asker.
func (r podReader) Fingerprint(ctx context.Context, at netip.AddrPort, name regions.ModelName) (regions.Fingerprint, error) {
	if m := r.catalog().model(name); !m.TrustVersion && !m.Route.NoResume {
		if err := r.CheckWeights(ctx, at, name); err != nil {
			return regions.Fingerprint{}, err
		}
	}
	return r.Inventory.Fingerprint(ctx, at, name)
}

// prober adapts a function to probe.Prober.
type prober func(context.Context, regions.Pod, regions.ModelName) regions.Sight

// Probe implements probe.Prober.
func (p prober) Probe(ctx context.Context, pod regions.Pod, model regions.ModelName) regions.Observation {
	return regions.Observation{Sight: p(ctx, pod, model)}
}
