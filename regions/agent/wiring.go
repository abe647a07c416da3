package agent

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/checkpass"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/billing/quota/quotafile"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/internal/transport/http1"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/agent/probe"
	"github.com/rhumb-lb/rhumb/regions/agent/signals"
	"github.com/rhumb-lb/rhumb/regions/agent/spilltoken"
	"github.com/rhumb-lb/rhumb/regions/engines/inventory"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/issuer"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// ledgerWait is the time that a new agent allows for joining the fleet and receiving the keys' daily
// token counts, which normally takes about a second.
const ledgerWait = 5 * time.Second

// assemble creates and connects the components: gossip, then the pool and its probes,
// then proxy and gateway.
func (a *Agent) assemble() error {
	o := &a.opts
	parts := o.Logger.With("region", o.Region) // each component adds its own "component" attribute
	a.counts = quotafile.New(quotafile.Options{Name: o.Gossip.Name, Path: o.StateFile, Now: o.Now, Logger: a.log, Registry: o.Registry})
	if !o.Standalone {
		g := o.Gossip
		g.OnRecord = a.handleRecord
		g.Ledger, g.Months = a.counts.Ledger, a.counts.Months
		g.Logger = o.Logger
		g.Registry = o.Registry
		g.Now = o.Now
		node, err := gossip.New(g)
		if err != nil {
			return err
		}
		a.gossip = node
		a.statsListener = node.Serve(fleet.RoleDirector)
	}
	a.assemblePlacement()
	a.assemblePods(parts)
	a.assembleGateway(parts)
	a.catalog.Store(&catalog{listing: &listing.Listing{}})
	a.onlyModels = slices.Clone(o.OnlyModels)
	a.applyLocked(slices.Clone(o.Models))
	o.Registry.MustRegister(&demand{facts: a.facts.Load, now: o.Now})
	o.Registry.MustRegister(regionMetrics{a})
	a.admin = a.adminMux()
	a.admin.Set(o.Admin)
	return nil
}

// assemblePlacement creates the pool, the queues and spillover.
func (a *Agent) assemblePlacement() {
	o := &a.opts
	pools := pool.DefaultOptions()
	pools.Registry = o.Registry
	pools.Seed = rand.Uint64()
	pools.Infer = !o.FixedSlots
	pools.CacheOverflow = a.cacheOverflow
	pools.CacheTokens = func(m core.ModelName) int64 { return a.catalog.Load().model(m).CacheTokens }
	pools.ReuseWithin = http1.SafeIdle
	pools.Selector = func(core.ModelName) balance.Selector { return newSelector(*a.balance.Load()) }
	a.gaugeRequests = make(chan core.PodID, maxGaugeRequests)
	pools.WantGauges = a.wantGauges
	local := placement.Options{ID: o.Region, Pool: pools, Queue: o.Admit}
	local.Queue.Now, local.Queue.Registry = o.Now, o.Registry
	local.Queue.NewestFirst = func(m core.ModelName) bool { return a.catalog.Load().model(m).NewestFirst }
	if !o.Standalone {
		local.Spill = &spill.Options{
			Agent: core.AgentID(o.Gossip.Name), Names: a.names.table.Load,
			Snapshot: a.gossip.Snapshot, Followers: a.gossip.Followers, Trips: a.gossip.Trips,
		}
	}
	a.local = placement.New(local)
	a.pool, a.spill = a.local.Pool, a.local.Spill
	if a.spill != nil {
		a.local.Places.Spill = spillover{a.spill, a}
	}
	a.loadProofs()
	a.pool.SetLowShare(o.LowShare)
}

// assemblePods creates discovery and health checks.
func (a *Agent) assemblePods(parts *slog.Logger) {
	o := &a.opts
	a.sourceMetrics = discovery.NewMetrics(o.Registry)
	a.pods = discovery.NewUnion(len(o.Sources), parts, a.sourceMetrics)
	a.sources, a.podsBySource = o.Sources, map[int][]core.Pod{}
	a.instrument(o.Sources)
	a.assembleProbes()
}

func newSelector(name string) balance.Selector {
	chosen, err := balance.ByName(name, rand.New(rand.NewPCG(rand.Uint64(), 0)))
	if err != nil { // unreachable: Options.complete validates the name
		return balance.LeastConnections{}
	}
	return chosen
}

