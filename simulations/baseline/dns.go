package baseline

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// dns answers the names of regions by a choice among those that its checks find well.
type dns struct {
	name string
	ttl  time.Duration
	// scoped answers hold for the client's network where a resolver tells it, others for
	// everybody.
	scoped bool
	// choose orders the candidates for a client, the best first.
	choose func(d *dns, q engine.Question, among []int) []int
	// watch, if not nil, begins what finds out who is well.
	watch func(d *dns)

	w      *engine.World
	places []engine.Place
	cells  map[regions.CellID]int
	well   []bool
	turn   int
	shed   map[regions.ModelName][]float64 // share of answers that a region does not get
}

// Name implements engine.Policy.
func (d *dns) Name() string { return d.name }

// Begin implements engine.Policy.
func (d *dns) Begin(w *engine.World) {
	d.w, d.places, d.cells = w, w.Places(), map[regions.CellID]int{}
	for i, c := range w.Cells() {
		d.cells[c.ID] = i
	}
	d.well = make([]bool, len(d.places))
	for i := range d.well {
		d.well[i] = true // Route 53 and Azure begin so
	}
	if d.watch != nil {
		d.watch(d)
	}
}

// Answer implements engine.Policy. Where nobody is well all are taken to be.
func (d *dns) Answer(_ int, q engine.Question) (engine.Answer, bool) {
	var among []int
	for i, well := range d.well {
		if well {
			among = append(among, i)
		}
	}
	if len(among) == 0 {
		for i := range d.well {
			among = append(among, i)
		}
	}
	a := engine.Answer{Regions: d.choose(d, q, among), TTL: d.ttl}
	if d.scoped {
		a.Scope = q.Client.Scope
	}
	return a, true
}

// inTurn gives the regions one after another.
func inTurn() func(*dns, engine.Question, []int) []int {
	return func(d *dns, _ engine.Question, among []int) []int {
		d.turn++
		k := d.turn % len(among)
		return append(slices.Clone(among[k:]), among[:k]...)
	}
}

// byDistance orders by the distance between a client's country and the regions.
func byDistance(d *dns, q engine.Question, among []int) []int {
	cell := d.w.Cells()[d.cell(q)]
	return d.by(among, func(r int) int64 {
		if !cell.Known {
			return int64(r)
		}
		return latency.Distance(cell.Location, d.places[r].At)
	})
}

// byLatency orders by measured latency between a client's country and the regions.
func byLatency(d *dns, q engine.Question, among []int) []int {
	cell := d.cell(q)
	return d.by(among, func(r int) int64 { return int64(d.w.RTT(cell, r)) })
}

func (d *dns) cell(q engine.Question) int { return d.cells[q.Client.Cell] }

func (d *dns) by(among []int, cost func(int) int64) []int {
	out := slices.Clone(among)
	slices.SortStableFunc(out, func(a, b int) int { return int(min(1, max(-1, cost(a)-cost(b)))) })
	return out
}

// checks finds out who is well by asking each region from the others' places, of which
// most must agree: so many answers in a row for the better or the worse.
func checks(every, timeout time.Duration, fall, rise int) func(*dns) {
	return func(d *dns) {
		rows := make([]streak, len(d.places))
		for r := range d.places {
			from := (r + 1) % len(d.places)
			d.w.Every(every, func() {
				d.w.Check(from, r, timeout, func(well bool) {
					d.well[r] = rows[r].take(well, d.well[r], fall, rise)
				})
			})
		}
	}
}

// streak is how many answers in a row were alike.
type streak struct {
	well bool
	n    int
}

// take takes an answer and gives who is well by then.
func (s *streak) take(well, was bool, fall, rise int) bool {
	if s.well != well {
		s.well, s.n = well, 0
	}
	s.n++
	switch {
	case !well && s.n >= fall:
		return false
	case well && s.n >= rise:
		return true
	default:
		return was
	}
}

// route53 is latency-based routing with fast health checks (docs.aws.amazon.com, "How
// Amazon Route 53 chooses records": the best latency among the healthy, all if none is;
// fast interval 10 s, threshold 3 by default; 60 s is the advised TTL).
func route53() engine.Policy {
	return &dns{name: "route53", ttl: time.Minute, scoped: true, choose: byLatency, watch: checks(10*time.Second, 4*time.Second, 3, 3)}
}

// gdnsd is geoip with http_status checks at their fastest: interval 1, down and up after
// one, and the TTL that follows from when a state can next flip, at least min_ttl 5.
func gdnsd() engine.Policy {
	return &dns{name: "gdnsd", ttl: 5 * time.Second, scoped: true, choose: byDistance, watch: checks(time.Second, time.Second, 1, 1)}
}

// k8gb is the geoip strategy: clusters whose Kubernetes has a ready endpoint, learnt by
// reconciling; its documentation advises a TTL of 5 s for disaster recovery, and it sets
// no scope, so that one answer holds for a whole resolver.
func k8gb() engine.Policy {
	return &dns{name: "k8gb", ttl: 5 * time.Second, choose: byDistance, watch: func(d *dns) {
		d.w.Every(5*time.Second, func() {
			for r := range d.places {
				d.well[r] = false
				for _, m := range d.w.Models() {
					report, ok := d.w.Report(r, m)
					d.well[r] = d.well[r] || ok && report.Ready > 0 && !report.Drained
				}
			}
		})
	}}
}

// ns1 is the shed_load filter before latency: of a region's answers a share is left out
// that grows from none at the low to all at the high watermark (ns1.com, "shed load").
func ns1() engine.Policy {
	const low, high = 0.8, 1.0
	d := &dns{name: "ns1-shed", ttl: 5 * time.Second, scoped: true, shed: map[regions.ModelName][]float64{}}
	d.watch = func(d *dns) {
		checks(time.Second, time.Second, 2, 2)(d)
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
