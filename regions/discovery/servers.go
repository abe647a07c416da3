package discovery

import (
	"net/netip"
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
)

// servers finds pods that are one server. Pods at one address are different servers if they have different paths or
// different host names. A pod without a host name may be any of the named ones.
type servers map[netip.AddrPort][]server

type server struct {
	id         regions.PodID
	host, path string
}

func (s servers) add(p *regions.Pod) {
	s[p.Addr()] = append(s[p.Addr()], server{p.ID, p.Host, p.Path})
}

// find returns the added pod that is the same server as p.
func (s servers) find(p *regions.Pod) (_ regions.PodID, found bool) {
	for _, other := range s[p.Addr()] {
		mayBeSameHost := other.host == "" || p.Host == "" || strings.EqualFold(other.host, p.Host)
		if mayBeSameHost && other.path == p.Path {
			return other.id, true
		}
	}
	return "", false
}
