package engine

import (
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admit"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
	"github.com/rhumb-lb/rhumb/simulations"
)

// Question is what a name server is asked.
type Question struct {
	Model regions.ModelName
	// Client is the network that asks, or the one for which a resolver asks if it says so.
	Client regions.Client
}

// Answer is where a client is to go.
type Answer struct {
	// Regions are indices, the first is the answer. Clients that try further addresses
	// try the others.
	Regions []int
	// Halved is set where half of the clients who are told begin at the second: resolvers give
	// addresses in turn or at random (BIND's rrset-order, Unbound's rrset-roundrobin).
	Halved bool
	TTL    time.Duration
	// Scope is for whom it holds of those whose resolver tells their network; the zero
	// value is everybody.
	Scope netip.Prefix
}

// Policy is who directs clients to regions: Rhumb's directors, or a baseline. It sees of
// the world what its counterpart could, by the checks and reports that it plans in Begin.
type Policy interface {
	// Name is what results call it.
	Name() string
	// Begin is called once, before anything happens.
	Begin(w *World)
	// Answer is what its name server number ns answers, if it does. There are as many as
	// the world has directors, at their places.
	Answer(ns int, q Question) (Answer, bool)
}

// answer is a name server's or redirector's, if its process is there, whosever it is. The
// observer is told of it.
func (w *World) answer(ns int, q Question) (a Answer, ok bool) {
	if !w.directors[ns].down {
		a, ok = w.policy.Answer(ns, q)
	}
	if told := w.watch.Answered; told != nil {
		told(ns, q, a, ok)
	}
	return a, ok && len(a.Regions) > 0
}

// Here is what a policy can see of the world, by the means that its counterpart has: what
// it measures takes its time, and what it is told is as old as the telling.

// Router is a policy that stands in the way of requests instead of in DNS: clients come
// to the front end that is nearest to them, one beside each region that never fails, and
// it sends each request on.
type Router interface {
	// Route is the region for a request at a front end, of which those that were tried
	// have just failed it; false if there is none.
	Route(front int, m regions.ModelName, tried []int) (to int, ok bool)
	// Ended says that a request which was routed has ended, or could not be sent.
	Ended(front, to int, m regions.ModelName)
}

// Forwarder is a policy whose regions send requests on to others by rules of its own.
type Forwarder interface {
	// Forward gives out other regions at a region's gateway, and says when its line is to
	// be taken for too long.
	Forward(region int, lines admit.Options) (place.Spiller, admit.Options)
}

// Places are the regions' names and places, in the order of their indices.
func (w *World) Places() []Place {
	out := make([]Place, len(w.regions))
	for i, r := range w.regions {
		out[i] = Place{r.spec.Name, r.place, r.endpoint}
	}
	return out
}

// Place is where a region is.
type Place struct {
	Name     regions.ID
	At       regions.Location
	Endpoint regions.Endpoint
}

// Index is a region's index by its name.
func (w *World) Index(id regions.ID) int { return w.byName[id].index }

// Cells are the clients' cells, and RTT is the round trip between one and a region as
// somebody has measured it who measures often.
func (w *World) Cells() []regions.Cell { return w.people.cells }

// RTT is the round trip between a cell's clients and a region.
func (w *World) RTT(cell, region int) time.Duration { return w.net.Clients[cell][region] }

// Between is the round trip between two regions.
func (w *World) Between(a, b int) time.Duration { return w.net.Peers[a][b] }

// Now is the time since the beginning.
func (w *World) Now() time.Duration { return w.clock.Now() }

// Random is a number in [0, 1).
func (w *World) Random() float64 { return w.rng.Float64() }

// Every does something again and again, first at a moment of its own within every.
func (w *World) Every(every time.Duration, do func()) {
	w.clock.Every(w.clock.Now()+time.Duration(w.rng.Int64N(int64(every))), every, func() bool { do(); return true })
}

// Check asks a region's gateway for its health from beside another region, as a health
// check of HTTP does, and says whether it was well in time: it answers, and has a pod that
// takes requests.
func (w *World) Check(from, region int, timeout time.Duration, said func(well bool)) {
	r := w.regions[region]
	took := 3*w.net.Peer(from, region) + w.net.Resent(region, 3, true)
	well := took <= timeout && !r.down && !r.drained && r.ready()
	if w.net.Weather[region].Hidden || took > timeout {
		took, well = timeout, false
	}
	w.clock.After(took, func() { said(well) })
}

// ready is the gateway's own word on whether it is.
func (r *region) ready() bool {
	return slices.ContainsFunc(r.agents, func(a *agent) bool {
		return !a.ended && slices.ContainsFunc(r.spec.Models, func(m simulations.Model) bool { return a.pool.Takes(m.Name) })
	})
}

// Report is what a region's own tools say of it, such as Kubernetes and its gateway.
type Report struct {
	Ready, Pods     int // pods of the model that are ready, and all
	Slots           int // of the ready ones
	Running, Queued int // requests on pods, and waiting at the gateway
	Drained         bool
}

// Report is what there is to be told of a model in a region now. A region that is lost
// tells nothing.
func (w *World) Report(region int, m regions.ModelName) (Report, bool) {
	r := w.regions[region]
	out := Report{Drained: r.drained}
	if r.down || w.net.Weather[region].Hidden || w.net.Weather[region].Silent {
		return out, false
	}
	for _, p := range r.pods {
		if p.model.Name != m || p.leaves {
			continue
		}
		out.Pods++
		if p.state == up {
			out.Ready++
			out.Slots += p.model.Slots
		}
		out.Running += p.gpu.Running() + p.gpu.Waiting()
	}
	for _, a := range r.all() {
		out.Queued += a.lines.Waiting()[m]
	}
	return out, true
}

// Models are the models of all regions, in order.
func (w *World) Models() []regions.ModelName {
	seen := map[regions.ModelName]bool{}
	for _, r := range w.regions {
		for _, m := range r.spec.Models {
			seen[m.Name] = true
		}
	}
	return sorted(seen)
}
