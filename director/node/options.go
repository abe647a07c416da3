// Package node is the director's daemon: it hears the regions' statuses, probes
// their endpoints, plans, and answers clients by DNS and by redirect from one
// table. All that decides is in packages director and mind; here is the I/O around it.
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
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/mind"
	"github.com/rhumb-lb/rhumb/director/redirect"
	"github.com/rhumb-lb/rhumb/director/today"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/dnsserver/cookie"
	"github.com/rhumb-lb/rhumb/dnsserver/rrl"
	"github.com/rhumb-lb/rhumb/dnsserver/update"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/regions/admin"
)

// Options are what a director is made from. Start with [DefaultOptions].
type Options struct {
	// Zone is what it is authoritative for, and Hosts the zone's configured names
	// of services. Models get names of their own.
	Zone  dnsserver.Zone
	Hosts []Host
	// TTL is how long answers may be kept.
	TTL time.Duration
	// Hold is for how long a region is held after it was lost once; 0 never holds one.
	Hold time.Duration
	// Moves is which part of all people a reload may answer otherwise, by any name of the zone; 1
	// takes over whatever it says.
	Moves float64
	// Rollout is for how long one director answers by changed settings before the others do, and
	// looks whether it has to go back; 0 has all change at once.
	Rollout time.Duration
	// Shadow has the director answer nobody, and compare itself with who answers today. It then has
	// no addresses but those of gossip and the admin API, sends regions nothing, and the other
	// directors do not count it.
	Shadow today.Options
	// DNS are the name server's addresses, each for UDP and TCP.
	DNS []string
	// DNSOverTLS are addresses for DNS over TLS, and DNSOverHTTPS has the redirector answer it at
	// /dns-query; both with RedirectTLS.
	DNSOverTLS   []string
	DNSOverHTTPS bool
	// Tap is told what is asked and answered (dnstap).
	Tap string
	// Cookies and Rate say which resolvers the name server knows again, and how much the
	// others get.
	Cookies cookie.Secrets
	Rate    rrl.Options
	// Proxies are in front of the name server, and say for whom they ask (PROXY protocol).
	Proxies []netip.Prefix
	// UpdateKeys are those of clients that set records for certificates (RFC 2136).
	UpdateKeys []update.Key
	// Redirect are the redirector's addresses; none means no redirector.
	Redirect []string
	// RouteAddrs are the addresses of all directors' redirectors, for the name
	// route.<zone>.
	RouteAddrs []netip.Addr
	// Location, Scheme and Port say how the redirector names a region.
	Location redirect.Location
	Scheme   string
	Port     uint16
	// DisableTickets stops the redirector from carrying API keys in tickets.
	DisableTickets bool
	// RedirectTLS serves the redirector over TLS; nil is plain HTTP.
	RedirectTLS *tls.Config
	// StateFile keeps the last good state over a restart; empty keeps none.
	StateFile string
	// Journal keeps what plans were made from and which decisions were told, in JournalSize
	// bytes at most; empty keeps nothing.
	Journal     string
	JournalSize int64
	// Admin is the admin API.
	Admin admin.Options
	// TrustedProxies may say in X-Forwarded-For who the client is.
	TrustedProxies []netip.Prefix
	// Why serves _why.<zone>, which tells askers what was decided for them.
	Why bool
	// Geo finds a client's cell; nil is the embedded database.
	Geo *geo.Map
	// Correct has networks that regions measure to be elsewhere than Geo has them be answered as there.
	Correct bool
	// Gossip connects the director to the fleet. Its Name is the director's.
	Gossip gossip.Options
	// ProbeTLS is used to probe https endpoints; nil trusts the system's roots.
	ProbeTLS *tls.Config
	// Dial opens connections to regions' endpoints; nil uses the system's.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Now is the clock; nil uses the system's.
	Now      func() time.Time
	Logger   *slog.Logger
	Registry *prometheus.Registry
	// OnPlan is called with each new plan's differences, if set: for those who
	// watch a demo or a drill. It must be quick.
	OnPlan func(mind.Change)
}

// DefaultOptions are the defaults of all that has one. A TTL of 20 s is a
// failover of at most that plus 3 s for a client that keeps its answer, at a
// load of 3 queries a minute and resolver.
func DefaultOptions() Options {
	return Options{
		Zone: dnsserver.DefaultOptions().Zone, Rate: rrl.DefaultOptions(), TTL: 20 * time.Second, Hold: director.DefaultHold, Moves: DefaultMoves, Correct: true,
		Location: redirect.ByName, Scheme: "https", Gossip: gossip.DefaultOptions(),
	}
}

// DefaultMoves is more than a new region or a better map of addresses moves, as a rule, and less
// than a policy that is turned round, or a country in the wrong place.
const DefaultMoves = 0.25

// The bounds of a TTL: below 5 s resolvers ignore it, above a minute failover is
// no longer what is promised.
const (
	minTTL = 5 * time.Second
	maxTTL = time.Minute
)

// shadows reports whether the director answers nobody.
func (o *Options) shadows() bool { return o.Shadow.Name != "" }

func (o *Options) complete() error {
	var errs []error
	if o.TTL < minTTL || o.TTL > maxTTL {
		errs = append(errs, errors.New("the TTL must be between 5s and 60s"))
	}
	if o.Moves < 0 || o.Moves > 1 {
		errs = append(errs, errors.New("the fraction of clients that a reload may reroute (moves) must be between 0 and 1"))
	}
	if o.Rollout < 0 {
		errs = append(errs, errors.New("rollout duration must not be negative"))
	}
	if o.Hold < 0 {
		errs = append(errs, errors.New("hold-down duration must not be negative"))
	}
	switch {
	case o.shadows():
		o.Moves, o.Rollout = 1, 0 // nobody is answered otherwise by what it takes over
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
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Registry == nil {
		o.Registry = prometheus.NewRegistry()
	}
	return errors.Join(errs...)
}

// names are the name server's options.
func (n *Node) names(o *Options) dnsserver.Options {
	to := dnsserver.DefaultOptions()
	to.Zone, to.Listen, to.Answerer, to.NSID = o.Zone, o.DNS, n.answerer, n.opts.Gossip.Name
	to.Zone.Reserved = []string{regionLabel, routeLabel, whyLabel} // not for static records
	to.Cookies, to.Rate, to.Now = o.Cookies, o.Rate, n.opts.Now
	to.Proxies, to.Tap = o.Proxies, o.Tap
	to.Updates = dnsserver.Updates{Keys: o.UpdateKeys, Apply: n.certify}
	to.Logger, to.Registry = n.opts.Logger.With("director", n.opts.Gossip.Name), n.opts.Registry
	return to
}

// redirector makes the handler of redirects.
func (n *Node) redirector(o *Options) (*redirect.Handler, error) {
	to := redirect.DefaultOptions()
	to.Zone, to.Location, to.Scheme, to.Port = o.Zone.Name, o.Location, o.Scheme, o.Port
	to.Snapshot, to.DisableTickets, to.Now = n.gossip.Snapshot, o.DisableTickets, n.opts.Now
	to.TrustedProxies, to.Token, to.Decider, to.Labels = o.TrustedProxies, o.Admin.Token, n.answerer, n.answerer.label
	to.Logger, to.Registry = n.opts.Logger.With("director", n.opts.Gossip.Name), n.opts.Registry
	return redirect.New(to)
}
