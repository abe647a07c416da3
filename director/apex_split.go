package director

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// cellSplit divides one cell's clients of the apex among regions. A client sends all its requests to one region, so the
// split has to suit all the models that the cell uses. With one model, it is that model's.
type cellSplit struct {
	cell   int
	start  []part        // the split of an idle fleet, in millionths
	shares []part        // in millionths
	usable []bool        // per region
	cost   []core.Micros // per region
	uses   []use
	moved  *move // the first move, or nil
}

// move records why clients of the apex have left a region.
type move struct {
	from int
	// service and row are the plan that they follow. Both are nil if the region does not serve most of their requests.
	service *Service
	row     *row
}

// follow moves the cell's clients as the plans of its models call for.
func (s *cellSplit) follow(uses []use) {
	s.uses = uses
	s.shares = slices.Clone(s.start)
	for _, start := range s.start {
		s.goDirect(start)
	}
	var mostRequests int64
	for _, u := range uses {
		mostRequests = max(mostRequests, u.estimated)
	}
	for i := range uses {
		byRequests := mulDiv(uses[i].estimated, million, mostRequests)
		byWork := mulDiv(uses[i].work(), million, max(1, uses[0].work()))
		s.relieve(i, ramp(max(byRequests, byWork), ignoredUse, fullUse))
	}
	s.shares = slices.DeleteFunc(s.shares, func(x part) bool { return x.Amount == 0 })
	s.takeRoom()
}

// goDirect moves clients from a region that would forward most of their requests to the regions that serve those.
func (s *cellSplit) goDirect(from part) {
	var targets []part
	for _, u := range s.uses {
		for _, to := range u.planned {
			if !u.flow.usable[from.Region] && s.usable[to.Region] {
				targets = addTo(targets, to.Region, to.Amount.part(u.counted))
			}
		}
	}
	var leaving int64
	for i, to := range targets {
		pull := ramp(s.savedHops(from.Region, to.Region), directFrom, directAll)
		targets[i].Amount = to.Amount.part(pull)
		leaving = max(leaving, pull)
	}
	for _, to := range inMillionths(targets) {
		s.shift(move{from: from.Region}, to.Region, from.Amount.part(leaving).part(int64(to.Amount)))
	}
}

// savedHops returns the share of the cell's requests that a move spares a hop, less the share to which it adds one.
func (s *cellSplit) savedHops(from, to int) (share int64) {
	for _, u := range s.uses {
		if u.flow.usable[to] {
			share += u.counted
		}
		if u.flow.usable[from] {
			share -= u.counted
		}
	}
	return share
}

// relieve moves clients from the regions where the model of uses[i] is full, slow or failing, to those that its own plan
// prefers. influence is the part of the excess to move, in millionths. The models that the cell uses more can object.
func (s *cellSplit) relieve(i int, influence int64) {
	u := &s.uses[i]
	for _, from := range s.shares { // a region that is added meanwhile has no excess
		excess := max(0, -s.spare(u, from.Region)).part(influence)
		if excess == 0 {
			continue
		}
		for _, to := range u.planned {
			amount := min(excess, to.Amount-amountIn(s.shares, to.Region), s.mayMove(s.uses[:i], from.Region, to.Region))
			excess -= s.shift(move{from.Region, u.service, &u.service.rows[s.cell]}, to.Region, amount)
		}
	}
}

// mayMove returns the share of the cell that can move without overloading any of the given models, or taking their
// requests on a detour.
func (s *cellSplit) mayMove(uses []use, from, to int) microSlots {
	if !s.usable[to] {
		return 0
	}
	most := microSlots(million)
	for i := range uses {
		if !uses[i].hasPods[to] && s.cost[to] > s.cost[from] {
			return 0
		}
		most = min(most, s.spare(&uses[i], to))
	}
	return most
}

// spare returns the further share of the cell that a model can take in a region. It is negative if there is an excess.
func (s *cellSplit) spare(u *use, region int) microSlots {
	if !u.hasPods[region] {
		return million
	}
	inPlan := amountIn(u.planned, region) - amountIn(s.shares, region)
	if len(s.start) == 1 && s.start[0].Region == region {
		return inPlan // the model's plan starts here too, and has kept all that it can
	}
	return inPlan + microSlots(min(million, mulDiv(int64(u.room[region]), million, int64(u.flow.demand[s.cell]))))
}

// takeRoom deducts the load that the cell brings beyond each model's plan from the room that is left for later cells.
func (s *cellSplit) takeRoom() {
	for _, u := range s.uses {
		for _, x := range s.shares {
			beyondPlan := max(0, x.Amount-amountIn(u.planned, x.Region))
			u.room[x.Region] = max(0, u.room[x.Region]-u.flow.demand[s.cell].part(int64(beyondPlan)))
		}
	}
}

// shift moves up to the given share of the cell to a region, and returns the share that it has moved.
func (s *cellSplit) shift(m move, to int, share microSlots) microSlots {
	share = min(share, amountIn(s.shares, m.from))
	if share <= 0 {
		return 0
	}
	s.shares = addTo(s.shares, m.from, -share)
	s.shares = addTo(s.shares, to, share)
	if s.moved == nil {
		s.moved = new(m)
	}
	return share
}

// exploration returns [row.exploreTo] for the cell's row r: that of its main model, if the two have the same split.
func (s *cellSplit) exploration(r *row) uint16 {
	if len(s.uses) == 0 {
		return 0
	}
	main := &s.uses[0].service.rows[s.cell]
	if main.sum != r.sum {
		return 0
	}
	return main.exploreTo
}

// ramp returns 0 up to from and a million from to, and rises evenly between them. With a threshold instead, chance would
// move whole countries back and forth, and directors with almost equal counts would disagree.
func ramp(x, from, to int64) int64 { return (clamp(x, from, to) - from) * million / (to - from) }

// inMillionths returns a split with its amounts scaled to a sum of a million, without the empty parts.
func inMillionths(split []part) []part {
	var total microSlots
	for _, x := range split {
		total += x.Amount
	}
	var out []part
	for _, x := range split {
		if x.Amount > 0 {
			out = addTo(out, x.Region, microSlots(mulDiv(int64(x.Amount), million, int64(total))))
		}
	}
	return out
}

// amountIn returns a region's amount in a split.
func amountIn(split []part, region int) microSlots {
	for _, x := range split {
		if x.Region == region {
			return x.Amount
		}
	}
	return 0
}

// addTo adds to a region's amount in a split.
func addTo(split []part, region int, amount microSlots) []part {
	for i := range split {
		if split[i].Region == region {
			split[i].Amount += amount
			return split
		}
	}
	return append(split, part{Region: region, Amount: amount})
}
