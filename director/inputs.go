package director

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Inputs is everything a plan depends on. Equal inputs give identical tables on all directors.
type Inputs struct {
	Snapshot core.Snapshot `json:"Snapshot"`
	// Probes are this director's own probes of the regions' endpoints.
	Probes []Probe `json:"Probes"`
	// Others are the recent health views of peer directors.
	Others []Sight `json:"Others"`
	// Verdicts is the result of [Judge]. [Plan] needs one for each region in the snapshot.
	Verdicts []Verdict `json:"Verdicts"`
	// Cells are sorted by ID and hold at least the unknown cell.
	Cells   []core.Cell `json:"Cells"`
	Latency Latency     `json:"Latency"`
	Demand  Demand      `json:"Demand"`
	Control Control     `json:"Control"`
	// Hosts are the zone's names that have routing rules.
	Hosts []Host `json:"Hosts"`
	// Overrides are all operator overrides, active or not.
	Overrides []override.Override `json:"Overrides"`
	// TTL is the maximum TTL of answers.
	TTL time.Duration `json:"TTL"`
	// Hold is the hold-down time: how long a region takes only overflow traffic after it recovers from its first
	// outage; 0 disables hold-down.
	Hold time.Duration `json:"Hold"`
	// Settled requests the plan that would apply once traffic has followed it. It turns off load shedding, which only
	// corrects temporary overloads; see [planner.admitFractions].
	Settled bool `json:"Settled"`
}

// Latency estimates RTTs between clients and regions.
type Latency interface {
	// RTT returns the round-trip time between a cell and a region, and its confidence. A cell of unknown location
	// has the same RTT to all regions.
	RTT(cell core.Cell, region core.RegionID, at core.Location) (core.Micros, core.Permille)
	// Rows returns all RTTs by cell and region, or nil if it has no such table. Looking up each pair takes half of the
	// planning time in a fleet of 100 regions.
	Rows(cells []core.Cell, places []core.RegionID, at []core.Location) [][]core.Micros
	// Bounds returns lower bounds on the RTTs, in the order of Rows. A row is nil if its cell has no clients that can
	// be sent to another region to measure the RTT.
	Bounds() [][]core.Micros
}

// measure sets p.rtt and, if the latency source has them, p.bounds.
func (p *planner) measure() {
	at := make([]core.Location, len(p.places))
	for r := range p.places {
		at[r] = p.places[r].Location
	}
	if p.rtt = p.in.Latency.Rows(p.in.Cells, p.rows.ids, at); p.rtt != nil {
		p.bounds = p.in.Latency.Bounds()
		return
	}
	p.rtt = make([][]core.Micros, len(p.in.Cells))
	for c, cell := range p.in.Cells {
		p.rtt[c] = make([]core.Micros, len(p.places))
		for r, place := range p.places {
			p.rtt[c][r], _ = p.in.Latency.RTT(cell, place.ID, place.Location)
		}
	}
}

// closest returns each cell's cheapest region, or -1 on a tie. It is computed once per plan: repeating it for
// twenty models takes half of the planning time.
func closest(cost [][]core.Micros) []int {
	out := make([]int, len(cost))
	for c, all := range cost {
		least := core.Micros(math.MaxInt64)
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

// Demand describes where recent requests came from. Only proportions matter; total load comes from the snapshot.
type Demand struct {
	// Cells counts recent decisions per model and cell.
	Cells map[core.ModelName]map[core.CellID]int64 `json:"Cells"`
	// Mix counts recent requests per model in all regions.
	Mix map[core.ModelName]int64 `json:"Mix"`
	// Hosts maps each host with rules to its share of a model's queries, in millionths. Its per-cell counts are in
	// Cells under [Host.Key].
	Hosts map[string]int64 `json:"Hosts"`
	// Came counts recent requests per model and region, excluding spillover.
	Came map[core.ModelName]map[core.RegionID]int64 `json:"Came"`
	// Uses says which models each cell uses, and so routes the apex. It counts recent requests per model and cell, in
	// thousandths and with a limit for each client prefix, and never lookups.
	Uses map[core.ModelName]map[core.CellID]int64 `json:"Uses,omitempty"`
}

// Sight is a peer director's view of region health.
type Sight struct {
	Heard time.Time       `json:"Heard"`
	Has   []core.RegionID `json:"Has"` // regions it reaches and has not recently lost
}

// Probe summarizes this director's probes of a region's endpoint. The status in a probe response goes into the
// snapshot.
type Probe struct {
	Region   core.RegionID `json:"Region"`
	Failed   int           `json:"Failed"`   // consecutive failures
	Answered int           `json:"Answered"` // consecutive successes
	Ever     bool          `json:"Ever"`     // at least one probe has succeeded
	Refused  bool          `json:"Refused"`  // the latest probe's connection was refused, or broken
	// Expired means that the region's certificate has expired, so that it gets no changes to keys.
	Expired bool `json:"Expired,omitempty"`
}
