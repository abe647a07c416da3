// Package baseline models other traffic directors as engine policies, following their
// documentation or papers with the best reasonable settings. Each chooses its own regions and pods;
// see [engine.Balancer] for what they still share with Rhumb.
//
// A [Direct] proxy shares nothing with Rhumb. The scorecard compares one region's gateways with those.
package baseline

import (
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// policies lists the baselines in report order.
var policies = []struct {
	name, about string
	make        func() engine.Policy
}{
	{"rhumb-dns", "Rhumb's directors with DNS only: no spillover, TTL 5 s", func() engine.Policy { return &engine.Rhumb{Alone: true} }},
	{"rhumb-connect", "Rhumb with rhumb connect beside every client", func() engine.Policy { return &engine.Rhumb{Connect: true} }},
	{"round-robin", "round-robin DNS, no health checks, TTL 60 s", func() engine.Policy { return &dns{name: "round-robin", ttl: time.Minute, choose: roundRobin} }},
	{"geo", "DNS by distance only, like the geoip modules of Knot and CoreDNS, TTL 60 s", func() engine.Policy { return &dns{name: "geo", ttl: time.Minute, choose: byDistance, scoped: true} }},
	{"route53", "DNS by measured latency, health checks every 10 s, down after 3 failures, TTL 60 s", route53},
	{"gdnsd", "DNS by distance, health checks every second, down after 1 failure, TTL 5 s", gdnsd},
	{"k8gb", "DNS by distance among clusters with a ready pod, reconciled every 5 s, TTL 5 s", k8gb},
	{"ns1-shed", "DNS by latency, sheds answers between 80 and 100 % load, load reported every second, TTL 5 s", ns1},
	{"envoy", "edge proxies, priority levels by distance, overprovisioning factor 1.4, endpoint updates every second", func() engine.Policy { return &envoy{} }},
	{"gcp-waterfall", "edge proxies, nearest region until it is full, health checks every second, down after 2 failures", func() engine.Policy { return &waterfall{} }},
	{"skywalker", "DNS by distance to regional balancers that route by prefix and forward when requests wait in every pod, polls every 100 ms", func() engine.Policy { return &skywalker{} }},
	{"oracle", "a greedy edge proxy that sees every region's request count without delay; not a bound", func() engine.Policy { return &oracle{} }},
}

// Names returns the names of all baselines.
func Names() []string {
	var out []string
	for _, p := range policies {
		out = append(out, p.name)
	}
	return out
}

// About returns a one-line description of a baseline and its settings.
func About(name string) string {
	for _, p := range policies {
		if p.name == name {
			return p.about
		}
	}
	return ""
}

// ByName returns a new instance of "rhumb" or of a baseline. An instance serves one run.
func ByName(name string) (engine.Policy, error) {
	if name == "rhumb" {
		return &engine.Rhumb{}, nil
	}
	for _, p := range policies {
		if p.name == name {
			return p.make(), nil
		}
	}
	return nil, fmt.Errorf("unknown policy %q; use rhumb or one of %v", name, Names())
}
