package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/acme"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/internal/addresses"
	"github.com/rhumb-lb/rhumb/director/internal/challenges"
	"github.com/rhumb-lb/rhumb/director/internal/fleetusage"
	"github.com/rhumb-lb/rhumb/director/internal/probeclient"
	"github.com/rhumb-lb/rhumb/director/journal"
	"github.com/rhumb-lb/rhumb/director/node/statefile"
	"github.com/rhumb-lb/rhumb/director/shadow"
	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/billing/quota/quotafile"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/hairpin"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
)

// Node is the director daemon. Create it with [New] and call [Node.Run] once.
type Node struct {
	opts        Options
	log         *slog.Logger
	created     time.Time
	gossip      *gossip.Node
	keeper      *statefile.Keeper
	counts      *quotafile.Store // the agents' counts for fleet-wide limits, kept for agents that restart
	journal     *journal.Journal // nil if disabled
	loop        *planLoop
	prober      *prober
	addresses   *addresses.Monitor
	clientStats *clientstats.Reader
	usage       *fleetusage.Collector

	totals       *totals.Store
	peerListener net.Listener // serves totals to the other directors

	answerer  *answerer
	prices    *totals.Repricer
	book      *fleetPrices
	acme      *acme.Book       // ACME challenge records
	presented challenges.Table // the members' own ACME challenge records
	dns       *dnsserver.Server
	http      *redirectServer // the redirector
	shadow    *shadow.Shadow  // nil unless in shadow mode
	admin     *admin.Mux
	dashboard dashboardState
	peaks     peakState

	rules            atomic.Pointer[rulesInForce]
	directorWarnings atomic.Pointer[[]string] // see compareDirectors

	zoneMu      sync.Mutex     // held by Reload, updateRules and updateNameServers; guards the following
	current     Options        // last applied options
	served      dnsserver.Zone // that of current, with the name servers that the fleet has now
	address     gossip.Address // that of current, with the stored rules
	addressSent time.Time
	hosts       hostAddrs
	differing   map[string]time.Time // see differingSince

	applied      *changeset.Set
	stored       zonerules.Stored // of applied
	awaitsPolicy bool             // applied may lack changes

	warned []string // unknown regions already logged; used only by the planning loop
	hidden []string // hidden models already logged; used only by the planning loop

	loggedContact fleetContact // used only by the planning loop

	listeners []net.Listener
	secure    []net.Listener // for DNS over TLS
	private   net.Listener   // admin API listener, or nil
	wake      chan struct{}  // wakes the planning loop
	planned   chan struct{}  // wakes the sender of spillover targets
	changed   chan struct{}  // wakes the state file writer
	saveMu    sync.Mutex     // serializes collecting and writing the state
	killed    chan struct{}
	kill      sync.Once
}

// New creates a director and binds its listeners, so address conflicts are reported here. It starts no goroutines.
func New(o Options) (*Node, error) {
	if err := o.complete(); err != nil {
		return nil, fmt.Errorf("director: %w", err)
	}
	n := &Node{
		opts: o, log: o.Logger.With("component", "director", "director", o.Gossip.Name), created: o.Now(),
		wake: make(chan struct{}, 1), planned: make(chan struct{}, 1), changed: make(chan struct{}, 1), killed: make(chan struct{}),
	}
	n.current, n.served, n.hosts = o, o.Zone, hostAddrs{}
	n.applied, n.stored = new(changeset.Set), zonerules.Stored{}
	n.directorWarnings.Store(new([]string))
	err := n.assemble()
	if err == nil {
		err = n.bind()
	}
	if err != nil {
		n.closeAll()
		return nil, fmt.Errorf("director: %w", err)
	}
	return n, nil
}

