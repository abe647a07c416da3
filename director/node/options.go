// Package node is the director daemon. It receives region statuses, probes endpoints, plans, and serves DNS and
// redirects from one routing table. The routing logic is in packages director and controller; this package provides the
// I/O.
//
// Start with node.go (wiring), planloop.go (the main loop), answer.go (DNS lookups) and reload.go (config
// changes).
//
// Other files handle the unusual cases:
//
//   - prober.go: probing the regions' endpoints.
//   - cutoff.go: what a director does while it is cut off from the fleet.
//   - expiry.go: keeping a region whose certificate has expired, for as long as it passes its probes.
//   - nameservers.go: following a director that has moved or is retired.
package node

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/redirect"
	"github.com/rhumb-lb/rhumb/director/shadow"
	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/dnsserver/cookie"
	"github.com/rhumb-lb/rhumb/dnsserver/rrl"
	"github.com/rhumb-lb/rhumb/dnsserver/update"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/internal/net/resolver"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
)

// Options configures a director. Start from [DefaultOptions].
type Options struct {
	// Zone is the authoritative zone, and Rules are those in the director's files; see [zonerules.Merge]. Models without a
	// name get one automatically.
	Zone  dnsserver.Zone
	Rules []zonerules.Rule
	// Book holds the teams and prices in the director's files. The operators' changes win over them.
	Book budget.Book
	// TTL is the maximum TTL of answers.
	TTL time.Duration
	// Hold is the hold-down time: how long a region takes only overflow traffic after it recovers from its first
	// outage. 0 disables hold-down.
	Hold time.Duration
	// Moves is the largest fraction of any name's clients that new rules may send to another region without a warning.
	Moves float64
	// Rollout is how long another director's settings may differ before that is reported.
	Rollout time.Duration
	// Shadow enables shadow mode, which only compares routing with an existing DNS service. The director then
	// listens only for gossip and admin requests, and sends no spillover targets or planner state.
	Shadow shadow.Options
	// DNS are the name server's addresses, each for UDP and TCP.
	DNS []string
	// DNSOverTLS lists DoT listen addresses, and DNSOverHTTPS serves DoH at the redirector's /dns-query. Both use
	// RedirectTLS.
	DNSOverTLS   []string
	DNSOverHTTPS bool
	// Tap is the address of a dnstap collector.
	Tap string
	// Cookies configures DNS cookies, and Rate limits responses to resolvers without a valid one.
	Cookies cookie.Secrets
	Rate    rrl.Options
	// Proxies are trusted to send the PROXY protocol to the DNS server.
	Proxies []netip.Prefix
	// UpdateKeys authorize dynamic updates of ACME challenge records (RFC 2136).
	UpdateKeys []update.Key
	// Redirect are the redirector's addresses; none means no redirector.
	Redirect []string
	// RouteAddrs are the addresses of all directors' redirectors, for the name
	// route.<zone>. Those of dead directors are left out of answers.
	RouteAddrs []netip.Addr
	// RouteHosts names the name servers outside the zone whose addresses are looked up and added to RouteAddrs.
	RouteHosts []string
	// Location, Scheme and Port determine the form of redirect URLs.
	Location redirect.Location
	Scheme   string
	Port     uint16
	// DisableTickets stops the redirector from passing a client's API key on in the redirect URL, as an encrypted
	// ticket.
	DisableTickets bool
	// RedirectTLS serves the redirector over TLS; nil is plain HTTP.
	RedirectTLS *tls.Config
	// StateFile is the path of the persisted state; empty disables persistence.
	StateFile string
	// TotalsDir keeps the fleet's usage totals if there is no StateFile, beside which they are otherwise.
	TotalsDir string
	// Journal is the path of the decision journal, limited to JournalSize bytes; empty disables it.
	Journal     string
	JournalSize int64
	// Admin configures the admin API.
	Admin admin.Options
	// TrustedProxies are the peers whose X-Forwarded-For is accepted.
	TrustedProxies []netip.Prefix
	// PreferHTTP2 gives HTTP/2 to every client that offers it, also under names that fail over.
	PreferHTTP2 bool
	// ProxyProtocol are the peers whose connections to the redirector must begin with a PROXY protocol header.
	ProxyProtocol []netip.Prefix
	// Origins are the web origins whose pages may call the redirector.
	Origins []string
	// Why enables the _why.<zone> TXT record, which explains a client's decision.
	Why bool
	// Geo maps clients to cells; nil uses the embedded database.
	Geo *geo.Map
	// Subdivide returns Geo with cells for some subdivisions, which signed policies name. It is nil for a map that has none.
	Subdivide func(states []core.CellID) (*geo.Map, error)
	// Correct lets measured RTTs override Geo for individual networks.
	Correct bool
	// Gossip connects the director to the fleet. Its Name is the director's.
	Gossip gossip.Options
	// ProbeTLS is used to probe https endpoints; nil trusts the system's roots.
	ProbeTLS *tls.Config
	// Resolvers (IP:port) look up endpoints that have only a host name; none means those in /etc/resolv.conf.
	Resolvers []string
	// Dial opens connections to regions' endpoints; nil uses the system's.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Now is the clock; nil uses the system's.
	Now      func() time.Time
	Logger   *slog.Logger
	Registry *prometheus.Registry
	// OnPlan, if set, is called after each plan, for demos and drills. It must not block.
	OnPlan func(controller.Change)
	// Demo, if set, adds POST /api/v1/demo and the dashboard's buttons that kill, drain and heal a region. They need no
	// operator's signature, so only rhumb demo sets it, and no configuration key can.
	Demo func(context.Context, adminapi.DemoAction) error

	hosts []director.Host // set by withRules
}

