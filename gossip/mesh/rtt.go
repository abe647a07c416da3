package mesh

import (
	"cmp"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// alone is the error of a round trip that only one of the two regions has measured, so
	// that nobody contradicts it: that of Vivaldi's estimates.
	alone regions.Permille = 100
	// agreed is the least error of one that both have: packets of one path differ by 3 % in
	// cloud providers' networks (the 95th percentile over the median).
	agreed regions.Permille = 30
)

// Said is what a member of a region said of its distances.
type Said struct {
	Region regions.ID
	Coord  *wire.Coord
}

// site is what is said of one region by all its agents.
type site struct {
	id       regions.ID
	hash     uint32
	measured map[uint32]regions.Micros // the shortest, by the other's hash
	coord    *wire.Coord               // of the agent that errs least
}

// Trips are the round trips between all regions of which anything was said, in a fixed
// order. What both have measured counts as the longer of the two says, so that no region
// can make itself nearer than the other finds it; and of what two regions say of each
// other no third changes anything. Pairs of which nothing is measured are as far apart as
// their coordinates, at the least error that these have.
func Trips(all []Said) []regions.Trip {
	sites := sitesOf(all)
	var out []regions.Trip
	for i := range sites {
		for j := i + 1; j < len(sites); j++ {
			a, b := &sites[i], &sites[j]
			t := regions.Trip{A: a.id, B: b.id}
			there, back := a.measured[b.hash], b.measured[a.hash]
			switch longer := max(there, back); {
			case there > 0 && back > 0:
				t.RTT, t.Error = longer, max(agreed, regions.Permille(max(0, longer-min(there, back)-slight)*regions.Micros(regions.Whole)/longer))
			case longer > 0:
				t.RTT, t.Error = longer, alone
			default:
				t.RTT, t.Error = apart(a.coord, b.coord), regions.Permille(min(max(a.coord.GetError(), b.coord.GetError(), uint32(alone)), uint32(regions.Whole)))
			}
			out = append(out, t)
		}
	}
	return out
}

// sitesOf sums up what the agents of each region say.
func sitesOf(all []Said) []site {
	byID := map[regions.ID]*site{}
	hashes := map[uint32]int{}
	for _, s := range all {
		x := byID[s.Region]
		if x == nil {
			x = &site{id: s.Region, hash: wire.RegionHash(s.Region), measured: map[uint32]regions.Micros{}, coord: s.Coord}
			byID[s.Region] = x
			hashes[x.hash]++
		}
		if s.Coord.GetError() < x.coord.GetError() {
			x.coord = s.Coord
		}
		for i, to := range s.Coord.GetRegions() {
			rtt := max(1, regions.Micros(s.Coord.GetRtt()[i]))
			if have, ok := x.measured[to]; !ok || rtt < have {
				x.measured[to] = rtt
			}
		}
	}
	out := make([]site, 0, len(byID))
	for _, x := range byID {
		for hash, n := range hashes {
			if n > 1 { // of two names
				delete(x.measured, hash)
			}
		}
		out = append(out, *x)
	}
	slices.SortFunc(out, func(a, b site) int { return cmp.Compare(a.id, b.id) })
	return out
}

// span is the way between two points, without the lines at its ends. The sum of squares is
// exact, and a root is rounded alike everywhere, so that all members find the same.
func span(a, b *wire.Coord) int64 {
	var squares int64
	for i, v := range a.GetAt() {
		d := int64(v) - int64(b.GetAt()[i])
		squares += d * d
	}
	return int64(math.Sqrt(float64(squares)))
}

// apart is the round trip between two coordinates.
func apart(a, b *wire.Coord) regions.Micros {
	raw := span(a, b) + int64(a.GetHeight()) + int64(b.GetHeight())
	if adjusted := raw + int64(a.GetAdjustment()) + int64(b.GetAdjustment()); adjusted > 0 {
		raw = adjusted
	}
	return regions.Micros(max(1, raw))
}