// assembleProbes creates the components that query pods. The runner has the only schedule: each of its rounds checks
// a pod's health, and is followed by the inspection and the scrape that are due.
func (a *Agent) assembleProbes() {
	o := &a.opts
	dial := o.Dial
	if dial == nil {
		dial = link.Dialer().DialContext
	}
	a.inventory = inventory.New(dial, a.requestsOn, inventory.Access(o.Upstream), o.probeTimeouts(), a.log)
	a.inventory.OnCacheUse = a.countScrapedHits
	a.inventory.OnRanks = func(pod core.PodID, loads []capacity.Load) { a.pool.SetRanks(o.Now(), pod, loads) }
	a.inventory.ExtraPaths = func() []string { return *a.extraPaths.Load() }

	scrapes := signals.DefaultOptions()
	scrapes.Slots = pool.DefaultOptions().DefaultSlots
	scrapes.InFlight = a.inFlight
	scrapes.InUse = a.pool.ModelsInUse
	scrapes.Capacity = a.pool.EstimatedSlots
	scrapes.OnFacts = a.applyFacts
	scrapes.Now = o.Now
	scrapes.Logger = a.log
	scrapes.Registry = o.Registry
	scrapes.ReportedSlots = func(pod core.PodID) int { return a.inventory.Server(pod).Slots }
	scrapes.RouterSlots = a.routerSlots
	scrapes.Timeout = time.Minute // the inventory sets a shorter one, by the pod's distance
	scrapes.Pause = a.scrapePause
	a.profiles = &profileBook{
		log: a.log, choose: resume.ChooseProfile, asksEngine: o.Usage.AskEngine, conflicts: map[core.ModelName]string{},
		publish: func(routes map[core.ModelName]proxy.Route) { a.proxy.SetRoutes(routes) },
	}
	reader := podReader{a.inventory, a.catalog.Load, a.profiles}
	a.signals = signals.New(scrapes, reader)

	probes := probe.DefaultOptions()
	probes.Policy.Every = cmp.Or(o.Probe.Interval, probes.Policy.Every)
	probes.Round = reader.check
	probes.Activity = func(pod core.PodID) (int, time.Duration) { return a.pool.Activity(o.Now(), pod) }
	probes.After = append(probes.After, a.inventory.Inspect, a.signals.Refresh, a.surveyWorkers, a.surveyLoaded)
	probes.Policy.Canary = o.Canary.Every
	a.canary = &canary{generate: a.inventory.Canary, requestsOn: a.requestsOn, text: cmp.Or(o.Canary.Text, defaultCanaryText), log: a.log}
	metricseries.SweeperOf(o.Registry).OnEnd(a.canary.forget)
	probes.Canary = a.canary
	probes.Registry = o.Registry
	probes.OnChecks = a.podChecked
	probes.OnSuspect = a.pool.SetSuspect
	if o.Probe.LetSleep {
		a.letSleep(&probes)
	}
	a.runner = probe.NewRunner(probes)
}

// probeTimeouts returns the timeouts of health checks.
func (o *Options) probeTimeouts() inventory.Timeouts {
	reach := probe.ReachTimeout
	if o.Standalone {
		reach = probe.AnswerTimeout // a standalone agent's pods may be far away
	}
	return inventory.Timeouts{Reach: cmp.Or(o.Probe.Timeout, reach), Answer: max(o.Probe.Timeout, probe.AnswerTimeout)}
}

// assembleGateway creates the request path: connection guard, gateway and proxy.
func (a *Agent) assembleGateway(parts *slog.Logger) {
	o := &a.opts
	to := proxy.DefaultOptions(a.local)
	to.Dial = o.Dial
	if !o.Standalone {
		to.Dial = withPublishedAddrs(o.Dial, a.gossip.Snapshot)
		to.SpillToken = a.issueSpillToken
		to.BlockedHolders = a.spill.BlockedHolders
		to.SpillTLS = a.spillTLS()
		a.peerLinks = link.New(link.Options{Dial: to.Dial, Timeout: to.Limits.Dial, TLS: to.SpillTLS, Now: o.Now})
	}
	to.Observe = a.observe
	to.Check = a.checkPod
	to.CheckWait = a.inventory.CheckTime
	to.Load = a.handleLoadReport
	to.ReportsLoad = a.signals.WantsReport
	to.DialPod = a.inventory.Dial
	to.Prepare = a.inventory.Prepare
	to.Prioritize = a.inventory.Prioritize
	to.Engine = a.engine
	to.FinishesStreams = func(pod core.PodID) bool { return a.inventory.Server(pod).FinishesStreams }
	to.Loading = a.loading
	to.AdapterPods = a.podsWith
	to.AskUsage = o.Usage.AskEngine
	to.Limits = o.Limits
	to.Now = o.Now
	to.Logger = parts
	to.Registry = o.Registry
	a.proxy = proxy.New(to)
	a.verdicts = &verdicts{pool: a.pool, log: a.log, setOut: a.proxy.PodOut, last: map[core.BackendID]standing{}}
	gw := gateway.DefaultOptions(a.newForwarder())
	gw.Ready = a.ready
	gw.Health = a.checkHealth
	gw.Models = a.models
	gw.Affinity = a.affinity
	gw.CacheAware = a.cacheAware
	gw.HashPrompts = true
	gw.Generates = a.generates
	gw.Region = o.Region
	gw.Ledger, gw.Months = a.counts.Ledger, a.counts.Months
	a.providers = a.newProviders(parts)
	provider.TrackSubjects(a.providers, metricseries.SweeperOf(o.Registry))
	gw.Providers = a.providers
	gw.Fields = &a.fields
	a.tokens = issuer.New(issuer.Options{Dial: o.Dial, Now: o.Now, Logger: parts, Registry: o.Registry})
	a.fleetAccess = newFleetAccess()
	a.access.Store(a.newAccess(o))
	gw.Policy = a.access.Load().policy
	gw.DefaultKey = o.DefaultKey
	gw.Version = o.Version
	gw.Now = o.Now
	gw.Logger = parts
	gw.Registry = o.Registry
	if !o.Standalone {
		gw.VerifySpill = a.spillVerifier(spilltoken.NewChecker(o.Region, o.Gossip.Roots))
		gw.Check = checkpass.NewChecker(o.Region, o.Gossip.Roots).Check
		gw.Geographies, gw.BoundHosts = a.geographies, a.boundHosts.get
		gw.LedgerWait = ledgerWait
		gw.Status = a.statusResponder()
		a.openTickets()
		gw.Redeem = a.redeem
	}
	a.clients = clients.New(o.Now())
	gw.Arrived = a.recordArrival
	a.records.connect(&gw)
	a.watchResponseHits(&gw)
	a.gateway = gateway.New(gw)
	handler := a.records.track(a.gateway)
	if o.Intercept != nil {
		handler = o.Intercept(handler)
	}
	a.server = &http1.Server{HTTP: gateway.NewServer(handler, o.Head, a.log)}
	a.guard = guard.New(guard.Options{Limits: o.connections(), Now: o.Now, Logger: parts, Registry: o.Registry, Lost: a.gateway.CountConnection})
	a.guard.Attach(a.server.HTTP)
	a.tls = admin.NewLiveTLS(o.serverTLS())
	a.server.HTTP.TLSConfig = a.tls.HTTPServer(func(name string) bool { return !o.PreferHTTP2 && a.failsOver(name) })
}