// DefaultOptions returns the defaults.
func DefaultOptions() Options {
	return Options{
		Zone: dnsserver.DefaultOptions().Zone, Rate: rrl.DefaultOptions(), TTL: director.DefaultTTL, Hold: director.DefaultHold, Moves: DefaultMoves, Correct: true,
		Location: redirect.ByName, Scheme: "https", Gossip: gossip.DefaultOptions(),
	}
}

// DefaultMoves is the default for [Options.Moves]. A new region or a GeoIP update usually reroutes fewer
// clients than this; a policy written in reverse order or a country in the wrong place reroutes more.
const DefaultMoves = 0.25

// maxTTL is the highest TTL. A higher one would make failover too slow.
const maxTTL = time.Minute

func (o *Options) isShadow() bool { return o.Shadow.Name != "" }

func (o *Options) complete() error {
	var errs []error
	if o.TTL < 0 || o.TTL > maxTTL {
		errs = append(errs, errors.New("the TTL must be between 0s and 60s"))
	}
	if o.Moves < 0 || o.Moves > 1 {
		errs = append(errs, errors.New("director.moves, a fraction of clients, must be between 0 and 1"))
	}
	if o.Rollout < 0 {
		errs = append(errs, errors.New("rollout duration must not be negative"))
	}
	if o.Hold < 0 {
		errs = append(errs, errors.New("hold-down duration must not be negative"))
	}
	switch {
	case o.isShadow():
		o.Moves = 1 // reloads cannot affect clients
		if len(o.DNS)+len(o.DNSOverTLS)+len(o.Redirect) > 0 {
			errs = append(errs, errors.New("shadow mode does not serve clients; remove the DNS and redirect listeners"))
		}
		if len(o.Shadow.Servers) == 0 || o.Shadow.Every <= 0 {
			errs = append(errs, errors.New("shadow mode requires servers to query and a positive comparison interval"))
		}
	case len(o.DNS) == 0:
		errs = append(errs, errors.New("a DNS listen address is required"))
	}
	if len(o.DNSOverTLS) > 0 && o.RedirectTLS == nil {
		errs = append(errs, errors.New("DNS over TLS needs the redirector's certificate"))
	}
	errs = append(errs, o.Admin.Check())
	if o.Geo == nil {
		var err error
		o.Geo, err = geo.Default()
		errs = append(errs, err)
	}
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Logger = diagnostics.Attach(o.Logger, "")
	if o.Registry == nil {
		o.Registry = prometheus.NewRegistry()
	}
	return errors.Join(errs...)
}

func (o *Options) resolver() *resolver.Resolver {
	r := resolver.DefaultOptions()
	r.Servers = o.Resolvers
	return resolver.New(r)
}

func (n *Node) dnsOptions(o *Options) dnsserver.Options {
	to := dnsserver.DefaultOptions()
	to.Zone, to.Listen, to.Answerer, to.NSID = o.Zone, o.DNS, n.answerer, n.opts.Gossip.Name
	to.ListenPacket, to.ListenStream = hostnet.ListenPacket, hostnet.Listen
	to.Zone.Reserved = reservedLabels
	to.Cookies, to.Rate, to.Now = o.Cookies, o.Rate, n.opts.Now
	to.Proxies, to.Tap = o.Proxies, o.Tap
	lowerDNSLimits(&to.Limits, guard.FileLimit())
	to.Updates = dnsserver.Updates{Keys: o.UpdateKeys, Apply: n.applyDNSUpdate}
	to.Logger, to.Registry = n.opts.Logger.With("director", n.opts.Gossip.Name), n.opts.Registry
	return to
}

func (n *Node) redirector(o *Options) (*redirect.Handler, error) {
	to := redirect.DefaultOptions()
	to.Zone, to.Location, to.Scheme, to.Port = o.Zone.Name, o.Location, o.Scheme, o.Port
	to.Snapshot, to.DisableTickets, to.Now = n.gossip.Snapshot, o.DisableTickets, n.opts.Now
	to.Origins = o.Origins
	to.TrustedProxies, to.Token, to.Decider, to.Labels = o.TrustedProxies, o.Admin.Token, n.answerer, n.answerer.label
	to.CNAMEs = n.answerer.cnameOf
	to.Logger, to.Registry = n.opts.Logger.With("director", n.opts.Gossip.Name), n.opts.Registry
	return redirect.New(to)
}
