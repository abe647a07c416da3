package kube

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

// podEndpoint is a pod as described by one endpoint of one slice.
type podEndpoint struct {
	pod core.Pod
	v6  bool
}

// read converts sorted EndpointSlices to pods. The result left describes why any endpoints were
// left out, with each reason listed once. It is empty if none were.
//
// Endpoints are merged by UID, because a pod appears once per address family,
// and twice while the controller moves it between slices. A terminating pod can
// also briefly share its address with a new pod; the new one wins.
func (o *Options) read(all []*discoveryv1.EndpointSlice) (pods []core.Pod, left string) {
	seen := map[string]podEndpoint{}
	var reasons []string
	ignore := func(format string, args ...any) {
		if why := fmt.Sprintf(format, args...); !slices.Contains(reasons, why) {
			reasons = append(reasons, why)
		}
	}
	for _, slice := range all {
		if !o.wants(slice.AddressType) {
			continue
		}
		if !o.Ports.find(slice.Ports).servesHTTP() {
			if len(slice.Endpoints) > 0 {
				ignore("the service has no port named %s for HTTP, only %s; choose one with port_names or http_port", o.Ports.HTTP.Name, names(slice.Ports))
			}
			continue
		}
		for i := range slice.Endpoints {
			key, s, err := o.endpoint(slice, &slice.Endpoints[i])
			if err != nil {
				ignore("%v", err)
				continue
			}
			if old, twice := seen[key]; twice {
				s = merge(old, s)
			}
			seen[key] = s
		}
	}
	pods = unique(seen)
	if n := len(pods) - discovery.MaxPods; n > 0 {
		ignore("%d pods over the limit of %d per source", n, discovery.MaxPods)
		pods = pods[:discovery.MaxPods]
	}
	return pods, strings.Join(reasons, "; ")
}

// wants reports whether slices of an address type are used. FQDN slices are
// not, because the addresses behind a name can change unnoticed.
func (o *Options) wants(t discoveryv1.AddressType) bool {
	switch t {
	case discoveryv1.AddressTypeIPv4:
		return o.Family != "ip6"
	case discoveryv1.AddressTypeIPv6:
		return o.Family != "ip4"
	default:
		return false
	}
}

// value returns *p, or the default given in otherwise if p is nil.
func value[T any](p *T, otherwise T) T {
	if p == nil {
		return otherwise
	}
	return *p
}

// endpoint converts one endpoint. key identifies the same pod across slices.
func (o *Options) endpoint(slice *discoveryv1.EndpointSlice, e *discoveryv1.Endpoint) (key string, s podEndpoint, err error) {
	if len(e.Addresses) == 0 {
		return "", s, fmt.Errorf("an endpoint of %s has no address", slice.Name)
	}
	// Kubernetes defines a meaning only for an endpoint's first address.
	addr, err := netip.ParseAddr(e.Addresses[0])
	if err != nil || addr.Is4() != (slice.AddressType == discoveryv1.AddressTypeIPv4) {
		return "", s, fmt.Errorf("address %q in %s is not valid for the slice's address type", e.Addresses[0], slice.Name)
	}
	ports := o.Ports.find(slice.Ports)
	at := func(p Port) netip.AddrPort {
		if p.Number != 0 {
			return netip.AddrPortFrom(addr, p.Number)
		}
		return netip.AddrPort{}
	}
	p := core.Pod{HTTP: at(ports.HTTP), GRPC: at(ports.GRPC), OpenAI: at(ports.OpenAI), Metrics: at(ports.Metrics), Models: o.Models}
	p.ID = core.PodID(p.Addr().String())
	key = string(p.ID)
	if t := e.TargetRef; t != nil && t.Kind == "Pod" && t.Name != "" {
		p.ID = core.PodID(cmp.Or(t.Namespace, slice.Namespace) + "/" + t.Name)
		key = cmp.Or(string(t.UID), string(p.ID))
	}
	if err := discovery.Validate([]core.Pod{p}); err != nil {
		return "", s, err
	}
	c := e.Conditions
	p.Terminating = value(c.Terminating, false)
	p.Unready = !value(c.Serving, value(c.Ready, true)) // with publishNotReadyAddresses, Ready is always true
	return key, podEndpoint{pod: p, v6: addr.Is6()}, nil
}

// merge combines two endpoints of one pod, whose slices may be updated at different times. The pod
// is terminating if either endpoint is, since termination is irreversible. It is ready if either
// endpoint is ready.
func merge(a, b podEndpoint) podEndpoint {
	out := a
	if a.v6 && !b.v6 {
		out = b
	}
	out.pod.Unready = a.pod.Unready && b.pod.Unready
	out.pod.Terminating = a.pod.Terminating || b.pod.Terminating
	return out
}

// unique returns one pod per ID and address, sorted by ID. It prefers pods that
// are not terminating, then those that are ready.
func unique(seen map[string]podEndpoint) []core.Pod {
	rank := func(s podEndpoint) int {
		n := 0
		if s.pod.Terminating {
			n += 2
		}
		if s.pod.Unready {
			n++
		}
		return n
	}
	keys := slices.SortedFunc(maps.Keys(seen), func(a, b string) int {
		x, y := seen[a], seen[b]
		return cmp.Or(rank(x)-rank(y), cmp.Compare(x.pod.ID, y.pod.ID), cmp.Compare(a, b))
	})
	ids, at := map[core.PodID]bool{}, map[netip.AddrPort]bool{}
	out := make([]core.Pod, 0, len(keys))
	for _, key := range keys {
		if p := seen[key].pod; !ids[p.ID] && !at[p.Addr()] {
			ids[p.ID], at[p.Addr()] = true, true
			out = append(out, p)
		}
	}
	slices.SortFunc(out, func(a, b core.Pod) int { return cmp.Compare(a.ID, b.ID) })
	return out
}