// assemble creates the components in data flow order: gossip and probes, planning loop, answerer, servers.
func (n *Node) assemble() error {
	o := &n.opts
	g := o.Gossip
	g.Logger, g.Registry, g.Now = o.Logger, o.Registry, o.Now
	counters := newMetrics(o.Registry)
	n.keeper = statefile.NewKeeper(o.StateFile, statefile.Owner{
		Zone: canonical(o.Zone.Name), Member: o.Gossip.Name, Fleet: o.Gossip.Roots.IDs(),
	}, o.Now(), n.log, counters.unsaved.Inc)
	kept := n.keeper.State()
	g.Epochs, g.Memory, g.OnRecord = n.keeper, kept.Gossip, n.handleRecord
	g.OnChallenges = n.handleChallenges
	n.presented.Revoked = g.Roots.Revoked
	n.counts = quotafile.New(quotafile.Options{Name: g.Name, Path: o.limitsFile(), Now: o.Now, Logger: n.log, Registry: o.Registry})
	g.Ledger, g.Months = n.counts.Ledger, n.counts.Months
	node, err := gossip.New(g)
	if err != nil {
		return err
	}
	n.gossip = node
	o.Registry.MustRegister(accessMetrics{n.accessProblems})
	n.acme = acme.New(acme.Options{Directors: n.directors, Publish: n.publishChallenges, Now: o.Now})
	n.clientStats = clientstats.NewReader(clientstats.Options{Agents: n.agents, Dial: node.Dial, Map: n.geography, Earth: n.latencyModel, Now: o.Now, Log: n.log})
	n.assembleUsage(!kept.Saved.IsZero(), counters.unsaved.Inc)
	n.restorePeaks()
	n.clientStats.Recall(kept.Memory)
	client := probeclient.New(o.Dial, o.ProbeTLS)
	client.SetNAT(hairpin.Detect(o.Gossip.Bind, o.Gossip.Advertise))
	n.addresses = addresses.New(addresses.Options{
		Snapshot: node.Snapshot, Grant: node.GrantOf, Check: client.Check, Resolver: o.resolver(),
		Remembered: kept.Resolved, Changed: n.wakePlanner, Now: o.Now, Log: n.log, Registry: o.Registry,
	})
	n.prober = o.prober(node, client, n.addresses, n.log, counters.probes, n.wakePlanner)
	n.readChanges()
	n.rules.Store(&rulesInForce{Merged: zonerules.Merged{Listed: kept.Listed}})
	inForce, rules := o.withRules(n.stored, kept.Listed)
	n.setRules(rules)
	n.address = inForce.address()
	set := inForce.settings()
	set.awaitsPolicy = n.awaitsPolicy
	n.loop = &planLoop{
		controller: controller.New(set.controllerSettings(), kept.Control), snapshot: n.servedSnapshot, followers: node.Followers, synced: node.Synced, complete: node.Complete, probes: n.prober.all, overrides: node.Overrides, measured: n.measured, surveyed: n.clientStats.Result,
		members: node.Members, log: n.log, metrics: counters, onPlan: n.onPlan, reason: n.healthReason, set: set, labels: newLabels(set.hosts, kept.Names),
	}
	n.loop.decided = n.loop.controller.Decided
	n.answerer = &answerer{
		zone: canonical(o.Zone.Name), now: o.Now, state: &n.loop.state, texts: n.challengeTexts, decided: n.loop.controller.Decided, name: o.Gossip.Name,
	}
	if len(kept.Credit) > 0 {
		n.loop.controller.Recall(kept.Credit)
	}
	if o.Journal != "" {
		n.journal = journal.New(o.Journal, o.JournalSize, n.log, counters.unsaved.Inc)
		n.answerer.onDecision = n.journalDecision
	}
	n.dashboard.events.Config(o.Now(), adminapi.Info, "Director "+o.Gossip.Name+" started", "")
	n.loop.step(o.Now()) // ensures that the routing state is never nil

	if n.dns, err = dnsserver.New(n.dnsOptions(o)); err != nil {
		return err
	}
	n.trackPlaces(metricseries.SweeperOf(o.Registry), n.dns.AnswerCounts())
	handler, err := n.redirector(o)
	if err != nil {
		return err
	}
	if o.isShadow() {
		label := cmp.Or(o.Shadow.Host, apexLabel)
		n.shadow = shadow.NewShadow(o.Shadow, func(turn int) (*shadow.Answers, error) { return n.sampleAnswers(label, turn) },
			func(c *shadow.Cell) { n.fillCellRouting(label, c) }, n.log, o.Registry)
	}
	n.http = newRedirectServer(handler, o.RedirectTLS, o.PreferHTTP2, n.log)
	n.http.yields = n.answerer.yields
	n.http.limit(guard.New(guard.Options{Limits: o.redirectLimits(guard.FileLimit()), Now: o.Now, Logger: n.log, Registry: o.Registry}))
	if o.DNSOverHTTPS {
		n.http.dns = n.dns.Answer
	}
	n.admin = n.adminMux()
	n.admin.HandleReadiness(func() error { return errors.Join(n.checkReadiness(), n.gossip.ChangesMissing()) })
	n.admin.SetLiveness(n.loop.watchdog.Check)
	n.loop.watchdog.Register(o.Registry)
	n.admin.Set(o.Admin)
	return nil
}

