package mesh

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// oneSidedError is the relative error (10%) assigned to an RTT that only one of the two regions
	// measured. The other region has not confirmed such an RTT, so it is trusted no more than the best
	// estimate from coordinates.
	oneSidedError core.Permille = 100
	// twoSidedError is the minimum relative error (3%) assigned to an RTT that both regions measured.
	// It reflects normal variation: in cloud networks, the 95th percentile of a path's RTT is 3% above
	// the median.
	twoSidedError core.Permille = 30
)

// Said is a coordinate record published by an agent of a region.
type Said struct {
	Region core.RegionID
	Coord  *wire.Coord
}

// site merges the records of all agents in a region.
type site struct {
	id       core.RegionID
	hash     uint32
	measured map[uint32]core.Micros // minimum RTT by peer region hash
	coord    *wire.Coord            // from the agent with the lowest error
}

// Trips returns the RTT for every pair of regions in the given records, in deterministic order. If
// both sides measured a pair, the larger value is used, so a region cannot make itself look closer
// and third parties have no influence. An unmeasured pair is estimated from the two regions'
// coordinates and gets the larger of their errors.
func Trips(all []Said) []core.Trip {
	sites := sitesOf(all)
	var out []core.Trip
	for i := range sites {
		for j := i + 1; j < len(sites); j++ {
			a, b := &sites[i], &sites[j]
			t := core.Trip{A: a.id, B: b.id}
			there, back := a.measured[b.hash], b.measured[a.hash]
			switch longer := max(there, back); {
			case there > 0 && back > 0:
				t.RTT, t.Error = longer, max(twoSidedError, core.Permille(max(0, longer-min(there, back)-minRTTChange)*core.Micros(core.Whole)/longer))
			case longer > 0:
				t.RTT, t.Error = longer, oneSidedError
			default:
				t.RTT, t.Error = estimateRTT(a.coord, b.coord), core.Permille(min(max(a.coord.GetError(), b.coord.GetError(), uint32(oneSidedError)), uint32(core.Whole)))
			}
			out = append(out, t)
		}
	}
	return out
}

// sitesOf merges the records by region.
func sitesOf(all []Said) []site {
	byID := map[core.RegionID]*site{}
	hashes := map[uint32]int{}
	for _, s := range all {
		x := byID[s.Region]
		if x == nil {
			x = &site{id: s.Region, hash: wire.RegionHash(s.Region), measured: map[uint32]core.Micros{}, coord: s.Coord}
			byID[s.Region] = x
			hashes[x.hash]++
		}
		if s.Coord.GetError() < x.coord.GetError() {
			x.coord = s.Coord
		}
		for i, to := range s.Coord.GetRegions() {
			rtt := max(1, core.Micros(s.Coord.GetRtt()[i]))
			if have, ok := x.measured[to]; !ok || rtt < have {
				x.measured[to] = rtt
			}
		}
	}
	out := make([]site, 0, len(byID))
	for _, x := range byID {
		// If several regions have a hash, it is unknown which of them was measured.
		maps.DeleteFunc(x.measured, func(hash uint32, _ core.Micros) bool { return hashes[hash] > 1 })
		out = append(out, *x)
	}
	slices.SortFunc(out, func(a, b site) int { return cmp.Compare(a.id, b.id) })
	return out
}

// euclidean returns the Euclidean distance between two coordinates, excluding heights. The integer
// sum is exact and Sqrt rounds identically everywhere, so all members agree.
func euclidean(a, b *wire.Coord) int64 {
	var squares int64
	for i, v := range a.GetAt() {
		d := int64(v) - int64(b.GetAt()[i])
		squares += d * d
	}
	return int64(math.Sqrt(float64(squares)))
}

// estimateRTT estimates the RTT between two coordinates.
func estimateRTT(a, b *wire.Coord) core.Micros {
	raw := euclidean(a, b) + int64(a.GetHeight()) + int64(b.GetHeight())
	if adjusted := raw + int64(a.GetAdjustment()) + int64(b.GetAdjustment()); adjusted > 0 {
		raw = adjusted
	}
	return core.Micros(max(1, raw))
}
