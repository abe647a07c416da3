package director

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// Plan makes the routing table, and the state that the next judgement and plan
// are made from.
func Plan(in Inputs, now time.Time) (*Table, Control) {
	p := planner{in: in, now: now, regions: in.Snapshot.Regions(), orders: override.Stand(in.Overrides, now), besides: map[regions.ModelName][]regions.MilliSlots{}}
	t := &Table{
		Made: now, TTL: in.TTL, Services: map[regions.ModelName]*Service{}, Orders: p.orders,
		cells: make(map[regions.CellID]int, len(in.Cells)), pins: p.orders.Clients(), speakers: map[regions.ModelName]string{},
	}
	ids := make([]regions.ID, len(p.regions))
	for i := range p.regions {
		r := &p.regions[i]
		ids[i] = r.ID
		t.Regions = append(t.Regions, Place{ID: r.ID, Location: r.Location, Endpoints: r.Endpoints, Verdict: p.verdict(r.ID)})
	}
	for i, c := range in.Cells {
		t.cells[c.ID] = i
	}
	p.places, p.rows = t.Regions, newRowMaker(ids)
	p.frozen = p.orders.Frozen() != nil && in.Control.Basis != nil
	if p.frozen {
		p.rests = p.raised(in.Control.Basis)
	} else {
		p.rests = p.basis()
	}
	p.control = Control{Verdicts: in.Verdicts, Shared: Shared{
		Plan: in.Control.Plan, By: in.Control.By, Basis: p.rests,
		Known:  remember(in.Control.Known, p.regions, now),
		Common: p.rests.Demand.common(in.Control.Common),
		Steady: steady(in.Verdicts),
	}}
	if len(p.regions) > 0 { // what a director makes of nothing is not to be followed
		p.control.Plan++
	}
	p.measure()
	p.closest, p.weights = closest(p.rtt), weights(p.places, &p.orders)
	t.hosts = p.hosted()
	for _, m := range p.models() {
		t.Services[m] = p.service(m, p.supply(m), nil)
	}
	slices.SortFunc(p.control.Landings, Landing.compare)
	p.control.Landed = now
	if len(t.Services) > 0 {
		t.Services[regions.Apex] = p.service(regions.Apex, p.apex(t), nil)
	}
	p.complete(t)
	slices.SortFunc(p.control.Short, ShortTTL.compare)
	return t, p.control
}

// planner holds what the services of one plan share.
type planner struct {
	in      Inputs
	now     time.Time
	orders  override.Standing
	rests   *Basis  // what it rests on
	frozen  bool    // that is the previous plan's
	control Control // the next one
	regions []regions.Region
	places  []Place
	rows    *rowMaker
	rtt     [][]regions.Micros // per cell and region
	closest []int              // per cell: the nearest region, -1 if there are several
	weights []regions.Permille // the regions' by operators' words
	bounds  [][]regions.Micros // the shortest that they may be; nil if nobody can say
	ranked  ranking            // of the service before
	// besides is what hosts with rules of their own bring of each model to each region.
	besides map[regions.ModelName][]regions.MilliSlots
}

// verdict is a region's; one that nobody judged is lost.
func (p *planner) verdict(id regions.ID) Verdict {
	for _, v := range p.in.Verdicts {
		if v.Region == id {
			return v
		}
	}
	return Verdict{Region: id, State: Lost, Reason: "health not evaluated"}
}

