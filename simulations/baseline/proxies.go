package baseline

import (
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admit"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// nearFirst are the regions in the order of distance from each, itself first.
func nearFirst(w *engine.World) [][]int {
	n := len(w.Places())
	out := make([][]int, n)
	for i := range out {
		for j := range n {
			out[i] = append(out[i], j)
		}
		cost := func(j int) time.Duration {
			if j == i {
				return -1
			}
			return w.Between(i, j)
		}
		slices.SortStableFunc(out[i], func(a, b int) int { return int(min(1, max(-1, cost(a)-cost(b)))) })
	}
	return out
}

// envoy is priority load balancing (envoyproxy.io, "priority levels"): a priority whose
// share of healthy pods times 1.4 is below one spills the rest to the next; where all
// together are below one they are scaled up. It knows nothing of load.
type envoy struct {
	nobody
	w      *engine.World
	order  [][]int
	health map[regions.ModelName][]float64
}

// overprovisioning is Envoy's factor by default.
const overprovisioning = 1.4

// Name implements engine.Policy.
func (*envoy) Name() string { return "envoy" }

// Begin implements engine.Policy.
func (e *envoy) Begin(w *engine.World) {
	e.w, e.order, e.health = w, nearFirst(w), map[regions.ModelName][]float64{}
	w.Every(time.Second, e.learn)
}

func (e *envoy) learn() {
	for _, m := range e.w.Models() {
		health := make([]float64, len(e.order))
		for r := range health {
			if report, ok := e.w.Report(r, m); ok && report.Pods > 0 && !report.Drained {
				health[r] = min(1, overprovisioning*float64(report.Ready)/float64(report.Pods))
			}
		}
		e.health[m] = health
	}
}

// Route implements engine.Router.
func (e *envoy) Route(front int, m regions.ModelName, tried []int) (int, bool) {
	health := e.health[m]
	order := slices.DeleteFunc(slices.Clone(e.order[front]), func(r int) bool { return slices.Contains(tried, r) })
	if len(order) == 0 {
		return 0, false
	}
	total := 0.0
	for _, r := range order {
		if health != nil {
			total += health[r]
		}
	}
	if total == 0 {
		return order[0], true // panic: as if all were healthy
	}
	x, left := e.w.Random()*min(1, total), 1.0
	for _, r := range order {
		part := min(left, health[r])
		if x -= part; x < 0 {
			return r, true
		}
		left -= part
	}
	return order[0], true
}

// Ended implements engine.Router.
func (*envoy) Ended(int, int, regions.ModelName) {}

// waterfall is Google's WATERFALL_BY_REGION with IN_FLIGHT capacity
// (cloud.google.com/load-balancing/docs/service-lb-policy): each front end fills the
// nearest region to its capacity and then the next, by what it was told of all front
// ends' requests a second ago and has itself sent since; capacity is of all pods, healthy
// or not, and a region with less than a quarter of its pods healthy is drained.
type waterfall struct {
	nobody
	w        *engine.World
	order    [][]int
	well     []bool
	load     map[regions.ModelName][]float64 // as it was told
	capacity map[regions.ModelName][]float64
	sent     map[[2]int]float64 // since, by front end and region
}

// Name implements engine.Policy.
func (*waterfall) Name() string { return "gcp-waterfall" }

// Begin implements engine.Policy.
func (g *waterfall) Begin(w *engine.World) {
	g.w, g.order = w, nearFirst(w)
	g.load, g.capacity, g.sent = map[regions.ModelName][]float64{}, map[regions.ModelName][]float64{}, map[[2]int]float64{}
	d := &dns{}
	d.Begin(w)
	checks(time.Second, time.Second, 2, 2)(d)
	g.well = d.well
	w.Every(time.Second, g.learn)
}

func (g *waterfall) learn() {
	clear(g.sent)
	for _, m := range g.w.Models() {
		load, capacity := make([]float64, len(g.order)), make([]float64, len(g.order))
		for r := range load {
			report, ok := g.w.Report(r, m)
			if !ok || report.Drained || report.Pods > 0 && float64(report.Ready) < 0.25*float64(report.Pods) {
				continue
			}
			load[r] = float64(report.Running + report.Queued)
			if report.Ready > 0 {
				capacity[r] = float64(report.Slots) / float64(report.Ready) * float64(report.Pods)
			}
		}
		g.load[m], g.capacity[m] = load, capacity
	}
}

// Route implements engine.Router.
func (g *waterfall) Route(front int, m regions.ModelName, tried []int) (int, bool) {
	best, least := -1, 0.0
	for _, r := range g.order[front] {
		if slices.Contains(tried, r) || !g.well[r] || g.capacity[m] == nil || g.capacity[m][r] == 0 {
			continue
		}
		fill := (g.load[m][r] + g.sent[[2]int{front, r}]) / g.capacity[m][r]
		if fill < 1 {
			g.sent[[2]int{front, r}]++
			return r, true
		}
		if best < 0 || fill < least { // all are full: where it is least
			best, least = r, fill
		}
	}
	if best < 0 {
		for _, r := range g.order[front] {
			if !slices.Contains(tried, r) {
				return r, true
			}
		}
		return 0, false
	}
	g.sent[[2]int{front, best}]++
	return best, true
}

// Ended implements engine.Router.
func (*waterfall) Ended(int, int, regions.ModelName) {}

// oracle knows every region's state at the moment and sends each request where its first
// byte is earliest, by distance, what waits and how fast that goes: no policy with delays
// can do better but by knowing the future.
type oracle struct {
	nobody
	w      *engine.World
	places []engine.Place
}

// Name implements engine.Policy.
func (*oracle) Name() string { return "oracle" }

// Begin implements engine.Policy.
func (o *oracle) Begin(w *engine.World) { o.w, o.places = w, w.Places() }

// service is a guess at how long a request holds its slot, which only weighs a wait
// against a distance.
const service = 4 * time.Second

// Route implements engine.Router.
func (o *oracle) Route(front int, m regions.ModelName, tried []int) (int, bool) {
	best, least := -1, time.Duration(0)
	for r := range o.places {
		report, ok := o.w.Report(r, m)
		if !ok || report.Slots == 0 || report.Drained || slices.Contains(tried, r) {
			continue
		}
		cost := o.w.Between(front, r)
		if front == r {
			cost = 0
		}
		load := float64(report.Running+report.Queued+1) / float64(report.Slots)
		if load > 1 {
			cost += time.Duration((load - 1) * float64(service))
		}
		// Of two that have room the emptier reads a prompt sooner, if not by much.
		cost += time.Duration(min(load, 1) * float64(50*time.Millisecond))
		if best < 0 || cost < least {
			best, least = r, cost
		}
	}
	return best, best >= 0
}

// Ended implements engine.Router.
func (*oracle) Ended(int, int, regions.ModelName) {}

// skywalker is two-layer routing with selective pushing (SkyWalker, EuroSys 2026): a
// regional balancer gives a request to a pod that can begin it at once; while none here
// can it pushes it on to a region whose balancer has said, at most 100 ms ago, that it
// has such a pod and no queue to speak of; else it waits here. Clients come to the nearest
// balancer by DNS, with the checks of gdnsd: the paper does not speak of a lost region.
type skywalker struct {
	dns
	free  map[regions.ModelName][]int // slots, as told, less what was sent since
	order [][]int
}

// Name implements engine.Policy.
func (*skywalker) Name() string { return "skywalker" }

// smallQueue is how many may wait at a balancer that others push to.
const smallQueue = 2

// Begin implements engine.Policy.
func (s *skywalker) Begin(w *engine.World) {
	s.dns = dns{ttl: 5 * time.Second, scoped: true, choose: byDistance, watch: checks(time.Second, time.Second, 1, 1)}
	s.dns.Begin(w)
	s.order = nearFirst(w)
	w.Every(100*time.Millisecond, func() {
		for _, m := range w.Models() {
			free := make([]int, len(s.order))
			for r := range free {
				if report, ok := w.Report(r, m); ok && s.well[r] && report.Queued <= smallQueue {
					free[r] = max(0, report.Slots-report.Running)
				}
			}
			s.free[m] = free
		}
	})
}

// Forward implements engine.Forwarder: a line is too long as soon as somebody waits.
func (s *skywalker) Forward(region int, o admit.Options) (place.Spiller, admit.Options) {
	o.OverflowAbove, o.OverflowBelow = 0, 0
	if s.free == nil {
		s.free = map[regions.ModelName][]int{}
	}
	return &pusher{s, region}, o
}

// pusher pushes requests from one region on.
type pusher struct {
	s    *skywalker
	from int
}

// Spill implements place.Spiller.
func (p *pusher) Spill(_ time.Time, req regions.Request, _ bool) (place.SpillLease, bool) {
	free := p.s.free[req.Model]
	if free == nil {
		return nil, false
	}
	for _, r := range p.s.order[p.from] {
		if r != p.from && free[r] > 0 {
			free[r]--
			return &pushed{p.s.places[r]}, true
		}
	}
	return nil, false
}

// Knows implements place.Spiller.
func (*pusher) Knows(regions.ModelName) bool { return true }

// pushed is a place in another region, which nobody counts.
type pushed struct{ to engine.Place }

// Region implements place.SpillLease.
func (p *pushed) Region() regions.ID { return p.to.Name }

// Endpoint implements place.SpillLease.
func (p *pushed) Endpoint() regions.Endpoint { return p.to.Endpoint }

// Done implements place.SpillLease.
func (*pushed) Done(time.Time, regions.Outcome) {}

// nobody is what a policy answers that is not DNS's.
type nobody struct{}

// Answer implements engine.Policy.
func (nobody) Answer(int, engine.Question) (engine.Answer, bool) {
	return engine.Answer{Scope: netip.Prefix{}}, false
}