// handleRecord handles spillover plans, peer loads and bound host names received by gossip.
func (a *Agent) handleRecord(r gossip.Received) {
	switch r.Body.Kind {
	case wire.Kind_SPILL:
		row, err := wire.DecodeSpillRow(r.Body.Payload)
		if err != nil {
			a.log.Warn("failed to decode spillover targets", "from", r.Body.Origin, "error", err)
			return
		}
		a.handleSpillRow(r.Heard, row)
	case wire.Kind_PODS:
		a.handlePeerReport(r)
	case wire.Kind_RECORD:
		a.handleBoundHosts(r)
	default:
	}
}

// ready backs /v2/health/ready. It reports whether the region is not draining
// and has at least one pod in rotation, and whether the gateway can judge keys.
func (a *Agent) ready() bool {
	return !a.drains() && !a.access.Load().policy.KeysPending && slices.ContainsFunc(a.models(), a.pool.HasPodInRotation)
}

// inFlight returns this agent's request count on each pod.
func (a *Agent) inFlight() map[core.PodID]int {
	out := map[core.PodID]int{}
	for _, l := range a.pool.Loads() {
		out[l.Pod] += int(l.InFlight)
	}
	return out
}

// requestsOn returns the number of requests that the region's agents have on a pod.
func (a *Agent) requestsOn(pod core.PodID) int {
	requests, _ := a.pool.Activity(a.opts.Now(), pod)
	return requests
}

// applyFacts passes a pod's reported capacity and load to the pool.
func (a *Agent) applyFacts(pod core.PodID, model core.ModelName, facts core.Facts) {
	a.pool.SetFacts(a.opts.Now(), pod, model, facts)
}

// handleLoadReport records the load report from a pod's response header.
func (a *Agent) handleLoadReport(pod core.PodID, model core.ModelName, report string) {
	a.signals.Heard(pod, model, report, a.opts.Now())
}

// engine returns the name of the server on a pod's OpenAI port, or "".
func (a *Agent) engine(pod core.PodID) string { return a.inventory.EngineName(pod) }

// scrapePause leaves quiet seconds to an engine that needs them, even if two agents scrape it. It would
// otherwise keep generating for clients that have left.
func (a *Agent) scrapePause(pod core.PodID) time.Duration {
	if a.inventory.Server(pod).Engine.NeedsQuiet {
		return 3 * time.Second
	}
	return 0
}

// podReader is a signals.Asker that returns an error instead of a model
// fingerprint when the fingerprint would not identify the model's weights. Such
// a fingerprint could let a stream resume on a pod with different weights.
type podReader struct {
	*inventory.Inventory
	catalog  func() *catalog
	profiles *profileBook
}

// Fingerprint implements signals.Asker.
func (r podReader) Fingerprint(ctx context.Context, at netip.AddrPort, name core.ModelName) (core.Fingerprint, error) {
	if m := r.catalog().model(name); !m.TrustVersion && !m.Route.NoResume {
		if f, _ := r.profiles.format(at, name); f.HidesWeights && m.Route.Profile.Name != string(f.Family) {
			return core.Fingerprint{}, errHiddenWeights
		}
		if err := r.CheckWeights(ctx, at, name); err != nil {
			return core.Fingerprint{}, err
		}
	}
	return r.Inventory.Fingerprint(ctx, at, name)
}
