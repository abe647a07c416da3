package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/access/ticket"
	"github.com/rhumb-lb/rhumb/internal/billing/quota/quotafile"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/internal/transport/http1"
	"github.com/rhumb-lb/rhumb/internal/transport/sock"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/agent/probe"
	"github.com/rhumb-lb/rhumb/regions/agent/requestlog"
	"github.com/rhumb-lb/rhumb/regions/agent/scale"
	"github.com/rhumb-lb/rhumb/regions/agent/signals"
	"github.com/rhumb-lb/rhumb/regions/caches/hitrate"
	"github.com/rhumb-lb/rhumb/regions/engines/inventory"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/issuer"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// Agent is a region's daemon. Create it with [New] and call [Agent.Run] once.
type Agent struct {
	opts      Options
	log       *slog.Logger
	local     *placement.Region
	pool      *pool.Pool // local.Pool
	runner    *probe.Runner
	sleepers  *sleepers // nil unless pods may sleep
	verdicts  *verdicts
	canary    *canary
	signals   *signals.Signals
	gossip    *gossip.Node   // nil if standalone
	spill     *spill.Spiller // local.Spill; nil if standalone
	proxy     *proxy.Proxy
	peerLinks *link.Links // for the agent's own requests to other regions; nil if standalone
	gateway   *gateway.Gateway
	guard     *guard.Guard
	counts    *quotafile.Store // usage of the keys that have fleet-wide limits
	server    *http1.Server
	tls       *admin.LiveTLS
	admin     *admin.Mux
	records   records
	files     stateFiles
	overlap   overlapping
	watchdog  admin.Watchdog // watches the status loop

	listeners     []net.Listener
	adminListener net.Listener // nil if the admin API is disabled
	statsListener net.Listener // serves client statistics to directors

	// configuredEndpoints holds the endpoints from the latest configuration, and publishedEndpoints
	// those in the latest status. They can differ briefly after a reload; see currentEndpoints.
	configuredEndpoints, publishedEndpoints atomic.Pointer[[]core.Endpoint]

	providers     *provider.Set
	fields        requestlog.Fields
	boundHosts    boundHosts
	gaugeRequests chan core.PodID // see wantGauges

	restricted atomic.Bool // a key that is bound to regions has been used here

	clients    *clients.Table
	tickets    *ticket.Opener // nil if standalone
	tokens     *issuer.Verifier
	access     atomic.Pointer[access]
	extraPaths atomic.Pointer[[]string]
	balance    atomic.Pointer[string] // the default algorithm; written under podsMu
	overflow   atomic.Pointer[string] // the default of cache_overflow

	spillsOnlyWhenFull atomic.Bool

	accessMu    sync.Mutex   // serializes changes of access; taken before podsMu
	fleetAccess *fleetAccess // guarded by accessMu

	drain         atomic.Pointer[drain]
	drainSetting  atomic.Pointer[drain] // drain set by Options.Draining; nil if none
	drainOverride atomic.Pointer[drain] // drain set by a fleet-wide override; nil if none
	shutdown      atomic.Pointer[shutdownTimeouts]
	stopped       atomic.Int64  // start of shutdown in Unix ns; 0 while running
	publishNow    chan struct{} // wakes the status publisher; capacity 1
	created       time.Time
	wasReady      atomic.Bool // /readyz has passed
	killed        chan struct{}
	kill          sync.Once

	health atomic.Pointer[regionHealth] // as of the latest status

	facts atomic.Pointer[scale.Facts] // inputs of the autoscaling metric; nil until first collected

	inventory     *inventory.Inventory
	profiles      *profileBook
	cacheHits     hitrate.Tracker
	catalog       atomic.Pointer[catalog] // replaced under podsMu
	names         fleetNames
	newSources    chan []discovery.Source // passes new sources from Reload to discover; capacity 1
	sourcesKey    string                  // current Options.SourcesKey; used only by Reload
	sourceMetrics *discovery.Metrics

	podsMu       sync.Mutex
	removed      map[core.ModelName]bool // models that reloads have removed; guarded by podsMu
	onlyModels   []core.ModelName        // guarded by podsMu
	retired      []core.ModelName        // by operators, sorted; written under podsMu
	pods         *discovery.Union        // guarded by podsMu
	sources      []discovery.Source      // those that run; guarded by podsMu
	podsBySource map[int][]core.Pod      // guarded by podsMu
	podNames     map[uint32]core.PodID   // result of podNamesLocked, or nil if outdated; guarded by podsMu
	peers        map[string]peerReport   // loads of the region's other agents, by name; guarded by podsMu
}

