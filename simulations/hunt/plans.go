package hunt

import (
	"cmp"
	"math"
	"reflect"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// plans watches what directors plan.
type plans struct {
	*watcher
	last  []engine.Planning // by director
	made  int
	turns map[shareKey]*swing
	sums  map[regions.ID]float64 // of the requests that regions were to have in the time that is judged
}

// shareKey is a region's share of a model in a director's plans.
type shareKey struct {
	director int
	model    regions.ModelName
	region   regions.ID
}

func (p *plans) begin(w *watcher) {
	p.watcher, p.last = w, make([]engine.Planning, len(w.drill.World.Directors))
	p.turns, p.sums = map[shareKey]*swing{}, map[regions.ID]float64{}
}

// remade is which of the plans are made again: enough of them to find what differs, and
// few enough not to take longer than all else.
const remade = 10

func (p *plans) planned(x engine.Planning) {
	p.last[x.Director] = x
	p.fair(x)
	if p.made++; p.made%remade != 0 {
		return
	}
	again, control := director.Plan(x.Inputs, x.Now)
	if first, second := director.Plan(x.Inputs, x.Now); first.Hash != again.Hash || again.Hash != x.Table.Hash || !reflect.DeepEqual(control, second) {
		p.fail(Planned, "director %d: identical inputs produced plans %x, %x and %x", x.Director, x.Table.Hash, again.Hash, first.Hash)
	}
	const later = 12345 * time.Second
	moved, _ := director.Plan(shuffled(x.Inputs, later), x.Now.Add(later))
	if moved.Hash != x.Table.Hash {
		p.fail(Planned, "director %d: reordering the inputs and shifting the clock changed the plan from %x to %x", x.Director, x.Table.Hash, moved.Hash)
	}
}

// shuffled are the same inputs, heard in another order and by a clock that is ahead.
func shuffled(in director.Inputs, ahead time.Duration) director.Inputs {
	reports := slices.Clone(in.Snapshot.Reports)
	slices.Reverse(reports)
	for i := range reports {
		reports[i].Heard = reports[i].Heard.Add(ahead)
	}
	in.Snapshot = regions.NewSnapshot(reports)
	in.Verdicts = slices.Clone(in.Verdicts)
	slices.Reverse(in.Verdicts)
	in.Control.Landed = in.Control.Landed.Add(ahead)
	in.Control.Known = slices.Clone(in.Control.Known)
	for i := range in.Control.Known {
		in.Control.Known[i].Listed = in.Control.Known[i].Listed.Add(ahead)
	}
	in.Control.Short = slices.Clone(in.Control.Short)
	for i := range in.Control.Short {
		in.Control.Short[i].Needed = in.Control.Short[i].Needed.Add(ahead)
	}
	return in
}

// fair wants no region to be given more than it can do while another has room, now as well as by the
// plan: who is full now gets few new clients until that is worked off. The room of a region that an
// operator weighs is not for others' clients.
func (p *plans) fair(x engine.Planning) {
	for _, m := range x.Table.Models() {
		supply := x.Table.Services[m].Supply
		best := director.Absent
		for _, s := range supply {
			best = min(best, s.Tier)
		}
		var full, room, load regions.MilliSlots
		var which regions.ID
		for i, s := range supply {
			load += s.Load
			switch {
			case s.Given < 0 || s.Tier != best && s.Given > 0:
				p.fail(Planned, "director %d assigned %d millislots of model %s to %s, which is not in the healthiest tier", x.Director, s.Given, m, x.Table.Regions[i].ID)
			case s.Tier != best:
			case min(s.Planned-s.Capacity, s.Given) > full:
				full, which = min(s.Planned-s.Capacity, s.Given), x.Table.Regions[i].ID
			case x.Table.Orders.Weighed(x.Table.Regions[i].ID) == nil:
				room = max(room, s.Capacity-max(s.Planned, s.Load))
			}
		}
		// Who has a little too much where all are full has it by chance.
		if slack := regions.MilliSlots(1000 * chance(load)); full > slack && room > slack {
			p.fail(Planned, "director %d overcommitted %s by %d millislots of model %s while another region has %d free", x.Director, which, full, m, room)
		}
	}
}

// chance is by how many requests a load may be off its mean: they come one by one, and of n
// about the root of n come and go.
func chance(load regions.MilliSlots) float64 { return 2 * math.Sqrt(max(1, float64(load)/1000)) }

// swing counts how often a share turns.
type swing struct {
	load, seen regions.MilliSlots // the sum of loads, and of how many
	least      float64            // what a move must exceed
	extreme    float64
	up, moving bool
	turns      int
}

// see takes in the next value of a share.
func (s *swing) see(x float64) {
	switch {
	case !s.moving && math.Abs(x-s.extreme) > s.least:
		s.moving, s.up, s.extreme = true, x > s.extreme, x
	case !s.moving:
	case s.up == (x > s.extreme):
		s.extreme = x
	case math.Abs(x-s.extreme) > s.least:
		s.turns++
		s.up, s.extreme = !s.up, x
	}
}

// second takes samples in the quiet end.
func (p *plans) second() {
	now := p.world.Now()
	if now > p.drill.For-judged && now <= p.drill.For && len(p.drill.Load) == 1 {
		p.sum(p.drill.Load[0].Model)
	}
	if now <= p.drill.For-judged-quietest || now > p.drill.For || !p.roomy(0.85) || !p.settles() {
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

// quietest is how long before what is judged shares are looked at, too: with that a minute.
const quietest = 30 * time.Second

func (p *plans) share(i int, m regions.ModelName, t *director.Table) {
	var sum, load regions.MilliSlots
	for _, s := range t.Services[m].Supply {
		sum, load = sum+s.Planned, load+s.Load
	}
	if sum == 0 {
		return
	}
	for r, s := range t.Services[m].Supply {
		key, x := shareKey{i, m, t.Regions[r].ID}, float64(s.Planned)/float64(sum)
		w := p.turns[key]
		if w == nil {
			w = &swing{extreme: x}
			p.turns[key] = w
		}
		// By the mean load so far: there may be a backlog at first. Three deviations, and not
		// the two of chance: in thousands of minutes two are exceeded again and again.
		w.load, w.seen = w.load+load, w.seen+1
		w.least = 0.1 + 1.5*chance(w.load/w.seen)/max(1, float64(w.load/w.seen)/1000)
		if w.see(x); w.turns > 2 {
			p.fail(Calm, "director %d: the planned share of %s for model %s reversed %d times since %s, each by more than %.2f", i, key.region, m, w.turns, p.drill.For-judged-quietest, w.least)
		}
	}
}

// sum adds up what directors plan in the time that is judged, in requests: those of a fast
// GPU hold its slots for less time.
func (p *plans) sum(m regions.ModelName) {
	for i, x := range p.last {
		if x.Table == nil || p.world.Life(i) != x.Life || x.Table.Services[m] == nil {
			continue
		}
		supply := x.Table.Services[m].Supply
		var usual regions.Micros // of those who have served none
		for _, s := range supply {
			usual = max(usual, s.Residence)
		}
		for r, s := range supply {
			p.sums[x.Table.Regions[r].ID] += float64(s.Planned) / float64(max(1, cmp.Or(s.Residence, usual)))
		}
	}
}
