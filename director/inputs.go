package director

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// Inputs is everything that a plan is made from. All directors that hold equal
// inputs make byte-equal tables.
type Inputs struct {
	Snapshot regions.Snapshot
	// Probes are this director's own probes of the regions' endpoints.
	Probes []Probe
	// Others are the last words of the other directors that were heard of late.
	Others []Sight
	// Verdicts are what [Judge] makes of the inputs. [Plan] needs one for each
	// region of the snapshot.
	Verdicts []Verdict
	// Cells are sorted by ID and hold at least the unknown cell.
	Cells   []regions.Cell
	Latency Latency
	Demand  Demand
	Control Control
	// Hosts are those names of the zone that have rules of their own.
	Hosts []Host
	// Overrides are the operators' words, whether they hold or not.
	Overrides []override.Override
	// TTL is how long an answer may be kept by the asker.
	TTL time.Duration
	// Hold is for how long a region is held after it was lost once; 0 never holds one.
	Hold time.Duration
	// Settled asks for the plan of later, when clients have followed: regions that are full now
	// get as many new ones as others.
	Settled bool
}

// Latency tells how far clients are from regions.
type Latency interface {
	// RTT is the round-trip time between a cell's clients and a region, and how
	// much it is to be trusted. Where the cell's place is not known it is the
	// same for all regions.
	RTT(cell regions.Cell, region regions.ID, at regions.Location) (regions.Micros, regions.Permille)
}

// matrix is a [Latency] that has all round-trip times at hand: asked for one by one, those of a
// hundred regions take half of the time of a plan.
type matrix interface {
	Rows(cells []regions.Cell, places []regions.ID, at []regions.Location) [][]regions.Micros
	// Bounds are the shortest times that there may be in truth, in the same order; nil of cells where
	// nobody could find out.
	Bounds() [][]regions.Micros
}

func (p *planner) measure() {
	if l, ok := p.in.Latency.(matrix); ok {
		at := make([]regions.Location, len(p.places))
		for r := range p.places {
			at[r] = p.places[r].Location
		}
		if p.rtt = l.Rows(p.in.Cells, p.rows.ids, at); p.rtt != nil {
			p.bounds = l.Bounds()
			return
		}
	}
	p.rtt = make([][]regions.Micros, len(p.in.Cells))
	for c, cell := range p.in.Cells {
		p.rtt[c] = make([]regions.Micros, len(p.places))
		for r, place := range p.places {
			p.rtt[c][r], _ = p.in.Latency.RTT(cell, place.ID, place.Location)
		}
	}
}

// closest finds the region at the least cost from each cell, -1 where there are several. It is the same
// for all models, and to look for it takes half of the time of a plan for twenty.
func closest(cost [][]regions.Micros) []int {
	out := make([]int, len(cost))
	for c, all := range cost {
		least := regions.Micros(math.MaxInt64)
		for r, x := range all {
			switch {
			case x < least:
				least, out[c] = x, r
			case x == least:
				out[c] = -1
			}
		}
	}
	return out
}

// Demand is where requests come from, as measured of late. The numbers are
// weights: only their proportions matter, and a model's total load is taken
// from the snapshot.
type Demand struct {
	// Cells counts recent decisions per model and cell.
	Cells map[regions.ModelName]map[regions.CellID]int64
	// Mix counts recent arrivals per model over all regions. The apex follows
	// it.
	Mix map[regions.ModelName]int64
	// Hosts are which part of the questions for a model, in millionths, is asked for a host of
	// the zone with rules of its own, by label. Cells has from where, under [Host.Key].
	Hosts map[string]int64
	// Came counts recent arrivals per model and region, of clients and not of other regions.
	Came map[regions.ModelName]map[regions.ID]int64
}

// Sight is how another director sees the regions.
type Sight struct {
	Heard time.Time
	Has   []regions.ID // and has not lost of late
}

// Probe is what this director's own probes of one region's endpoint say: whether the
// region's agents answer there. How the region does they say in the same answer, which is in
// the snapshot.
type Probe struct {
	Region   regions.ID
	Failed   int  // in a row, 0 after an answer
	Answered int  // in a row, 0 after a failure
	Ever     bool // it has answered at least once
}
