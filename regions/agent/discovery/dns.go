package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/resolver"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// minRefresh is the minimum lookup interval. Some servers return a TTL of
	// zero, which then costs one query per second and address family.
	minRefresh = time.Second

	// maxRefresh is the maximum lookup interval, whatever the TTL. A lookup
	// before the TTL ends usually gets the cached answer, but not always: caches
	// get flushed and servers rotate. Without the cap, an accidental TTL of a day
	// would hide new pods for that long. 30 s is cheap, and short compared with
	// the minutes that a pod takes to load its model.
	maxRefresh = 30 * time.Second

	// retryDelay is the delay after a failed lookup: short, but not immediate,
	// in case the server is overloaded.
	retryDelay = 2 * time.Second

	// lookupTimeout bounds one lookup. At 5 s per server in resolv.conf, it
	// leaves time for the third server if the first two are down.
	lookupTimeout = 12 * time.Second

	// MaxPods limits the pods per source, so that a wrong name or label cannot flood the pool. It
	// is about ten times the 100 pods of a large region. That many A records take 16 KiB, which
	// fits in one DNS response over TCP.
	MaxPods = 1024

	// targetConcurrency limits concurrent lookups of SRV targets whose addresses
	// were not in the additional section.
	targetConcurrency = 16

	// tritonHTTPPort is Triton's default port for KServe v2 over HTTP.
	tritonHTTPPort = 8000
)

// These arrays give the [DNSOptions.Family] value and the DNS record type of
// each address family.
var (
	networks = [families]string{"ip4", "ip6"}
	types    = [families]resolver.Type{resolver.A, resolver.AAAA}
)

// Resolver looks up DNS records. [resolver.Resolver] implements it.
type Resolver interface {
	// Lookup returns the records of type t for name. An empty answer with a nil
	// error means NXDOMAIN or NODATA. Any failure to get an answer is an error.
	Lookup(ctx context.Context, name string, t resolver.Type) (resolver.Answer, error)
}

// DNSOptions configure a [DNS] source. Start with [DefaultDNSOptions].
type DNSOptions struct {
	// Name resolves to the pods' addresses, like the name of a headless Service.
	// Without a trailing dot the search domains are tried first, which in
	// Kubernetes takes eight queries instead of two.
	Name string
	// SRV looks up SRV records, which give the pods' names and HTTP ports. Only
	// the most preferred priority is used, since spillover takes the place of
	// fallback targets. Weights are ignored, since the pool balances by slots.
	SRV bool
	// HTTPPort is the pods' KServe v2 HTTP port. It is ignored with SRV.
	HTTPPort uint16
	// GRPCPort, OpenAIPort and MetricsPort are the pods' other ports, or 0 if
	// not served.
	GRPCPort, OpenAIPort, MetricsPort uint16
	// Family restricts lookups to "ip4" or "ip6". Empty uses both, and prefers
	// IPv4 for a dual-stack SRV target.
	Family string
	// Models lists the models that each pod may serve.
	Models []core.PodModel
	// Resolver performs the lookups. Nil uses the system's DNS configuration.
	Resolver Resolver
}

// DefaultDNSOptions uses Triton's default HTTP port, and enables SRV if name
// begins with an underscore, like _http._tcp.triton.
func DefaultDNSOptions(name string) DNSOptions {
	return DNSOptions{Name: name, SRV: strings.HasPrefix(name, "_"), HTTPPort: tritonHTTPPort}
}

// DNS is a [Source] that treats each address of a name as a pod. A pod's ID is
// its HTTP address, which is the same across agents and restarts.
//
// A and AAAA records cannot show that two addresses belong to one server, so a
// dual-stack server and its slots count twice. Set Family or use SRV to avoid
// this.
type DNS struct {
	*Journal
	opts DNSOptions
}