func (p *planner) models() []regions.ModelName {
	var out []regions.ModelName
	for _, k := range p.control.Known {
		if k.Model != regions.Apex {
			out = append(out, k.Model)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// supply is each region's part in a model's service before the split.
func (p *planner) supply(m regions.ModelName) []Supply {
	out := make([]Supply, len(p.regions))
	for i := range p.regions {
		out[i].Tier = Absent
		if p.places[i].addressable() {
			out[i] = p.supplyOf(i, m)
		}
	}
	return out
}

func (p *planner) supplyOf(i int, m regions.ModelName) Supply {
	v := p.places[i].Verdict
	ms := p.regions[i].Model(m)
	if ms == nil {
		if !p.knows(p.regions[i].ID, m) {
			return Supply{Tier: Absent}
		}
		return Supply{Tier: tier(v, false)}
	}
	have, can, now := p.rests.of(p.regions[i].ID, m), capacityOf(ms), loadOf(ms)
	if p.frozen { // what lasts is each director's own memory, and all are to make the same of it
		have.Lasting = have.Load
	}
	believed := func(slots regions.MilliSlots) regions.MilliSlots {
		return slots * regions.MilliSlots(v.Confidence) / regions.MilliSlots(regions.Whole)
	}
	return Supply{
		Tier: tier(v, ms.Pods.Taking() > 0), Capacity: believed(have.Capacity), Load: have.Load, Lasting: have.Lasting,
		Now: now, Free: max(0, believed(can)-now), Wait: have.Wait, Residence: have.Residence,
	}
}

func (p *planner) knows(id regions.ID, m regions.ModelName) bool {
	_, ok := slices.BinarySearchFunc(p.control.Known, Known{Region: id, Model: m}, Known.compare)
	return ok
}

func tier(v Verdict, pods bool) Tier {
	switch {
	case v.State == Draining:
		return Closed
	case v.State == Lost || v.State == Unknown:
		return Silent
	case !pods:
		return Empty
	case v.State == Leaving || v.Confidence == 0:
		return Shaky
	default:
		return Fit
	}
}

// apex is each region's part in the service of the zone's apex: all its models
// together, in the best tier of any of them. Where another region has all common
// models, a region that lacks one steps back.
func (p *planner) apex(t *Table) []Supply {
	out := make([]Supply, len(p.regions))
	lacks := make([]bool, len(p.regions))
	all := false // some region has all common models
	for i := range out {
		out[i] = p.apexOf(t, i)
		for _, m := range p.control.Common {
			s := t.Services[m]
			lacks[i] = lacks[i] || s != nil && s.Supply[i].Tier != Fit
		}
		all = all || !lacks[i] && out[i].Tier == Fit
	}
	for i := range out {
		if all && lacks[i] && out[i].Tier == Fit {
			out[i].Tier = Shaky
		}
	}
	return out
}

// apexOf adds up a region's models. Models that share their pods share the slots
// too: those count once.
func (p *planner) apexOf(t *Table, i int) Supply {
	out := Supply{Tier: Absent}
	pools := map[uint64]regions.MilliSlots{}
	for _, m := range t.Models() {
		have := t.Services[m].Supply[i]
		out.Tier = min(out.Tier, have.Tier)
		out.Load += have.Load
		out.Lasting += have.Lasting
		out.Wait = max(out.Wait, have.Wait)
		out.Residence = max(out.Residence, have.Residence)
		if ms := p.regions[i].Model(m); ms != nil && have.Capacity > pools[ms.PoolID] {
			out.Capacity += have.Capacity - pools[ms.PoolID]
			pools[ms.PoolID] = have.Capacity
		}
	}
	return out
}

// service splits a model's load over the regions and draws every cell's row, by the rules of
// a host if there is one.
func (p *planner) service(m regions.ModelName, supply []Supply, h *Host) *Service {
	s := &Service{Model: m, Supply: supply, pinned: -1, host: h}
	best := s.best()
	if pin := p.orders.Pinned(m); pin != nil && best <= Shaky {
		if i := indexOf(p.places, pin.Region); i >= 0 && supply[i].Tier == best {
			s.pinned = i
		}
	}
	s.AllLost = best == Empty || best == Silent
	s.Barred = best == Closed
	s.rows = make([]row, len(p.in.Cells))
	if best == Absent {
		return s
	}
	f := p.flow(s, best)
	if h == nil && m != regions.Apex {
		p.lands(m, &f)
	}
	planned := f.planned()
	for i := range supply {
		own := func(common microSlots) regions.MilliSlots { return f.pace.of(i, common).milli() }
		supply[i].Home, supply[i].Given, supply[i].Planned = own(f.home[i]), own(f.load[i]), own(planned[i])
	}
	s.ttl = p.ttl(s)
	ranked := p.rank(s, f.cost)
	for c := range p.in.Cells {
		b := p.divide(f.x[c])
		s.rows[c] = row{buckets: b.draw, sum: b.sum, ranked: ranked[c], rtt: p.rtt[c], pure: b.turns == nil}
		if p.in.Cells[c].Known { // elsewhere it is divided for want of a distance, not of room
			s.rows[c].turns = b.turns
		}
	}
	p.scout(s, &f)
	return s
}

// divide is how the clients of a cell are divided that has so much in each region.
func (p *planner) divide(parts []part) *split {
	if len(parts) == 1 {
		return p.rows.one(parts[0].Region)
	}
	amounts := make([]microSlots, len(p.places))
	for _, x := range parts {
		amounts[x.Region] = x.Amount
	}
	return p.rows.row(shares(amounts))
}

// flow splits a service's load over the regions of a tier.
func (p *planner) flow(s *Service, best Tier) flow {
	n := len(s.Supply)
	pace := paceOf(s.Supply, best)
	f := flow{pace: pace, cost: p.rtt, closest: p.closest, usable: make([]bool, n), aside: p.asides(s.Supply, best), cap: make([]microSlots, n), also: make([]microSlots, n), stray: make([]microSlots, n), slots: make([]microSlots, n)}
	var total regions.MilliSlots
	open := p.open(s.Supply, best, f.aside)
	for i, have := range s.Supply {
		f.usable[i] = have.Tier == best && (s.pinned < 0 || s.pinned == i)
		f.slots[i] = pace.common(i, micro(have.Capacity))
		f.cap[i] = f.slots[i].part(open[i])
		if p.counts(i) {
			total += pace.common(i, micro(have.Load)).milli()
		}
	}
	if h := s.host; h != nil {
		if s.steered() {
			p.steer(h, &f)
		}
		f.demand = p.rests.Demand.spread(h.Key(), p.in.Cells, regions.MilliSlots(mulDiv(int64(total), p.rests.Demand.Hosts[h.Label], million)))
	} else {
		p.share(s, &f, total)
	}
	for i, given := range p.besides[s.Model] {
		f.also[i] = pace.common(i, micro(given))
	}
	f.solve()
	f.weigh(p.weights)
	return f
}

// share is what of a model's load is split for all alike: what hosts with rules don't split
// by these, and those whom no split moves.
func (p *planner) share(s *Service, f *flow, total regions.MilliSlots) {
	left := int64(million)
	for i := range p.in.Hosts {
		if h := &p.in.Hosts[i]; (h.Model == s.Model || h.Model == regions.Apex) && s.Model != regions.Apex {
			left -= p.rests.Demand.Hosts[h.Label]
		}
	}
	f.demand = p.rests.Demand.spread(s.Model, p.in.Cells, regions.MilliSlots(mulDiv(int64(total), max(0, left), million)))
	var all, missing microSlots
	for i, ok := range f.usable {
		if ok {
			f.stray[i] = microSlots(int64(micro(total)) / million * p.rests.of(p.places[i].ID, s.Model).Stray)
			all, missing = all+f.stray[i], missing+max(0, -f.stray[i])
		}
	}
	if all >= 0 {
		return
	}
	for i, stray := range f.stray { // who strayed to a region that is out by now is missing nowhere
		if stray < 0 {
			f.stray[i] += microSlots(mulDiv(int64(-stray), int64(-all), int64(missing)))
		}
	}
}

// counts reports whether a region's load counts as demand. A lost region's does
// for one TTL: its clients are on their way to the others, and what they had in
// flight there is the best estimate of what they bring. In a frozen plan the others'
// loads do not grow by them, so that it does all the time.
func (p *planner) counts(i int) bool {
	gone := []State{Unknown, Lost, Draining}
	return p.frozen || !slices.Contains(gone, p.places[i].Verdict.State) || p.now.Sub(p.regions[i].Heard) < StaleAfter+p.in.TTL
}

// asides are which part of each region's room is for what the others have none for: of one that was lost of
// late, and all of one whose weight is nothing, while another of the tier has some.
func (p *planner) asides(all []Supply, best Tier) []regions.Permille {
	out, some := make([]regions.Permille, len(all)), false
	for i, have := range all {
		some = some || have.Tier == best && p.weights[i] > 0
	}
	for i := range out {
		if out[i] = p.places[i].Verdict.Aside; some && p.weights[i] == 0 {
			out[i] = regions.Whole
		}
	}
	return out
}

// weights are the regions' by operators' words.
func weights(places []Place, orders *override.Standing) []regions.Permille {
	out := make([]regions.Permille, len(places))
	for i, x := range places {
		out[i] = regions.Whole
		if o := orders.Weighed(x.ID); o != nil {
			out[i] = o.Weight
		}
	}
	return out
}

// best is the best tier that any region is in.
func (s *Service) best() Tier {
	best := Absent
	for _, have := range s.Supply {
		best = min(best, have.Tier)
	}
	return best
}
