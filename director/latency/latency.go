// Package latency estimates client-to-region RTTs from distance and measurements. It does no I/O and uses integer
// arithmetic, so all directors compute identical results.
package latency

import "github.com/rhumb-lb/rhumb/internal/core"

// The RTT estimate is linear in distance for each pair of continents ([paces]), plus the client's last mile. Tested on
// locations that were not used to fit it, this model explains 89% of RTT variance, against 78% for a single worldwide
// slope. A tenth of RTTs are over 25 ms below the estimate and a tenth are over 30 ms above it, so only measurements
// can rank regions whose estimates differ by less than that.
const (
	// fixedOverhead is the distance-independent RTT. Regions in one city measure 3 to 8 ms.
	fixedOverhead core.Micros = 6_000
	// lastMile is the assumed (not fitted) RTT of a cable access link. It is equal for all regions and only keeps
	// unmeasured ones from looking nearer than measured ones.
	lastMile core.Micros = 17_400
	// worldPace is the RTT in microseconds per 10 km, fitted over all continents.
	worldPace core.Micros = 165
)

const tenKm = 10_000 // m

// fibrePace is metres of distance per microsecond of RTT. Light travels 200 km/ms in fibre (refractive index 1.5).
const fibrePace = 100

// Confidence levels, as the fraction of RTT variance explained. A measured RTT has a higher confidence, up to
// [core.Whole].
const (
	// OfEstimate is the confidence of a distance estimate. The value is the variance explained by a single linear fit
	// to the RTTs of four cloud providers. The per-continent fit that is in use explains more, but its score comes from
	// only one provider's data.
	OfEstimate core.Permille = 760
	// OfNothing is the confidence for a cell of unknown location.
	OfNothing core.Permille = 0
)

// Estimate returns the expected RTT between a client and a region at the given locations. It is never below
// [Floor].
func Estimate(a, b core.Location) core.Micros { return spotOf(a).to(spotOf(b)).estimate() }

// spot is a location with its precomputed vector and continent.
type spot struct {
	vector
	on continent
}

func spotOf(at core.Location) spot { return spot{vectorOf(at), continentOf(at)} }

// pathEstimate is the distance and expected RTT between two locations.
type pathEstimate struct {
	metres   int64
	backbone core.Micros // RTT without the last mile
}

func (a spot) to(b spot) pathEstimate {
	metres := distance(a.vector, b.vector)
	return pathEstimate{metres, fixedOverhead + (core.Micros(metres)*pace(a.on, b.on)+tenKm/2)/tenKm}
}

func (a spot) toAll(all []spot) []pathEstimate {
	out := make([]pathEstimate, len(all))
	for j, b := range all {
		out[j] = a.to(b)
	}
	return out
}

// estimate returns the RTT including the last mile.
func (w pathEstimate) estimate() core.Micros { return lastMile + w.backbone }

// town is a [core.Town] with its path to each region.
type town struct {
	core.Town
	paths   []pathEstimate
	nearest int // index of the region with the lowest RTT
}

func townOf(t core.Town, paths []pathEstimate) town {
	out := town{Town: t, paths: paths}
	for j, w := range paths {
		if w.backbone < paths[out.nearest].backbone {
			out.nearest = j
		}
	}
	return out
}

// cellPaths returns a cell's path to each region: the distance from its centroid and the population-weighted mean
// RTT of its towns. The centroid alone would mislead, since few people live in the middle of the United States. A
// cell without towns counts as one town.
func cellPaths(c core.Cell, to []spot) (paths []pathEstimate, towns []town) {
	paths = spotOf(c.Location).toAll(to)
	if len(c.Towns) == 0 {
		return paths, []town{townOf(core.Town{At: c.Location, Share: core.Whole}, paths)}
	}
	for _, t := range c.Towns {
		towns = append(towns, townOf(t, spotOf(t.At).toAll(to)))
	}
	for j := range paths {
		var sum, people core.Micros
		for _, t := range towns {
			sum, people = sum+t.paths[j].backbone*core.Micros(t.Share), people+core.Micros(t.Share)
		}
		paths[j].backbone = sum / max(1, people)
	}
	return paths, towns
}

// Floor returns the lowest RTT possible in fibre over a distance: 10 µs per kilometre. A lower measurement means
// that one end is mislocated.
func Floor(metres int64) core.Micros { return core.Micros(metres / fibrePace) }

// Nowhere is the RTT from the unknown cell to every region: the estimate for a quarter of the Earth's
// circumference, the mean distance between random points.
const Nowhere = lastMile + fixedOverhead + 10_008*worldPace/10

// Prior estimates RTTs on demand from distance alone. Use a [Matrix] for many pairs.
type Prior struct{}

// RTT returns the estimate between a cell and a region's location, and its confidence.
func (Prior) RTT(cell core.Cell, _ core.RegionID, at core.Location) (core.Micros, core.Permille) {
	if !cell.Known {
		return Nowhere, OfNothing
	}
	paths, _ := cellPaths(cell, []spot{spotOf(at)})
	return paths[0].estimate(), OfEstimate
}
