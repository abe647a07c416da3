package engine

import (
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

// Question is a DNS query for a model's name, or for the zone's own ([core.Apex]).
type Question struct {
	Model core.ModelName
	// Host is the name's label if the name is bound to a geography. Only Rhumb applies it.
	Host string
	// Client is the ECS subnet if the resolver sent one, and otherwise the sender's network.
	Client core.Client
}

// Answer tells a client which regions to use.
type Answer struct {
	// Regions holds region indexes, best first. All but the first are fallbacks.
	Regions []int
	// Halved means that half of the clients start with the second region, because resolvers
	// rotate or shuffle addresses (BIND's rrset-order, Unbound's rrset-roundrobin).
	Halved bool
	TTL    time.Duration
	// Scope is the ECS scope of the answer. The zero value covers all clients.
	Scope netip.Prefix
}

// Policy routes clients to regions. It is either Rhumb or a baseline. A policy should use only
// the information that the real system would have, with the same delays, by scheduling checks
// and reports in Begin.
type Policy interface {
	// Name identifies the policy in results.
	Name() string
	// Begin is called once, before the first request or fault.
	Begin(w *World)
	// Answer returns the answer of name server ns, or false if it has none. There is one name
	// server at each director's location.
	Answer(ns int, q Question) (Answer, bool)
}

// answer queries the policy if name server ns is up, and notifies the observer.
func (w *World) answer(ns int, q Question) (a Answer, ok bool) {
	if !w.directors[ns].down {
		a, ok = w.policy.Answer(ns, q)
	}
	if notify := w.observer.Answered; notify != nil {
		notify(ns, q, a, ok)
	}
	return a, ok && len(a.Regions) > 0
}

// Router is a policy that proxies requests instead of answering DNS queries. Each region has an
// edge proxy that never fails, and clients connect to the nearest one.
type Router interface {
	// Route picks a region for a request at edge proxy front, excluding the regions already
	// tried. It returns false if there is none.
	Route(front int, m core.ModelName, tried []int) (to int, ok bool)
	// Ended reports that a routed request has finished or could not be sent.
	Ended(front, to int, m core.ModelName)
}

// Places returns the name, location and endpoint of each region, by index.
func (w *World) Places() []Place {
	out := make([]Place, len(w.regions))
	for i, r := range w.regions {
		out[i] = Place{r.spec.Name, r.location, r.endpoint}
	}
	return out
}

// Place describes a region's location and endpoint.
type Place struct {
	Name     core.RegionID
	At       core.Location
	Endpoint core.Endpoint
}

// Cells returns the cells (geographic areas) in which the drill has clients.
func (w *World) Cells() []core.Cell { return w.population.cells }

// RTT returns the actual round-trip time between a cell and a region, without jitter or faults.
func (w *World) RTT(cell, region int) time.Duration { return w.net.Clients[cell][region] }

// Between returns the round-trip time between two regions, without jitter or faults.
func (w *World) Between(a, b int) time.Duration { return w.net.Peers[a][b] }

// Now returns the elapsed virtual time.
func (w *World) Now() time.Duration { return w.clock.Now() }

// Random returns a seeded random number in [0, 1).
func (w *World) Random() float64 { return w.rng.Float64() }

// Every calls do periodically, starting at a random offset within the first interval.
func (w *World) Every(every time.Duration, do func()) {
	w.repeat(every, func() bool { return true }, do)
}

// repeat is like Every, but stops for good once alive returns false.
func (w *World) repeat(every time.Duration, alive func() bool, do func()) {
	w.clock.Every(w.clock.Now()+time.Duration(w.rng.Int64N(int64(every))), every, func() bool {
		if !alive() {
			return false
		}
		do()
		return true
	})
}

// Check simulates an HTTP health check from one region to another and passes the result to
// done. A region is healthy if it responds in time, is not drained and has a ready pod.
func (w *World) Check(from, region int, timeout time.Duration, done func(healthy bool)) {
	r := w.regions[region]
	// TCP, TLS and the request take a round trip each.
	took := 3*w.net.Peer(from, region) + w.net.Resent(region, 3, true)
	healthy := took <= timeout && !r.down && !r.drained && r.ready()
	if w.net.Weather[region].Hidden || took > timeout {
		took, healthy = timeout, false
	}
	w.clock.After(took, func() { done(healthy) })
}

// ready reports whether any running agent has a pod that accepts requests.
func (r *region) ready() bool {
	return slices.ContainsFunc(r.agents, func(a *agent) bool {
		return !a.ended && slices.ContainsFunc(r.spec.Models, func(m simulations.Model) bool { return a.pool.HasPodInRotation(m.Name) })
	})
}

// Report is a model's state in a region, as Kubernetes and the gateway would report it.
type Report struct {
	Ready, Pods     int // ready and total pods
	Slots           int // slots of ready pods
	Running, Queued int // requests on pods, and waiting at the gateway
	Drained         bool
}

// Report returns the current state of a model in a region. It returns false if the region is
// down, black-holed or cut off from gossip.
func (w *World) Report(region int, m core.ModelName) (Report, bool) {
	r := w.regions[region]
	out := Report{Drained: r.drained}
	if r.down || w.net.Weather[region].Hidden || w.net.Weather[region].Silent {
		return out, false
	}
	for _, p := range r.pods {
		if p.model.Name != m || p.deleted {
			continue
		}
		out.Pods++
		if p.state == up {
			out.Ready++
			out.Slots += p.model.Slots
		}
		out.Running += p.gpu.Running() + p.gpu.Waiting()
	}
	for _, a := range r.allAgents() {
		out.Queued += a.queues.Waiting()[m]
	}
	return out, true
}

// Models returns the sorted names of all models.
func (w *World) Models() []core.ModelName {
	seen := map[core.ModelName]bool{}
	for _, r := range w.regions {
		for _, m := range r.spec.Models {
			seen[m.Name] = true
		}
	}
	return sorted(seen)
}