// NewDNS validates o and returns a source. Lookups start with [DNS.Run].
func NewDNS(o DNSOptions) (*DNS, error) {
	if o.Name == "" {
		return nil, errors.New("dns discovery: name is required")
	}
	if o.Family != "" && !slices.Contains(networks[:], o.Family) {
		return nil, fmt.Errorf("dns name %s: family %q: use ip4 or ip6, or omit it for both", o.Name, o.Family)
	}
	// Validate the ports and models on a sample pod.
	sample := netip.MustParseAddrPort("192.0.2.1:65535")
	if !o.SRV {
		sample = netip.AddrPortFrom(sample.Addr(), o.HTTPPort)
	}
	if err := Validate([]core.Pod{o.pod(sample)}); err != nil {
		return nil, fmt.Errorf("dns name %s: %w", o.Name, err)
	}
	if o.Resolver == nil {
		o.Resolver = resolver.New(resolver.DefaultOptions())
	}
	return &DNS{NewJournal(o.Name), o}, nil
}

// pod builds the pod for an HTTP address.
func (o *DNSOptions) pod(at netip.AddrPort) core.Pod {
	p := core.Pod{ID: core.PodID(at.String()), HTTP: at, Models: slices.Clone(o.Models)}
	for _, x := range [...]struct {
		port uint16
		into *netip.AddrPort
	}{{o.GRPCPort, &p.GRPC}, {o.OpenAIPort, &p.OpenAI}, {o.MetricsPort, &p.Metrics}} {
		if x.port != 0 {
			*x.into = netip.AddrPortFrom(at.Addr(), x.port)
		}
	}
	return p
}

// Run resolves the name whenever its TTL expires, and emits the pod set after
// the first answer and on every change. It returns nil when ctx is canceled.
func (d *DNS) Run(ctx context.Context, emit func([]core.Pod)) error {
	defer d.End()
	var (
		seen    debouncer
		emitted []netip.AddrPort
		begun   bool
	)
	for {
		answers := d.lookup(ctx)
		if ctx.Err() != nil {
			return nil
		}
		d.recordLookups(answers)
		seen.update(time.Now(), answers)
		all := seen.pods()
		if seen.known() && (!begun || !slices.Equal(all, emitted)) {
			pods := d.pods(all)
			d.logChange(answers, all, len(pods))
			begun, emitted = true, all
			emit(pods)
		}
		if !wakeup.Sleep(ctx, refreshDelay(answers)) {
			return nil
		}
	}
}

// refreshDelay returns the time until the next lookup, based on the shortest
// TTL.
func refreshDelay(answers [families]answer) time.Duration {
	wait := maxRefresh
	for _, a := range answers {
		if a.err != nil {
			return retryDelay
		}
		wait = min(wait, max(a.ttl, minRefresh))
	}
	return wait
}

func (d *DNS) pods(at []netip.AddrPort) []core.Pod {
	out := make([]core.Pod, 0, len(at))
	for _, a := range at {
		// An SRV record may name another protocol's port, which must not be
		// probed as HTTP.
		if p := d.opts.pod(a); Validate([]core.Pod{p}) == nil {
			out = append(out, p)
		}
	}
	return out
}

// lookup queries the address families concurrently but separately, because a
// combined lookup hides the failure of one family. A disabled family gets an
// empty answer.
func (d *DNS) lookup(ctx context.Context) [families]answer {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	out := [families]answer{{ttl: maxRefresh}, {ttl: maxRefresh}}
	if d.opts.SRV {
		out[0] = d.lookupSRV(ctx)
		return out
	}
	var g sync.WaitGroup
	for _, f := range d.usedFamilies() {
		g.Go(func() { out[f] = d.lookupAddrs(ctx, d.opts.Name, types[f], d.opts.HTTPPort) })
	}
	g.Wait()
	return out
}

// usedFamilies returns the indices of the address families to look up, IPv4 first.
func (d *DNS) usedFamilies() []int {
	if f := slices.Index(networks[:], d.opts.Family); f >= 0 {
		return []int{f}
	}
	return []int{0, 1}
}

// lookupAddrs resolves name in one family and adds port to each address.
func (d *DNS) lookupAddrs(ctx context.Context, name string, t resolver.Type, port uint16) answer {
	found, err := d.opts.Resolver.Lookup(ctx, name, t)
	a := answer{ttl: found.TTL, err: err}
	a.set(withPort(found.Addrs, port))
	return a
}

