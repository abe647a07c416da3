package fuzz

import (
	"cmp"
	"math"
	"reflect"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// plans checks the Planned and Calm invariants.
type plans struct {
	*watcher
	last      []engine.Planning // by director
	made      int
	reversals map[shareKey]*swing
	sums      map[core.RegionID]float64 // planned request rates, summed over finalWindow
}

// shareKey is a region's share of a model in a director's plans.
type shareKey struct {
	director int
	model    core.ModelName
	region   core.RegionID
}

func (p *plans) begin(w *watcher) {
	p.watcher, p.last = w, make([]engine.Planning, len(w.drill.World.Directors))
	p.reversals, p.sums = map[shareKey]*swing{}, map[core.RegionID]float64{}
}

// replanEvery sets how often the planner's determinism is checked: one plan in this many is
// recomputed and compared. That is enough to find differences without dominating the run time.
const replanEvery = 10

func (p *plans) planned(x engine.Planning) {
	p.last[x.Director] = x
	p.checkOverload(x)
	if p.made++; p.made%replanEvery != 0 {
		return
	}
	again, control := director.Plan(x.Inputs, x.Now)
	if first, second := director.Plan(x.Inputs, x.Now); first.Hash != again.Hash || again.Hash != x.Table.Hash || !reflect.DeepEqual(control, second) {
		p.fail(Planned, "director %d: identical inputs produced plans with hashes %x, %x and %x",
			x.Director, x.Table.Hash, again.Hash, first.Hash)
	}
	const later = 12345 * time.Second
	moved, _ := director.Plan(shuffled(x.Inputs, later), x.Now.Add(later))
	if moved.Hash != x.Table.Hash {
		p.fail(Planned, "director %d: reordering the inputs and shifting the clock changed the plan's hash "+
			"from %x to %x", x.Director, x.Table.Hash, moved.Hash)
	}
}

// shuffled returns equivalent inputs in reverse order and with the clock shifted.
func shuffled(in director.Inputs, ahead time.Duration) director.Inputs {
	reports := slices.Clone(in.Snapshot.Reports)
	slices.Reverse(reports)
	for i := range reports {
		reports[i].Heard = reports[i].Heard.Add(ahead)
	}
	in.Snapshot = core.NewSnapshot(reports)
	in.Verdicts = slices.Clone(in.Verdicts)
	slices.Reverse(in.Verdicts)
	in.Control.Landed = in.Control.Landed.Add(ahead)
	in.Control.Known = slices.Clone(in.Control.Known)
	for i := range in.Control.Known {
		in.Control.Known[i].Listed = in.Control.Known[i].Listed.Add(ahead)
	}
	in.Control.Crashes = slices.Clone(in.Control.Crashes)
	for i := range in.Control.Crashes {
		in.Control.Crashes[i].Since = in.Control.Crashes[i].Since.Add(ahead)
	}
	return in
}

// checkOverload verifies that no region is planned above capacity while another has room. A region
// has room only if both its current and its planned load are below capacity, because a full region
// gets few new clients until its backlog clears. Regions with a weight override do not count as
// having room. A region whose gateways move its load themselves may be planned above capacity.
func (p *plans) checkOverload(x engine.Planning) {
	for _, m := range x.Table.Models() {
		supply := x.Table.Services[m].Supply
		best := director.Absent
		for _, s := range supply {
			best = min(best, s.Tier)
		}
		// The plan still follows the average of a load that has ended, but the rows no longer say which regions help.
		isIdle := !slices.ContainsFunc(supply, func(s director.Supply) bool { return s.Now > 0 && s.Tier != director.Silent })
		var full, room, load core.MilliSlots
		var which core.RegionID
		for i, s := range supply {
			load += s.Load
			switch {
			case s.Given < 0 || s.Tier != best && s.Given > 0:
				p.fail(Planned, "director %d assigned %d millislots of model %s to %s; an assignment must not be "+
					"negative, and only the regions in the best state of health may get one",
					x.Director, s.Given, m, x.Table.Regions[i].ID)
			case s.Tier != best:
			case s.Planned > s.Capacity && (isIdle || isHelped(x, i, m)):
			case min(s.Planned-s.Capacity, s.Given) > full:
				full, which = min(s.Planned-s.Capacity, s.Given), x.Table.Regions[i].ID
			case x.Table.Orders.Weighed(x.Table.Regions[i].ID) == nil:
				room = max(room, s.Capacity-max(s.Planned, s.Load))
			}
		}
		// Allow for random fluctuation in load.
		if slack := core.MilliSlots(1000 * noise(load)); full > slack && room > slack && !isBound(p.drill, m) {
			p.fail(Planned, "director %d overcommitted %s by %d millislots of model %s while another region has %d "+
				"free; the tolerance is %d millislots", x.Director, which, full, m, room, slack)
		}
	}
}

// isHelped reports whether the plan lets a region's gateways send a model's requests to another region to make them faster.
func isHelped(x engine.Planning, region int, m core.ModelName) bool {
	return slices.ContainsFunc(director.SpillRows(x.Table, x.Inputs.Latency, x.Table.Regions[region].ID), func(row core.SpillRow) bool {
		return row.Model == m && slices.ContainsFunc(row.Targets, func(target core.SpillTarget) bool { return target.IsHelper })
	})
}

// noise returns how many requests a load is expected to fluctuate by: two standard deviations of a
// Poisson count.
func noise(load core.MilliSlots) float64 { return 2 * math.Sqrt(max(1, float64(load)/1000)) }

// swing detects oscillation by counting how often a region's planned share of traffic turns from
// rising to falling, or back.
type swing struct {
	load, seen core.MilliSlots // sum and count of load samples
	least      float64         // smallest change that counts as a rise or fall
	extreme    float64
	up, moving bool
	reversals  int
}

// observe adds the next sample of the share.
func (s *swing) observe(x float64) {
	switch {
	case !s.moving && math.Abs(x-s.extreme) > s.least:
		s.moving, s.up, s.extreme = true, x > s.extreme, x
	case !s.moving:
	case s.up == (x > s.extreme):
		s.extreme = x
	case math.Abs(x-s.extreme) > s.least:
		s.reversals++
		s.up, s.extreme = !s.up, x
	}
}

// second is called once a second. It samples the plans during the fault-free end of a drill.
func (p *plans) second() {
	now := p.world.Now()
	if now > p.drill.For-finalWindow && now <= p.drill.For && len(p.drill.Load) == 1 {
		p.sum(p.drill.Load[0].Model)
	}
	if now <= p.drill.For-finalWindow-oscillationLead || now > p.drill.For || !p.hasHeadroom(0.85) || !p.settles() {
		return
	}
	for i, x := range p.last {
		if x.Table == nil || p.world.Life(i) != x.Life {
			continue
		}
		for _, m := range x.Table.Models() {
			p.share(i, m, x.Table)
		}
	}
}

// oscillationLead is how long before finalWindow the check for oscillation begins. Together the two
// cover the last minute of a drill.
const oscillationLead = 30 * time.Second

func (p *plans) share(i int, m core.ModelName, t *director.Table) {
	rates := plannedRates(t.Services[m].Supply)
	var sum float64
	var load core.MilliSlots
	for r, s := range t.Services[m].Supply {
		sum, load = sum+rates[r], load+s.Load
	}
	if sum == 0 {
		return
	}
	for r, rate := range rates {
		key, x := shareKey{i, m, t.Regions[r].ID}, rate/sum
		w := p.reversals[key]
		if w == nil {
			w = &swing{extreme: x}
			p.reversals[key] = w
		}
		// Set the smallest change in the share that counts as a rise or fall: 0.1, plus three
		// standard deviations of the load (1.5 times noise) as a fraction of the load. Two would
		// not do, because chance alone often exceeds them in a long fuzzing run. Use the mean load
		// so far, because a backlog may inflate the first samples.
		w.load, w.seen = w.load+load, w.seen+1
		w.least = 0.1 + 1.5*noise(w.load/w.seen)/max(1, float64(w.load/w.seen)/1000)
		if w.observe(x); w.reversals > 2 {
			p.fail(Calm, "director %d: the planned share of %s for model %s reversed %d times since %s, each by more than %.2f", i, key.region, m, w.reversals, p.drill.For-finalWindow-oscillationLead, w.least)
		}
	}
}

// sum adds the traffic that the directors' latest plans give each region for model m to p.sums.
func (p *plans) sum(m core.ModelName) {
	for i, x := range p.last {
		if x.Table == nil || p.world.Life(i) != x.Life || x.Table.Services[m] == nil {
			continue
		}
		for r, rate := range plannedRates(x.Table.Services[m].Supply) {
			p.sums[x.Table.Regions[r].ID] += rate
		}
	}
}

// plannedRates converts the regions' planned slots to request rates, because a request holds a slot for longer on a
// slower GPU.
func plannedRates(supply []director.Supply) []float64 {
	var fallback core.Micros // longest service time; used for regions with no measurement of their own
	for _, s := range supply {
		fallback = max(fallback, s.Residence)
	}
	rates := make([]float64, len(supply))
	for r, s := range supply {
		rates[r] = float64(s.Planned) / float64(max(1, cmp.Or(s.Residence, fallback)))
	}
	return rates
}
