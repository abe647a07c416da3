// Package latency says how far clients are from regions, in time: by the distance
// on the globe, and by what the regions have measured between each other. It is
// pure and computes in integers, so that every director estimates alike to the
// microsecond.
package latency

import "github.com/rhumb-lb/rhumb/regions"

// The prior is a straight line for each pair of continents ([paces]), and knows two kinds of links: the backbone
// between regions, and a client's own line before it. Tried on places that the fit did not know it explains 89 %
// of the variance of real round trips, where one line for the world explains 78 %. A tenth is more than 25 ms
// shorter, and a tenth more than 30 ms longer: where two regions differ by less, only a measurement tells them apart.
const (
	// ends is what a round trip between regions takes beside the distance: those in one town have 3 to 8 ms.
	ends regions.Micros = 6_000
	// access is what a client's own line adds. It is assumed, about that of cable, and not fitted: it is the same to
	// all regions, and only keeps one that is not measured from seeming nearer than one that is.
	access regions.Micros = 17_400
	// worldPace is the pace of all continents together.
	worldPace regions.Micros = 165
)

const tenKm = 10_000 // m

// fibrePace is how many metres of distance a round trip in fibre covers per
// microsecond: light goes 200 km per millisecond there (a refractive index of
// 1.5), and has to come back.
const fibrePace = 100

// Confidence of the values of this package: how much of the variance of
// round-trip times they explain. A measurement goes up to [regions.Whole].
const (
	// OfEstimate is the confidence of an estimate by distance: what one line explains of four clouds. The fit
	// explains more, but of one, and clients come over the cables of all.
	OfEstimate regions.Permille = 760
	// OfNothing is the confidence of the value for a cell that has no place.
	OfNothing regions.Permille = 0
)

// Estimate is the round-trip time to expect between a client and a region, by their
// places. It is never below [Floor].
func Estimate(a, b regions.Location) regions.Micros { return spotOf(a).to(spotOf(b)).estimate() }

// spot is a place, ready to be measured from.
type spot struct {
	vector
	on continent
}

func spotOf(at regions.Location) spot { return spot{vectorOf(at), continentOf(at)} }

// way is how far two places are from each other.
type way struct {
	metres   int64
	backbone regions.Micros // the round trip to expect without anybody's own line
}

func (a spot) to(b spot) way {
	metres := distance(a.vector, b.vector)
	return way{metres, ends + (regions.Micros(metres)*pace(a.on, b.on)+tenKm/2)/tenKm}
}

func (a spot) toAll(all []spot) []way {
	out := make([]way, len(all))
	for j, b := range all {
		out[j] = a.to(b)
	}
	return out
}

// estimate is the round trip to expect for a client.
func (w way) estimate() regions.Micros { return access + w.backbone }

// town is a [regions.Town] with its ways to the regions.
type town struct {
	regions.Town
	ways    []way
	nearest int // the index of the shortest
}

func townOf(t regions.Town, ways []way) town {
	out := town{Town: t, ways: ways}
	for j, w := range ways {
		if w.backbone < ways[out.nearest].backbone {
			out.nearest = j
		}
	}
	return out
}

// waysOf are those from a cell to regions: the distance from its middle, and the mean round trip of its people.
// Next to nobody lives in the middle of the United States, and a region there is not next door to them. A cell
// that has no towns is one.
func waysOf(c regions.Cell, to []spot) (ways []way, towns []town) {
	ways = spotOf(c.Location).toAll(to)
	if len(c.Towns) == 0 {
		return ways, []town{townOf(regions.Town{At: c.Location, Share: regions.Whole}, ways)}
	}
	for _, t := range c.Towns {
		towns = append(towns, townOf(t, spotOf(t.At).toAll(to)))
	}
	for j := range ways {
		var sum, people regions.Micros
		for _, t := range towns {
			sum, people = sum+t.ways[j].backbone*regions.Micros(t.Share), people+regions.Micros(t.Share)
		}
		ways[j].backbone = sum / max(1, people)
	}
	return ways, towns
}

// Floor is the shortest round trip over a distance in metres that light
// in fibre allows: 10 µs per kilometre. A measurement below it is wrong about
// where one of its ends is.
func Floor(metres int64) regions.Micros { return regions.Micros(metres / fibrePace) }

// Nowhere is the round-trip time from the unknown cell to every region: the
// estimate for a quarter of the globe's circumference, which is the mean
// distance of two random points on a sphere.
const Nowhere = access + ends + 10_008*worldPace/10

// Prior estimates every pair afresh and knows no measurement. It serves where
// there are few pairs; a [Matrix] holds many.
type Prior struct{}

// RTT is the estimate between a cell and a region that stands at the given
// place, with its confidence.
func (Prior) RTT(cell regions.Cell, _ regions.ID, at regions.Location) (regions.Micros, regions.Permille) {
	if !cell.Known {
		return Nowhere, OfNothing
	}
	ways, _ := waysOf(cell, []spot{spotOf(at)})
	return ways[0].estimate(), OfEstimate
}