// New creates an agent and binds its listeners, so that address conflicts are
// reported here. Nothing runs until [Agent.Run].
func New(o Options) (*Agent, error) {
	if err := o.complete(); err != nil {
		return nil, fmt.Errorf("agent of region %s: %w", o.Region, err)
	}
	a := &Agent{
		opts: o, log: o.Logger.With("component", "agent", "region", o.Region), created: o.Now(),
		publishNow: make(chan struct{}, 1), killed: make(chan struct{}), peers: map[string]peerReport{},
		newSources: make(chan []discovery.Source, 1), sourcesKey: o.SourcesKey, removed: map[core.ModelName]bool{},
	}
	a.drain.Store(&drain{})
	a.applyDrainSetting(o.Draining)
	a.health.Store(&regionHealth{})
	a.configuredEndpoints.Store(&o.Endpoints)
	a.publishedEndpoints.Store(&o.Endpoints)
	a.extraPaths.Store(&o.ExtraPaths)
	a.balance.Store(&o.Balance)
	a.overflow.Store(&o.CacheOverflow)
	a.spillsOnlyWhenFull.Store(o.SpillOnlyWhenFull)
	a.shutdown.Store(&shutdownTimeouts{o.Linger, o.Grace})
	for _, step := range []func() error{a.openRecords, a.assemble, a.bind} {
		if err := step(); err != nil {
			_ = a.closeRecords() // there are no records yet
			a.closeListeners()
			return nil, fmt.Errorf("agent of region %s: %w", o.Region, err)
		}
	}
	a.opts.Changes, o.Changes = nil, nil // see newAccess; the agent keeps pointers into o
	a.overlap.attach(a)
	return a, nil
}

func (a *Agent) bind() error {
	ctx := context.Background() // binding does not block
	for _, address := range slices.Concat(a.opts.Listen, a.opts.PlainListen) {
		l, err := a.opts.ListenStream(ctx, "tcp", address)
		if err != nil {
			return fmt.Errorf("bind gateway: %w", err)
		}
		a.listeners = append(a.listeners, a.guard.Listen(sock.Listen(l)))
	}
	if a.opts.Admin.Listen == "" {
		return nil
	}
	l, err := hostnet.Listen(ctx, "tcp", a.opts.Admin.Listen)
	if err != nil {
		return fmt.Errorf("bind admin API: %w", err)
	}
	a.adminListener = l
	return nil
}

func (a *Agent) closeListeners() {
	for _, l := range a.listeners {
		_ = l.Close()
	}
	if a.adminListener != nil {
		_ = a.adminListener.Close()
	}
	if a.gossip != nil {
		a.gossip.Kill()
	}
}

// Addrs returns the addresses that the gateway listens on, with those of PlainListen last.
func (a *Agent) Addrs() []netip.AddrPort {
	var out []netip.AddrPort
	for _, l := range a.listeners {
		if ap, err := netip.ParseAddrPort(l.Addr().String()); err == nil {
			out = append(out, ap)
		}
	}
	return out
}

// Kill simulates a crash: it closes all sockets without notifying peers.
// [Agent.Run] then returns.
func (a *Agent) Kill() {
	a.kill.Do(func() {
		if a.gossip != nil {
			a.gossip.Kill() // first, or Run would make it leave
		}
		close(a.killed)
		_ = a.server.Close()
		a.closeListeners()
	})
}
