package discovery

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// servers finds pods that are one server. Pods at one address are different servers if they have different paths or
// different host names. A pod without a host name may be any of the named ones.
type servers map[netip.AddrPort][]server

type server struct {
	id         core.PodID
	host, path string
}

func (s servers) add(p *core.Pod) {
	s[p.Addr()] = append(s[p.Addr()], server{p.ID, p.Host, p.Path})
}

// find returns the added pod that is the same server as p.
func (s servers) find(p *core.Pod) (_ core.PodID, found bool) {
	for _, other := range s[p.Addr()] {
		mayBeSameHost := other.host == "" || p.Host == "" || strings.EqualFold(other.host, p.Host)
		if mayBeSameHost && other.path == p.Path {
			return other.id, true
		}
	}
	return "", false
}

// isFurtherServer reports whether p is another server in the same Kubernetes pod as first, which has its ID or is nil.
func isFurtherServer(p, first *core.Pod) bool {
	if first == nil || !strings.Contains(string(p.ID), "/") || p.Addr().Addr() != first.Addr().Addr() {
		return false
	}
	taken := []netip.AddrPort{first.HTTP, first.GRPC, first.OpenAI, first.Metrics}
	sharesOpenAI := p.OpenAI.IsValid() && slices.Contains(taken, p.OpenAI)
	return !sharesOpenAI && !slices.Contains(taken, p.Addr())
}

func idWithPort(p *core.Pod) core.PodID {
	return core.PodID(fmt.Sprintf("%s:%d", p.ID, p.Addr().Port()))
}
