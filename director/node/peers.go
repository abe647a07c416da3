package node

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/gossip"
)

const (
	// peerSilence is how long a peer director may go unheard before its redirector counts as dead. A peer sends its
	// planner state every second, so at 10% packet loss this happens by chance about once a day, for a second.
	peerSilence = 5 * time.Second

	// peerDiscovery is how long a director runs before it assumes that name servers it has not heard from are dead.
	// It covers several rounds of joining the seeds.
	peerDiscovery = 15 * time.Second
)

// peerList tracks the other directors by the planner states that they send. Unlike gossip membership, it omits shadow
// directors and those whose planning has stalled. It does no I/O, and the zero value is ready to use.
type peerList struct {
	peers   map[string]peer // by name
	started time.Time       // time of the first update
}

// peer is what is known of another director.
type peer struct {
	heard    time.Time
	reaches  bool       // it reaches at least one region
	gossipIP netip.Addr // invalid if unknown
	left     bool       // it announced its shutdown
}

// hear records the arrival of a peer's planner state.
func (r *peerList) hear(state *director.Shared, now time.Time) {
	if r.peers == nil {
		r.peers = map[string]peer{}
	}
	p := r.peers[state.By]
	p.heard = now
	p.reaches = len(state.Steady) > 0
	r.peers[state.By] = p
}

// update adds what gossip membership knows about the peers, and drops the silent ones that it has forgotten.
func (r *peerList) update(members []gossip.Member, now time.Time) {
	if r.started.IsZero() {
		r.started = now
	}
	maps.DeleteFunc(r.peers, func(name string, p peer) bool {
		return now.Sub(p.heard) > peerSilence && findMember(members, name) == nil
	})
	for name, p := range r.peers {
		if m := findMember(members, name); m != nil {
			p.gossipIP = m.Addr.Addr()
			p.left = m.State == gossip.MemberLeft
			r.peers[name] = p
		}
	}
}

func findMember(members []gossip.Member, name string) *gossip.Member {
	i := slices.IndexFunc(members, func(m gossip.Member) bool { return m.Name == name })
	if i < 0 {
		return nil
	}
	return &members[i]
}

// count returns the number of other directors that resolvers could use. The zone's name servers count too, because
// a director that starts while it is cut off never hears its peers.
func (r *peerList) count(servers []dnsserver.NameServer) int {
	heard := 0
	for _, p := range r.peers {
		if !p.left {
			heard++
		}
	}
	distinct := 0
	for i, server := range servers {
		alias := slices.ContainsFunc(servers[:i], func(earlier dnsserver.NameServer) bool {
			return len(server.Addrs) > 0 && slices.Equal(server.Addrs, earlier.Addrs)
		})
		if !alias {
			distinct++
		}
	}
	return max(heard, distinct-1)
}

// deadAddrs returns the addresses that belong to directors that should get no clients, and to no other director.
// These are the silent directors and, if this director reaches a region (self.reaches), those that reach none.
func (r *peerList) deadAddrs(name string, self peer, servers []dnsserver.NameServer, now time.Time) []netip.Addr {
	live, allPlaced := addrsOfDirector(name, self.gossipIP, servers)
	var dead []netip.Addr
	for name, p := range r.peers {
		addrs, placed := addrsOfDirector(name, p.gossipIP, servers)
		if p.left || now.Sub(p.heard) > peerSilence || self.reaches && !p.reaches {
			dead = append(dead, addrs...)
			continue
		}
		live = append(live, addrs...)
		allPlaced = allPlaced && placed
	}
	// If every live director has its name server, the other name servers are dead, even if they were never heard.
	if allPlaced && now.Sub(r.started) >= peerDiscovery {
		for _, server := range servers {
			dead = append(dead, server.Addrs...)
		}
	}
	return slices.DeleteFunc(dead, func(a netip.Addr) bool { return slices.Contains(live, a) })
}

// addrsOfDirector returns a director's gossip address and the addresses of the name servers that have its name or that
// address. placed reports whether there is such a name server.
func addrsOfDirector(name string, gossipIP netip.Addr, servers []dnsserver.NameServer) (addrs []netip.Addr, placed bool) {
	addrs = []netip.Addr{gossipIP}
	for _, server := range servers {
		if isNamed(server, name) || slices.Contains(server.Addrs, gossipIP) {
			addrs = append(addrs, server.Addrs...)
			placed = true
		}
	}
	return addrs, placed
}

// withoutDead returns the redirectors' addresses without the dead ones. It keeps an address family whole if all its
// addresses are dead, because resolvers would cache an empty answer.
func withoutDead(all, dead []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(all), func(a netip.Addr) bool {
		replaces := func(b netip.Addr) bool { return b.Is4() == a.Is4() && !slices.Contains(dead, b) }
		return slices.Contains(dead, a) && slices.ContainsFunc(all, replaces)
	})
}
