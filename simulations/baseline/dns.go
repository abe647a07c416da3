package baseline

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// dns is a DNS load balancer that chooses among the regions that pass its health checks.
type dns struct {
	name string
	ttl  time.Duration
	// scoped makes answers carry an EDNS Client Subnet (ECS) scope. Without one, an answer applies to all
	// clients of a resolver.
	scoped bool
	// choose orders the candidate regions for a client, the best first.
	choose func(d *dns, q engine.Question, among []int) []int
	// startChecks starts health checking. It may be nil.
	startChecks func(d *dns)

	w        *engine.World
	places   []engine.Place
	cells    map[core.CellID]int
	healthy  []bool
	rotation int                          // answers given so far, for round-robin
	shed     map[core.ModelName][]float64 // probability of omitting each region from an answer
}

// Name implements engine.Policy.
func (d *dns) Name() string { return d.name }

// Begin implements engine.Policy.
func (d *dns) Begin(w *engine.World) {
	d.w, d.places, d.cells = w, w.Places(), map[core.CellID]int{}
	for i, c := range w.Cells() {
		d.cells[c.ID] = i
	}
	d.healthy = slices.Repeat([]bool{true}, len(d.places)) // initially healthy, as in Route 53 and Azure
	if d.startChecks != nil {
		d.startChecks(d)
	}
}

// Answer implements engine.Policy. It fails open when no region is healthy.
func (d *dns) Answer(_ int, q engine.Question) (engine.Answer, bool) {
	var among []int
	failOpen := !slices.Contains(d.healthy, true)
	for i, healthy := range d.healthy {
		if healthy || failOpen {
			among = append(among, i)
		}
	}
	a := engine.Answer{Regions: d.choose(d, q, among), TTL: d.ttl}
	if d.scoped {
		a.Scope = q.Client.Scope
	}
	return a, true
}

// ChoosePod implements engine.Balancer. A DNS service does not choose pods, so each region has an
// ordinary load balancer.
func (d *dns) ChoosePod(_ int, _ engine.Job, pods []engine.Pod) (int, bool) {
	return leastConn(d.w, pods)
}

// roundRobin rotates through the regions.
func roundRobin(d *dns, _ engine.Question, among []int) []int {
	d.rotation++
	k := d.rotation % len(among)
	return slices.Concat(among[k:], among[:k])
}

// byDistance orders by the distance between a client's country and the regions.
func byDistance(d *dns, q engine.Question, among []int) []int {
	cell := d.w.Cells()[d.cell(q)]
	return sortedBy(among, func(r int) int64 {
		if !cell.Known {
			return int64(r)
		}
		return latency.Distance(cell.Location, d.places[r].At)
	})
}

// byLatency orders by measured latency between a client's country and the regions.
func byLatency(d *dns, q engine.Question, among []int) []int {
	cell := d.cell(q)
	return sortedBy(among, func(r int) time.Duration { return d.w.RTT(cell, r) })
}

func (d *dns) cell(q engine.Question) int { return d.cells[q.Client.Cell] }

// sortedBy returns the regions in order of increasing cost.
func sortedBy[T cmp.Ordered](among []int, cost func(int) T) []int {
	return slices.SortedStableFunc(slices.Values(among), func(a, b int) int { return cmp.Compare(cost(a), cost(b)) })
}

// healthChecks probes each region from the next region in the list. threshold is the number of
// consecutive results that mark a region down or up.
func healthChecks(every, timeout time.Duration, threshold int) func(*dns) {
	return func(d *dns) {
		for r := range d.places {
			from := (r + 1) % len(d.places)
			contrary := 0 // consecutive results that differ from the region's state
			d.w.Every(every, func() {
				d.w.Check(from, r, timeout, func(healthy bool) {
					contrary++
					if healthy == d.healthy[r] || contrary == threshold {
						d.healthy[r] = healthy
						contrary = 0
					}
				})
			})
		}
	}
}

// route53 models latency-based routing with fast health checks (docs.aws.amazon.com, "How Amazon
// Route 53 chooses records"). It picks the healthy region with the lowest latency, and considers
// all regions if none is healthy. It uses the fast check interval (10 s), the default threshold (3)
// and the advised TTL (60 s).
func route53() engine.Policy {
	return &dns{name: "route53", ttl: time.Minute, scoped: true, choose: byLatency, startChecks: healthChecks(10*time.Second, 4*time.Second, 3)}
}

// gdnsd models the geoip plugin with the fastest http_status checks: a 1 s interval and thresholds of 1.
// gdnsd sets the TTL to the time until a region's health could next change, but at least min_ttl, so here
// the TTL is always min_ttl (5 s).
func gdnsd() engine.Policy {
	return &dns{name: "gdnsd", ttl: 5 * time.Second, scoped: true, choose: byDistance, startChecks: healthChecks(time.Second, time.Second, 1)}
}

// k8gb models the geoip strategy over clusters that had a ready endpoint at the last reconcile.
// Its documentation advises a 5 s TTL for disaster recovery. It sets no ECS scope.
func k8gb() engine.Policy {
	return &dns{name: "k8gb", ttl: 5 * time.Second, choose: byDistance, startChecks: func(d *dns) {
		d.w.Every(5*time.Second, func() {
			for r := range d.places {
				d.healthy[r] = false
				for _, m := range d.w.Models() {
					report, ok := d.w.Report(r, m)
					d.healthy[r] = d.healthy[r] || ok && report.Ready > 0 && !report.Drained
				}
			}
		})
	}}
}

// ns1 models the shed_load filter followed by latency routing. The chance of omitting a region
// rises from 0 at the low watermark to 1 at the high one (ns1.com, "shed load").
func ns1() engine.Policy {
	const low, high = 0.8, 1.0
	d := &dns{name: "ns1-shed", ttl: 5 * time.Second, scoped: true, shed: map[core.ModelName][]float64{}}
	d.startChecks = func(d *dns) {
		healthChecks(time.Second, time.Second, 2)(d)
		d.w.Every(time.Second, func() {
			for _, m := range d.w.Models() {
				shed := make([]float64, len(d.places))
				for r := range d.places {
					if report, ok := d.w.Report(r, m); ok && report.Slots > 0 {
						load := float64(report.Running+report.Queued) / float64(report.Slots)
						shed[r] = min(1, max(0, (load-low)/(high-low)))
					}
				}
				d.shed[m] = shed
			}
		})
	}
	d.choose = func(d *dns, q engine.Question, among []int) []int {
		kept := slices.DeleteFunc(slices.Clone(among), func(r int) bool {
			shed := d.shed[q.Model]
			return shed != nil && d.w.Random() < shed[r]
		})
		if len(kept) == 0 {
			kept = among
		}
		return byLatency(d, q, kept)
	}
	return d
}
