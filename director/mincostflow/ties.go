package mincostflow

// arc joins a group to a region. loss is its cost, excluding the region's price.
type arc struct {
	group, at int32
	loss      int64
}

// breakTies chooses, among the optimal solutions, the one that leaves the spare capacity in the regions with the
// highest indices. Otherwise the order of pivots would decide, and a change elsewhere in the fleet could move load
// between two equally distant regions.
//
// It continues the simplex method as if each region cost infinitesimally more than the one before it. That part of
// a region's price is the index of its [tree.outlet], so it needs no bits in the costs. The prices do not change.
func (t *tree) breakTies() {
	tied := t.tiedArcs()
	for moved := len(tied) > 0; moved; {
		moved = false
		for _, a := range tied {
			if t.outlet(a.at) < t.outlet(t.groups[a.group].at) {
				t.pivot(a.group, a.at, a.loss, 0)
				moved = true
			}
		}
		for at := range int32(len(t.regions)) {
			if t.price[at] == 0 && t.outlet(at) < at {
				t.pivot(t.root(), at, 0, 0)
				moved = true
			}
		}
	}
}

// tiedArcs returns the cheapest arcs of each group that has several at the current prices.
func (t *tree) tiedArcs() (tied []arc) {
	for i := range t.root() {
		g := &t.groups[i]
		if g.here+t.price[g.at] <= -t.clients[i].homeBonus() {
			continue // only the home region can be this cheap
		}
		least := t.priceArcs(i)
		before := len(tied)
		for at, value := range t.value {
			if value == least {
				tied = append(tied, arc{i, int32(at), value - t.price[at]})
			}
		}
		if len(tied) == before+1 {
			tied = tied[:before]
		}
	}
	return tied
}

// outlet returns the region whose spare capacity would absorb more demand at the given region: its ancestor just
// below the root.
func (t *tree) outlet(at int32) int32 {
	for t.nodes[at].parent != t.root() {
		at = t.groups[t.nodes[at].parent].at
	}
	return at
}