func (n *Node) bind() error {
	ctx := context.Background() // binding does not block
	if n.shadow == nil {
		if err := n.dns.Bind(ctx); err != nil {
			return err
		}
	}
	for _, address := range n.opts.Redirect {
		l, err := hostnet.Listen(ctx, "tcp", address)
		if err != nil {
			return fmt.Errorf("listen for redirect: %w", err)
		}
		n.listeners = append(n.listeners, n.http.guard.Listen(l))
	}
	for _, address := range n.opts.DNSOverTLS {
		l, err := hostnet.Listen(ctx, "tcp", address)
		if err != nil {
			return fmt.Errorf("listen for DNS over TLS: %w", err)
		}
		n.secure = append(n.secure, tls.NewListener(l, n.http.tls.Server("dot")))
	}
	if n.opts.Admin.Listen != "" {
		l, err := hostnet.Listen(ctx, "tcp", n.opts.Admin.Listen)
		if err != nil {
			return fmt.Errorf("listen for admin API: %w", err)
		}
		n.private = l
	}
	return nil
}

// Run serves until ctx is canceled or a component fails. It leaves gossip gracefully and finishes the redirects in
// progress, but stops answering DNS queries at once, since resolvers fail over to other name servers.
func (n *Node) Run(ctx context.Context) error {
	defer n.closeAll()
	n.answerer.started = n.opts.Now()
	g, parts := errgroup.WithContext(ctx)
	g.Go(func() error { return n.gossip.Run(parts) })
	g.Go(func() error { return operator.ServeRevocations(parts, n.gossip, n.log) })
	g.Go(func() error { return operator.ServeJobs(parts, n.gossip, n.accessReads(), n.log) })
	g.Go(func() error {
		return n.prober.run(parts, n.Regions)
	})
	g.Go(func() error { return n.prober.client.Run(parts) })
	g.Go(func() error { return n.addresses.Run(parts) })
	g.Go(func() error { return n.loop.run(parts, n.wake, n.gossip.Changes(), n.opts.Now) })
	g.Go(func() error { return n.loop.watchdog.Run(parts, n.log) })
	g.Go(func() error { return n.clientStats.Run(parts) })
	g.Go(func() error { return n.usage.Run(parts) })
	g.Go(func() error { return n.peakLoop(parts) })
	g.Go(func() error { return n.prices.Run(parts) })
	g.Go(func() error { return n.serveTotals(parts) })
	g.Go(func() error { return n.usage.WatchBackends(parts, n.dashboard.setBackends) })
	if n.shadow == nil {
		g.Go(func() error { return n.dns.Run(parts) })
		g.Go(func() error { return n.spill(parts, n.planned) })
	} else {
		g.Go(func() error { return n.shadow.Run(parts) })
	}
	g.Go(func() error { return n.followNameServers(parts) })
	g.Go(func() error { return n.followHosts(parts) })
	g.Go(func() error { return n.followRules(parts) })
	g.Go(func() error { return n.saveLoop(parts) })
	g.Go(func() error { return n.counts.Run(parts) })
	g.Go(func() error { return metricseries.SweeperOf(n.opts.Registry).Run(parts, n.opts.Now) })
	for _, l := range n.secure {
		g.Go(func() error { n.dns.ServeTLS(parts, l); return nil })
	}
	if n.journal != nil {
		g.Go(func() error { return n.journal.Run(parts) })
	}
	for _, l := range n.listeners {
		g.Go(func() error {
			return n.http.serve(l)
		})
	}
	if n.private != nil {
		g.Go(func() error { return n.admin.Serve(parts, n.private) })
		g.Go(func() error { return n.sampleLoop(parts) })
		g.Go(func() error { return n.resilienceLoop(parts) })
	}
	g.Go(func() error {
		select {
		case <-parts.Done():
			grace, cancel := context.WithTimeout(context.WithoutCancel(parts), redirectDrainTimeout)
			defer cancel()
			n.http.drain(grace, n.listeners)
			return nil
		case <-n.killed:
			return errKilled
		}
	})
	n.log.Info("director started", "zone", n.opts.Zone.Name, "dns", n.dns.Addrs())
	err := g.Wait()
	if n.isKilled() {
		return nil
	}
	return err
}

