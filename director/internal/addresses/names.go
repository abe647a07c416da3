package addresses

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/net/resolver"
)

const (
	// A name is looked up when its TTL expires, within these bounds. minRefresh also applies after a failed
	// lookup and while an address of the name fails, since the load balancer has probably moved.
	minRefresh = time.Second
	maxRefresh = time.Minute

	// lookupTimeout leaves time for the third server in resolv.conf if the first two take 5 s each to time out.
	lookupTimeout = 12 * time.Second

	// keepUnused is how long the addresses of a name are kept when no status lists the name. It covers a
	// director's start, when the restored addresses precede the statuses.
	keepUnused = time.Minute

	// maxPerFamily bounds the addresses kept for a name, and with them the checks that a name can cause.
	maxPerFamily = wire.MaxAddrs
)

var errNoAddress = errors.New("the name has no usable A or AAAA record")

// Resolver looks up DNS records. [resolver.Resolver] implements it.
type Resolver interface {
	Lookup(ctx context.Context, name string, t resolver.Type) (resolver.Answer, error)
}

// familyAnswer is the result of looking up one address family.
type familyAnswer struct {
	resolver.Answer
	err error
}

// lookUp queries both families. They are separate queries, so that one can fail without the other.
func lookUp(ctx context.Context, r Resolver, host string) (out [2]familyAnswer) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if host[len(host)-1] != '.' {
		host += "." // clients do not share this machine's search domains
	}
	var wg sync.WaitGroup
	for f, t := range [2]resolver.Type{ipv4: resolver.A, ipv6: resolver.AAAA} {
		wg.Go(func() { out[f].Answer, out[f].err = r.Lookup(ctx, host, t) })
	}
	wg.Wait()
	return out
}

// name holds the last good addresses of a host name.
type name struct {
	addrs    []netip.Addr // sorted; replaced, never modified
	err      error        // of the last lookup
	busy     bool         // a lookup is running
	lookedUp time.Time    // end of the last lookup
	ttl      time.Duration
	used     time.Time // when a status last listed the name
}

// due reports whether to start a lookup. failing is set if an address of the name fails its checks.
func (n *name) due(now time.Time, failing bool) bool {
	wait := n.ttl
	if failing || n.err != nil {
		wait = minRefresh
	}
	return !n.busy && now.Sub(n.lookedUp) >= wait
}

// update applies a lookup. A family whose query failed keeps its addresses, and both families do if the name would
// be left with none.
func (n *name) update(answers [2]familyAnswer, now time.Time) {
	n.lookedUp, n.ttl, n.err = now, maxRefresh, nil
	var all []netip.Addr
	for f, a := range answers {
		if a.err != nil {
			n.err, a.Addrs = a.err, n.addrs
		} else if len(a.Addrs) > 0 {
			n.ttl = min(n.ttl, max(a.TTL, minRefresh))
		}
		all = append(all, usable(a.Addrs, f)...)
	}
	if len(all) > 0 {
		n.addrs = all
	} else if n.err == nil {
		n.err = errNoAddress
	}
}

// usable returns the addresses of family f that a client could connect to, sorted and at most maxPerFamily.
func usable(all []netip.Addr, f int) []netip.Addr {
	out := slices.DeleteFunc(slices.Clone(all), func(a netip.Addr) bool {
		return familyOf(a) != f || a.Is4In6() || a.Zone() != "" || !a.IsGlobalUnicast() && !a.IsLoopback()
	})
	slices.SortFunc(out, netip.Addr.Compare)
	out = slices.Compact(out)
	return out[:min(len(out), maxPerFamily)]
}

// limit cuts a name's sorted addresses to the number that gossip allows for an endpoint. It takes from the larger
// family first.
func limit(addrs []netip.Addr) []netip.Addr {
	if len(addrs) <= wire.MaxAddrs {
		return addrs
	}
	v4, v6 := usable(addrs, ipv4), usable(addrs, ipv6)
	keep4 := min(len(v4), max(wire.MaxAddrs/2, wire.MaxAddrs-len(v6)))
	return slices.Concat(v4[:keep4], v6[:min(len(v6), wire.MaxAddrs-keep4)])
}
