package baseline

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// nearFirst returns, for each region, all regions sorted by RTT from it, itself first.
func nearFirst(w *engine.World) [][]int {
	n := len(w.Places())
	out := make([][]int, n)
	for i := range out {
		for j := range n {
			out[i] = append(out[i], j)
		}
		out[i] = sortedBy(out[i], func(j int) time.Duration {
			if j == i {
				return -1
			}
			return w.Between(i, j)
		})
	}
	return out
}

// envoy models priority load balancing (envoyproxy.io, "priority levels"). Each region is a
// priority level. Its share of the traffic is 1.4 times its fraction of healthy pods, and the
// remainder goes to the next level. Shares that sum to less than 1 are scaled up. Load is ignored.
type envoy struct {
	edgeProxy
	w      *engine.World
	order  [][]int
	health map[core.ModelName][]float64
}

// overprovisioning is Envoy's default overprovisioning factor.
const overprovisioning = 1.4

// Name implements engine.Policy.
func (*envoy) Name() string { return "envoy" }

// Begin implements engine.Policy.
func (e *envoy) Begin(w *engine.World) {
	e.w, e.order, e.health = w, nearFirst(w), map[core.ModelName][]float64{}
	w.Every(time.Second, e.refresh)
}

func (e *envoy) refresh() {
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
func (e *envoy) Route(front int, m core.ModelName, tried []int) (int, bool) {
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
		return order[0], true // Envoy's panic mode: with nothing healthy, treat all as healthy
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

// ChoosePod implements engine.Balancer.
func (e *envoy) ChoosePod(_ int, _ engine.Job, pods []engine.Pod) (int, bool) {
	return leastRequest(e.w, pods), true
}

// waterfall models Google's WATERFALL_BY_REGION with IN_FLIGHT capacity
// (cloud.google.com/load-balancing/docs/service-lb-policy). Each edge proxy fills regions in order
// of distance. Regions report their load every second, and the proxy adds the requests it has sent
// since the last report. Capacity includes unhealthy pods, and a region with under 25% of its pods
// healthy is drained.
type waterfall struct {
	edgeProxy
	w        *engine.World
	order    [][]int
	healthy  []bool
	load     map[core.ModelName][]float64 // running and queued requests by region, as last reported
	capacity map[core.ModelName][]float64
	sent     map[[2]int]float64 // requests since that report, by edge proxy and region
}

// Name implements engine.Policy.
func (*waterfall) Name() string { return "gcp-waterfall" }

// Begin implements engine.Policy.
func (g *waterfall) Begin(w *engine.World) {
	g.w, g.order = w, nearFirst(w)
	g.load, g.capacity, g.sent = map[core.ModelName][]float64{}, map[core.ModelName][]float64{}, map[[2]int]float64{}
	d := &dns{}
	d.Begin(w)
	healthChecks(time.Second, time.Second, 2)(d)
	g.healthy = d.healthy
	w.Every(time.Second, g.refresh)
}

func (g *waterfall) refresh() {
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
func (g *waterfall) Route(front int, m core.ModelName, tried []int) (int, bool) {
	best, least := -1, 0.0
	for _, r := range g.order[front] {
		if slices.Contains(tried, r) || !g.healthy[r] || g.capacity[m] == nil || g.capacity[m][r] == 0 {
			continue
		}
		fill := (g.load[m][r] + g.sent[[2]int{front, r}]) / g.capacity[m][r]
		if fill < 1 {
			g.sent[[2]int{front, r}]++
			return r, true
		}
		if best < 0 || fill < least { // if all are full, use the least loaded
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

// ChoosePod implements engine.Balancer.
func (g *waterfall) ChoosePod(_ int, _ engine.Job, pods []engine.Pod) (int, bool) {
	return leastRequest(g.w, pods), true
}

// oracle is a greedy edge proxy that sees every region's request count without delay. It sends each request
// to the region with the lowest sum of RTT and estimated queueing time. It shows what up-to-date request
// counts alone can achieve. Other policies can still beat it, because it knows nothing of GPU memory,
// caches or future load.
type oracle struct {
	edgeProxy
	w      *engine.World
	places []engine.Place
}

// Name implements engine.Policy.
func (*oracle) Name() string { return "oracle" }

// Begin implements engine.Policy.
func (o *oracle) Begin(w *engine.World) { o.w, o.places = w, w.Places() }

// serviceTime is a rough time per request, used only to weigh queueing against RTT.
const serviceTime = 4 * time.Second

// Route implements engine.Router.
func (o *oracle) Route(front int, m core.ModelName, tried []int) (int, bool) {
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
			cost += time.Duration((load - 1) * float64(serviceTime))
		}
		// Among regions with free slots, a less loaded one prefills slightly sooner.
		cost += time.Duration(min(load, 1) * float64(50*time.Millisecond))
		if best < 0 || cost < least {
			best, least = r, cost
		}
	}
	return best, best >= 0
}

// ChoosePod implements engine.Balancer.
func (o *oracle) ChoosePod(_ int, _ engine.Job, pods []engine.Pod) (int, bool) {
	return leastConn(o.w, pods)
}

// edgeProxy is embedded by policies that proxy requests and answer no queries.
type edgeProxy struct{}

// Answer implements engine.Policy.
func (edgeProxy) Answer(int, engine.Question) (engine.Answer, bool) {
	return engine.Answer{}, false
}

// Ended implements engine.Router.
func (edgeProxy) Ended(int, int, core.ModelName) {}