// errKilled stops all components after Kill.
var errKilled = errors.New("the director was killed")

func (n *Node) isKilled() bool {
	select {
	case <-n.killed:
		return true
	default:
		return false
	}
}

// Addrs returns the DNS server's addresses.
func (n *Node) Addrs() []netip.AddrPort { return n.dns.Addrs() }

// Table returns the current routing table.
func (n *Node) Table() *director.Table { return n.loop.state.Load().table }

// Regions returns the latest agent statuses, merged by region.
func (n *Node) Regions() []core.Region { return n.gossip.Snapshot().Regions() }

// servedSnapshot returns the latest statuses, with only the addresses that clients may be given.
func (n *Node) servedSnapshot() core.Snapshot { return n.addresses.Apply(n.gossip.Snapshot()) }

// OldestStatus returns the region with the oldest status and the age of that status, or zero values if no region has
// reported.
func (n *Node) OldestStatus() (id core.RegionID, age time.Duration) {
	now := n.opts.Now()
	for _, r := range n.Regions() {
		if a := now.Sub(r.Heard); a > age {
			id, age = r.ID, a
		}
	}
	return id, age
}

// Kill simulates a crash: it closes all sockets without notifying peers. [Node.Run] then returns.
func (n *Node) Kill() {
	n.kill.Do(func() {
		n.gossip.Kill() // first, or Run would make it leave
		close(n.killed)
		n.closeAll()
	})
}

// closeAll closes all sockets. It is safe on a partially constructed node.
func (n *Node) closeAll() {
	if n.dns != nil {
		n.dns.Kill()
	}
	if n.http != nil {
		_ = n.http.server.Close()
	}
	for _, l := range slices.Concat(n.listeners, n.secure) {
		_ = l.Close()
	}
	if n.private != nil {
		_ = n.private.Close()
	}
	if n.gossip != nil {
		n.gossip.Kill()
	}
}

func (n *Node) wakePlanner() { wakeup.Notify(n.wake) }

func (n *Node) onPlan(c controller.Change) {
	if n.journal != nil {
		n.journal.Planned(journal.Plan{Made: c.Table.Made, Table: c.Table.Hash, In: c.Inputs, Trips: c.Measured.Trips, Reaches: c.Measured.Reaches})
	}
	w := n.loop.state.Load()
	if w.synced && w.control.Plan > 0 && !n.opts.isShadow() {
		n.publishControl(&w.control, c.Table.Orders.Frozen() != nil)
	}
	n.dashboard.events.Planned(&c)
	n.logZoneWarnings(w)
	n.logContact(w)
	n.reportLeftOut(w)
	if c.Urgent {
		wakeup.Notify(n.planned)
		wakeup.Notify(n.changed)
	}
	if n.opts.OnPlan != nil {
		n.opts.OnPlan(c)
	}
}
