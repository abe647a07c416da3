// Package baseline is how others direct clients to regions, as policies of the engine: by
// their documentation or papers, each with the best settings that are reasonable for it.
// All of them have Rhumb's own gateways in the regions; what differs is who chooses the
// region.
package baseline

import (
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// policies makes each baseline, in the order in which tables show them.
var policies = []struct {
	name, about string
	make        func() engine.Policy
}{
	{"rhumb-dns", "Rhumb's directors by DNS alone: gateways send nothing on, TTL 5 s", func() engine.Policy { return &engine.Rhumb{Alone: true} }},
	{"round-robin", "DNS, each answer the next region, no health checks, TTL 60 s", func() engine.Policy { return &dns{name: "round-robin", ttl: time.Minute, choose: inTurn()} }},
	{"geo", "DNS by distance alone, as Knot's and CoreDNS's geoip modules, TTL 60 s", func() engine.Policy { return &dns{name: "geo", ttl: time.Minute, choose: byDistance, scoped: true} }},
	{"route53", "DNS by measured latency, health checks each 10 s of which 3 must fail, TTL 60 s", route53},
	{"gdnsd", "DNS by distance, checks each second of which one must fail, TTL 5 s", gdnsd},
	{"k8gb", "DNS by distance among clusters with a ready pod, reconciled each 5 s, TTL 5 s", k8gb},
	{"ns1-shed", "DNS by latency, answers shed between 80 and 100 % of load that is pushed each second, TTL 5 s", ns1},
	{"envoy", "proxies near the clients, priorities by distance, spill at 1.4 times healthy pods, endpoints each second", func() engine.Policy { return &envoy{} }},
	{"gcp-waterfall", "proxies near the clients, nearest region until its capacity is used, checks each second of which 2 must fail", func() engine.Policy { return &waterfall{} }},
	{"skywalker", "DNS by distance to regional balancers, which push on what no pod here can begin at once, states each 100 ms", func() engine.Policy { return &skywalker{} }},
	{"oracle", "a proxy everywhere that knows everything at once: the bound", func() engine.Policy { return &oracle{} }},
}

// Names are the baselines' names.
func Names() []string {
	var out []string
	for _, p := range policies {
		out = append(out, p.name)
	}
	return out
}

// About says in a line what a baseline does and how it is set.
func About(name string) string {
	for _, p := range policies {
		if p.name == name {
			return p.about
		}
	}
	return ""
}

// ByName makes a policy: Rhumb's own directors, or a baseline. Each run needs its own.
func ByName(name string) (engine.Policy, error) {
	if name == "rhumb" {
		return &engine.Rhumb{}, nil
	}
	for _, p := range policies {
		if p.name == name {
			return p.make(), nil
		}
	}
	return nil, fmt.Errorf("no policy is called %q, these are: rhumb %v", name, Names())
}
