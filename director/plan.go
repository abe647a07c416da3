package director

import (
	"iter"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Plan computes the routing table and the planner state for the next round.
func Plan(in Inputs, now time.Time) (*Table, Control) {
	p := planner{in: in, now: now, regions: in.Snapshot.Regions(), overrides: override.Stand(in.Overrides, now), hostLoad: map[core.ModelName][]core.MilliSlots{}}
	p.flows = map[*Service]*flow{}
	t := &Table{
		Made: now, TTL: in.answerLifetime(), Services: map[core.ModelName]*Service{}, Orders: p.overrides,
		cells: make(map[core.CellID]int, len(in.Cells)), pins: p.overrides.Clients(), primaryHosts: map[core.ModelName]string{},
		boundModels: map[core.ModelName]core.Residency{},
	}
	ids := make([]core.RegionID, len(p.regions))
	for i := range p.regions {
		r := &p.regions[i]
		ids[i] = r.ID
		t.Regions = append(t.Regions, Place{
			ID: r.ID, Location: r.Location, Endpoints: r.Endpoints, Verdict: p.verdict(r.ID), Geographies: r.Geographies, Restricted: r.Restricted,
		})
	}
	for i, c := range in.Cells {
		t.cells[c.ID] = i
	}
	p.places, p.rows = t.Regions, newRowMaker(ids)
	p.frozen = p.overrides.Frozen() != nil && in.Control.Basis != nil
	p.calm = !p.failingOver()
	if p.frozen {
		p.base = p.raiseCapacity(in.Control.Basis)
	} else {
		p.base = p.currentBasis()
	}
	p.control = Control{Verdicts: in.Verdicts, Shared: Shared{
		Plan: in.Control.Plan, By: in.Control.By, Basis: p.base,
		Known:  slices.DeleteFunc(updateKnown(in.Control.Known, p.regions, now), p.isRetired),
		Common: p.base.Demand.common(in.Control.Common),
		Steady: steadyRegions(in.Verdicts),
	}}
	p.control.Crashes = p.updateCrashes()
	// The higher sequence number wins when directors merge their states, so a director that knows no regions must not
	// advance its number.
	if len(p.regions) > 0 {
		p.control.Plan++
	}
	p.measure()
	p.closest, p.weights = closest(p.rtt), weights(p.places, &p.overrides)
	t.hosts = p.planHosts()
	for _, m := range p.models() {
		t.Services[m] = p.service(m, p.supply(m), nil)
	}
	for m := range p.followers() {
		if leader := t.Services[m.Follows]; leader != nil {
			leader.followed = true
		}
	}
	slices.SortFunc(p.control.Landings, Landing.compare)
	p.control.Landed = now
	if len(t.Services) > 0 {
		t.Services[core.Apex] = p.apexService(t, nil)
	}
	p.finishTables(t)
	return t, p.control
}

// planner holds the working state of one call to Plan.
type planner struct {
	in        Inputs
	now       time.Time
	overrides override.Standing
	base      *Basis
	frozen    bool    // base comes from the previous plan
	calm      bool    // chance fluctuations of load are left to spillover
	control   Control // state for the next plan
	regions   []core.Region
	places    []Place
	rows      *rowMaker
	rtt       [][]core.Micros    // per cell and region
	closest   []int              // per cell: the nearest region, -1 if there are several
	weights   []core.Permille    // per region, from operator overrides
	bounds    [][]core.Micros    // per cell and region: lower bound on rtt; nil if unknown
	ranked    ranking            // failover order of the previous service, for reuse
	flows     map[*Service]*flow // the solved splits, from which the apex is planned
	// hostLoad is the load, per model and region, assigned by hosts that have rules.
	hostLoad map[core.ModelName][]core.MilliSlots
}

// verdict returns a region's health, defaulting to Lost.
func (p *planner) verdict(id core.RegionID) Verdict {
	for _, v := range p.in.Verdicts {
		if v.Region == id {
			return v
		}
	}
	return Verdict{Region: id, State: Lost, Reason: "health not evaluated"}
}

func (p *planner) models() []core.ModelName {
	var out []core.ModelName
	for _, k := range p.control.Known {
		if k.Model != core.Apex {
			out = append(out, k.Model)
		}
	}
	for m := range p.followers() {
		out = append(out, m.Name)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// followers yields the entries that were derived from rosters.
func (p *planner) followers() iter.Seq[*core.ModelStatus] {
	return func(yield func(*core.ModelStatus) bool) {
		for _, r := range p.regions {
			for i := range r.Models {
				if r.Models[i].Follows != "" && !yield(&r.Models[i]) {
					return
				}
			}
		}
	}
}

// supply returns each region's tier, capacity and load for a model.
func (p *planner) supply(m core.ModelName) []Supply {
	out := make([]Supply, len(p.regions))
	for i := range p.regions {
		out[i].Tier = Absent
		if p.places[i].addressable() {
			out[i] = p.supplyOf(i, m)
		}
	}
	p.markPooled(m, out)
	return out
}

func (p *planner) supplyOf(i int, m core.ModelName) Supply {
	v := p.places[i].Verdict
	ms := p.regions[i].Model(m)
	if ms == nil {
		if !p.knows(p.regions[i].ID, m) {
			return Supply{Tier: Absent}
		}
		return Supply{Tier: tier(v, false)}
	}
	have, can, now := p.base.of(p.regions[i].ID, m), capacityOf(ms), loadOf(ms)
	if p.frozen { // smoothed load is local to each director, and frozen plans must agree
		have.Lasting = have.Load
		have.Mean = have.Load
	}
	scale := func(slots core.MilliSlots) core.MilliSlots {
		return slots * core.MilliSlots(v.Confidence) / core.MilliSlots(core.Whole)
	}
	crashes := p.crashesOf(p.regions[i].ID, ms)
	return Supply{
		Tier: tier(v, ms.Pods.Taking() > 0), Capacity: scale(have.Capacity), Load: have.Load, Lasting: have.Lasting,
		Now: now, Free: max(0, scale(can)-now-slotsOf(ms.LowInFlight)), Wait: have.Wait, Residence: have.Residence,
		Failing: ms.Failing, TTFT: ms.StartSpeed.Took, Slowdown: have.Slowdown, lull: have.Lasting - have.Mean,
		Aside: crashes.aside(p.now, p.in.Hold), Crashes: crashes.Count,
		status: ms, pods: int64(ms.Pods.Taking()), hasLearnedSlots: ms.SlotsSource == core.SlotsLearned,
		backlog:     ms.LowQueued > 0,
		usesCaches:  ms.StickyShare > 0 || ms.CacheHits > ms.CacheQueries/2,
		stillServes: v.State == Draining && v.Confidence > 0 && ms.Pods.Taking() > 0,
	}
}

// isRetired reports whether an operator has retired a known model.
func (p *planner) isRetired(k Known) bool {
	pin := p.overrides.Pinned(k.Model)
	return pin != nil && pin.Retires()
}

func (p *planner) knows(id core.RegionID, m core.ModelName) bool {
	_, ok := slices.BinarySearchFunc(p.control.Known, Known{Region: id, Model: m}, Known.compare)
	return ok
}

func tier(v Verdict, pods bool) Tier {
	switch {
	case v.State == Draining:
		return Closed
	case v.State == Lost && !v.presumedUp() || v.State == Unknown:
		return Silent
	case !pods:
		return Empty
	case v.State == Leaving || v.Confidence == 0 || v.Expired:
		return Shaky
	default:
		return Fit
	}
}

// service splits a model's load over the regions and builds each cell's row: its assignment of hash buckets to regions
// and its failover order. h is the host whose rules apply, or nil.
func (p *planner) service(m core.ModelName, supply []Supply, h *Host) *Service {
	demoteFailing(supply)
	s := p.newService(m, supply, h)
	best := s.best()
	if best == Absent {
		return s
	}
	slowdowns := slowdownsOf(supply)
	f := p.flow(s, best, slowdowns)
	f.raiseLimits = func(f *flow, limits []microSlots) { p.keepClients(s, f, limits) }
	f.solve()
	f.applyWeights(p.weights)
	if slowdowns != nil {
		byDistance := p.flow(s, best, nil)
		byDistance.start()
		f.keepTrials(byDistance.x, slowdowns)
	}
	if h == nil && m != core.Apex {
		p.updateExpectedShares(m, &f)
	}
	planned := f.planned()
	for i := range supply {
		own := func(common microSlots) core.MilliSlots { return f.speed.denormalize(i, common).milli() }
		supply[i].Home, supply[i].Given, supply[i].Planned = own(f.home[i]), own(f.load[i]), own(planned[i])
	}
	s.ttl = p.chooseTTL(s)
	ranked := p.rank(s, f.cost)
	for c := range p.in.Cells {
		s.rows[c] = p.newRow(s, c, f.x[c], &f, ranked[c])
	}
	p.planExploration(s, &f)
	p.flows[s] = &f
	return s
}

// newService returns a service whose rows are still empty.
func (p *planner) newService(m core.ModelName, supply []Supply, h *Host) *Service {
	s := &Service{Model: m, Supply: supply, pinned: -1, host: h, holders: holdersOf(supply)}
	if h != nil {
		s.Residency = h.Residency(p.in.Hosts, m)
	}
	best := s.best()
	if pin := p.overrides.Pinned(m); pin != nil && best <= Shaky {
		if i := indexOf(p.places, pin.Region); i >= 0 && supply[i].Tier == best {
			s.pinned = i
		}
	}
	s.AllLost = best == Empty || best == Silent || best < Silent && keepsLastView(p.places)
	s.Barred = best == Closed
	s.rows = make([]row, len(p.in.Cells))
	return s
}

// newRow returns the row of cell c for a split over the regions.
func (p *planner) newRow(s *Service, c int, parts []part, f *flow, ranked []uint16) row {
	b := p.divide(parts)
	r := row{buckets: b.draw, sum: b.sum, ranked: ranked, rtt: p.rtt[c], pure: b.turns == nil}
	r.holds = s.holders != nil && s.pinned < 0 && !(r.pure && slices.Contains(f.nearest(c), int(r.buckets[0])))
	if r.pure {
		return r
	}
	// The answers of resolvers without a client subnet rotate among the cell's regions. A split that is only due to equal RTTs is not
	// worth that if the cell's location is unknown, or if clients would lose their caches.
	isKnown := p.in.Cells[c].Known
	usesCaches := slices.ContainsFunc(parts, func(x part) bool { return s.Supply[x.Region].usesCaches })
	rotates := isKnown && !(usesCaches && isTie(parts, f.cost[c])) || p.isWeighted(s, c, f)
	if rotates {
		r.turns = b.turns
	}
	if rotates != isKnown {
		r.sum = ^b.sum // the answers differ from the cell's usual ones for this split, so the table's hash must too
	}
	return r
}

// divide converts a cell's per-region load into hash buckets, which assign each client to one region.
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

// flow sets up the problem of splitting a service's load over the regions of the best tier. slowdowns, if not nil,
// are added to the RTTs.
func (p *planner) flow(s *Service, best Tier, slowdowns []core.Micros) flow {
	n := len(s.Supply)
	speed := relativeSpeeds(s.Supply, best)
	f := flow{speed: speed, cost: p.rtt, closest: p.closest, usable: make([]bool, n), reserved: p.reservedFractions(s.Supply, best), cap: make([]microSlots, n), hostLoad: make([]microSlots, n), deviation: make([]microSlots, n), slots: make([]microSlots, n)}
	if slowdowns != nil {
		f.cost, f.closest = withSlowdowns(p.rtt, slowdowns), nil
	}
	var total core.MilliSlots
	open := p.admitFractions(s.Supply, best, f.reserved)
	_, first := s.foremost()
	for i, have := range s.Supply {
		pinAllows := s.pinned < 0 || s.pinned == i
		f.usable[i] = have.precedence() == first && pinAllows
		f.slots[i] = speed.normalize(i, micro(have.Capacity))
		// A negative deviation leaves room even in a region that sheds everything, and fill needs a weight to use it.
		f.cap[i] = max(1, f.slots[i].part(open[i]))
		if p.countsAsDemand(i) {
			total += speed.normalize(i, micro(have.Lasting)).milli() // spikes are over before clients can move
		}
	}
	if best == Silent {
		p.excludeEarlierLosses(f.usable)
	}
	f.steadyShares = steadyShares(s.Supply, f.usable)
	if h := s.host; h != nil {
		if s.hasPolicy() {
			p.applyPolicy(h, &f, slowdowns)
		}
		f.demand = p.base.Demand.spread(h.demandKey(s.Model), p.in.Cells, core.MilliSlots(mulDiv(int64(total), p.base.Demand.Hosts[h.Label], million)))
	} else {
		p.setDefaultDemand(s, &f, total)
	}
	for i, given := range p.hostLoad[s.Model] {
		f.hostLoad[i] = speed.normalize(i, micro(given))
	}
	return f
}

// setDefaultDemand sets f's demand to the load not covered by host rules, and sets each region's deviation: the
// load that it receives beyond the plan's expectation.
func (p *planner) setDefaultDemand(s *Service, f *flow, total core.MilliSlots) {
	left := int64(million)
	for i := range p.in.Hosts {
		if h := &p.in.Hosts[i]; (h.Model == s.Model || h.Model == core.Apex) && s.Model != core.Apex {
			left -= p.base.Demand.Hosts[h.Label]
		}
	}
	f.demand = p.base.Demand.spread(s.Model, p.in.Cells, core.MilliSlots(mulDiv(int64(total), max(0, left), million)))
	var all, missing microSlots
	for i, ok := range f.usable {
		if ok {
			f.deviation[i] = microSlots(int64(micro(total)) / million * p.base.of(p.places[i].ID, s.Model).Stray)
			all, missing = all+f.deviation[i], missing+max(0, -f.deviation[i])
		}
	}
	if all >= 0 {
		return
	}
	// The deviations must sum to zero, but their sum is negative because some of the surplus was in regions that are
	// now ineligible. Shrink the negative deviations to make up for it.
	for i, stray := range f.deviation {
		if stray < 0 {
			f.deviation[i] += microSlots(mulDiv(int64(-stray), int64(-all), int64(missing)))
		}
	}
}

// countsAsDemand reports whether a region's load counts as demand. A lost region's load counts for one TTL, as
// the best estimate of what its clients will bring elsewhere. It always counts in a frozen plan, where the other
// regions' loads are not updated.
func (p *planner) countsAsDemand(i int) bool {
	gone := []State{Unknown, Lost, Draining}
	return p.frozen || p.places[i].Verdict.presumedUp() || !slices.Contains(gone, p.places[i].Verdict.State) || p.now.Sub(p.regions[i].Heard) < StaleAfter+p.in.answerLifetime()
}

// reservedFractions returns the fraction of each region's capacity used only for overflow, because of a recent loss,
// crashes, failed requests or a zero weight. Zero weights are ignored if every region of the best tier has one.
func (p *planner) reservedFractions(all []Supply, best Tier) []core.Permille {
	out, some := make([]core.Permille, len(all)), false
	for i, have := range all {
		some = some || have.Tier == best && p.weights[i] > 0
	}
	for i := range out {
		if out[i] = max(p.places[i].Verdict.Aside, all[i].Aside, all[i].Failing); some && p.weights[i] == 0 {
			out[i] = core.Whole
		}
	}
	return out
}

// weights returns each region's override weight, defaulting to 100%.
func weights(places []Place, overrides *override.Standing) []core.Permille {
	out := make([]core.Permille, len(places))
	for i, x := range places {
		out[i] = core.Whole
		if o := overrides.Weighed(x.ID); o != nil {
			out[i] = o.Weight
		}
	}
	return out
}

// best returns the best tier of any region.
func (s *Service) best() Tier {
	tier, _ := s.foremost()
	return tier
}

// foremost returns the tier and the precedence of the regions that get the service's traffic.
func (s *Service) foremost() (Tier, precedence) {
	tier, first := Absent, Absent.precedence()
	for i := range s.Supply {
		if have := &s.Supply[i]; have.precedence() < first {
			tier, first = have.Tier, have.precedence()
		}
	}
	return tier, first
}
