package node

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/net/resolver"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// This file looks up the name servers that have only a host name, so that route.<zone> can list their redirectors.

const (
	// minHostRefresh and maxHostRefresh bound the time between lookups, which otherwise follows the TTL.
	minHostRefresh = time.Second
	maxHostRefresh = 30 * time.Second
	// hostTimeout bounds the lookups of one name, and is the wait after a failure.
	hostTimeout = 5 * time.Second
	// maxHostAddrs is the number of addresses that are kept for one name.
	maxHostAddrs = 8
)

// hostAddrs holds the last good addresses of each of [Options.RouteHosts].
type hostAddrs map[string][]netip.Addr

// withHosts returns a copy of o in which the name servers in RouteHosts have their addresses. It is for planning only,
// because the zone cannot serve the addresses of outside names.
func (o *Options) withHosts(known hostAddrs) *Options {
	out := *o
	out.Zone.NS, out.RouteAddrs = slices.Clone(o.Zone.NS), slices.Clone(o.RouteAddrs)
	for i, server := range o.Zone.NS {
		if !slices.Contains(o.RouteHosts, server.Name) {
			continue
		}
		out.Zone.NS[i].Addrs = known[server.Name]
		for _, a := range known[server.Name] {
			if !slices.Contains(out.RouteAddrs, a) {
				out.RouteAddrs = append(out.RouteAddrs, a)
			}
		}
	}
	return &out
}

// followHosts keeps the addresses of the name servers' host names current until ctx is canceled.
func (n *Node) followHosts(ctx context.Context) error {
	type lookup struct {
		busy, failed bool
		due          time.Time
	}
	var running sync.WaitGroup
	defer running.Wait()
	r, lookups := n.opts.resolver(), map[string]*lookup{} // guarded by zoneMu
	refresh := func(host string, l *lookup) {
		addrs, ttl, err := lookUpHost(ctx, r, host)
		n.zoneMu.Lock()
		defer n.zoneMu.Unlock()
		if err != nil && !l.failed && ctx.Err() == nil {
			n.log.Warn("failed to look up a name server; keeping its last addresses", "host", host, "error", err)
		}
		l.busy, l.failed, l.due = false, err != nil, n.opts.Now().Add(ttl)
		if err != nil || slices.Equal(addrs, n.hosts[host]) {
			return
		}
		n.hosts[host] = addrs
		n.log.Info("a name server's addresses have changed", "host", host, "addresses", addrs)
		if err := n.serveZone(&n.current); err != nil {
			n.log.Error("failed to follow a name server's addresses", "host", host, "error", err)
		}
	}
	for {
		n.zoneMu.Lock()
		maps.DeleteFunc(n.hosts, func(host string, _ []netip.Addr) bool { return !slices.Contains(n.current.RouteHosts, host) })
		maps.DeleteFunc(lookups, func(host string, _ *lookup) bool { return !slices.Contains(n.current.RouteHosts, host) })
		for _, host := range n.current.RouteHosts {
			if l := lookups[host]; l == nil || !l.busy && !n.opts.Now().Before(l.due) {
				next := &lookup{busy: true, failed: l != nil && l.failed}
				lookups[host] = next
				running.Go(func() { refresh(host, next) }) // a slow name must not hold up the others
			}
		}
		n.zoneMu.Unlock()
		if !wakeup.Rest(ctx, nameServerPoll) {
			return nil
		}
	}
}

// lookUpHost returns a host's addresses, sorted, and the time until the next lookup. A name without any is an error.
func lookUpHost(ctx context.Context, r *resolver.Resolver, host string) (addrs []netip.Addr, ttl time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, hostTimeout)
	defer cancel()
	ttl = maxHostRefresh
	for _, family := range []resolver.Type{resolver.A, resolver.AAAA} {
		answer, err := r.Lookup(ctx, host, family)
		if err != nil {
			return nil, hostTimeout, err
		}
		if len(answer.Addrs) > 0 {
			addrs, ttl = append(addrs, answer.Addrs...), min(ttl, max(answer.TTL, minHostRefresh))
		}
	}
	addrs = slices.DeleteFunc(addrs, func(a netip.Addr) bool { return a.IsUnspecified() || a.IsMulticast() })
	if len(addrs) == 0 {
		return nil, hostTimeout, errors.New("the name has no address")
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	addrs = slices.Compact(addrs)
	return addrs[:min(len(addrs), maxHostAddrs)], ttl, nil
}