func withPort(addrs []netip.Addr, port uint16) []netip.AddrPort {
	out := make([]netip.AddrPort, 0, len(addrs))
	for _, x := range addrs {
		out = append(out, netip.AddrPortFrom(x, port))
	}
	return out
}

// lookupSRV resolves the name's SRV records and the addresses of their targets.
func (d *DNS) lookupSRV(ctx context.Context) answer {
	found, err := d.opts.Resolver.Lookup(ctx, d.opts.Name, resolver.SRV)
	if err != nil {
		return answer{err: err}
	}
	targets := preferredTargets(found.Targets)
	left := max(0, len(targets)-MaxPods)
	targets = targets[:len(targets)-left]
	of := make([]answer, len(targets))
	var g errgroup.Group
	g.SetLimit(targetConcurrency)
	for i, t := range targets {
		g.Go(func() error {
			of[i] = d.resolveTarget(ctx, t)
			return nil
		})
	}
	_ = g.Wait() // the goroutines always return nil
	a := answer{ttl: found.TTL}
	var at []netip.AddrPort
	for _, x := range of {
		at, a.ttl, a.err = append(at, x.at...), min(a.ttl, x.ttl), errors.Join(a.err, x.err)
	}
	a.set(at)
	a.dropped += left
	return a
}

// preferredTargets returns the targets with the lowest priority value, sorted
// and deduplicated.
func preferredTargets(targets []resolver.Target) []resolver.Target {
	slices.SortFunc(targets, func(a, b resolver.Target) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Port, b.Port))
	})
	if i := slices.IndexFunc(targets, func(t resolver.Target) bool { return t.Priority != targets[0].Priority }); i >= 0 {
		targets = targets[:i]
	}
	return slices.CompactFunc(targets, func(a, b resolver.Target) bool { return a.Name == b.Name && a.Port == b.Port })
}

// resolveTarget returns the addresses of an SRV target, preferring IPv4 if it
// is enabled.
func (d *DNS) resolveTarget(ctx context.Context, t resolver.Target) answer {
	given := answer{ttl: maxRefresh}
	for _, f := range d.usedFamilies() {
		given.set(withPort(slices.DeleteFunc(slices.Clone(t.Addrs), func(x netip.Addr) bool { return family(x) != f }), t.Port))
		if len(given.at) > 0 {
			return given
		}
	}
	out := answer{ttl: maxRefresh}
	for _, f := range d.usedFamilies() {
		a := d.lookupAddrs(ctx, t.Name, types[f], t.Port)
		a.ttl = min(a.ttl, out.ttl)
		if out = a; a.err != nil || len(a.at) > 0 {
			break // an error does not prove that the family has no addresses
		}
	}
	return out
}

func family(a netip.Addr) int {
	if a.Unmap().Is4() {
		return 0
	}
	return 1
}

// recordLookups updates the metrics and the source's availability.
func (d *DNS) recordLookups(answers [families]answer) {
	var failed error
	for f, a := range answers {
		failed = errors.Join(failed, a.err)
		if d.opts.SRV && f == 0 || !d.opts.SRV && slices.Contains(d.usedFamilies(), f) {
			d.metrics.lookedUp(d.opts.Name, a)
		}
	}
	d.Away(failed)
}

// logChange logs a changed pod set and warns of likely misconfiguration.
func (d *DNS) logChange(answers [families]answer, all []netip.AddrPort, pods int) {
	d.Found(pods)
	if pods < len(all) {
		d.log.Warn("ignoring SRV records whose port is configured for gRPC or metrics", "records", len(all)-pods)
	}
	if n := answers[0].dropped + answers[1].dropped; n > 0 {
		d.log.Warn("DNS name has too many addresses; ignoring the excess", "dropped", n, "most", MaxPods)
	}
	if !d.opts.SRV && len(all) > 0 && all[0].Addr().Is4() && all[len(all)-1].Addr().Is6() { // IPv4 sorts first
		d.log.Warn("DNS name has both IPv4 and IPv6 addresses; set family, or dual-stack pods are counted twice")
	}
}

// LetSleep implements [Source]. This source never connects to a pod.
func (*DNS) LetSleep() {}

// LeftOut implements [Source]. Its pods have no host names to resolve.
func (*DNS) LeftOut() map[core.PodID]string { return nil }
