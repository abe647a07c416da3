package director

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// minDiverted is the smallest diverted load that is reported. A smaller one is the fading trace of a few old requests,
// which should not keep a pod running.
const minDiverted core.MilliSlots = 100

// maxCellCount caps a cell's request count, so that forged counts cannot overflow a sum.
const maxCellCount = 1 << 40

// Diversion holds, by region and model, the load that a plan sends to other regions only because the region has too few
// pods or is in hold-down.
type Diversion map[core.RegionID]map[core.ModelName]core.MilliSlots

// Fill sets [core.SpillRow.Diverted] in each row.
func (d Diversion) Fill(rows []core.SpillRow) {
	for i := range rows {
		rows[i].Diverted = d[rows[i].Source][rows[i].Model]
	}
}

// Diverted returns the load that table t, which was planned from in, diverts from each region. A region's gateway never
// sees those requests, so without this figure its autoscaler would not add the pods that they need.
//
// It plans again as if every region had unlimited pods, and compares the two plans cell by cell. Routing rules, drains
// and weights therefore apply: a region has no demand from clients that it would not be given anyway.
func Diverted(t *Table, in Inputs) Diversion {
	if !t.lacksCapacity() {
		return nil
	}
	ideal, _ := Plan(withUnlimitedPods(in), t.Made)
	out := Diversion{}
	for _, m := range t.Models() {
		var total microSlots
		for _, have := range t.Services[m].Supply {
			if have.Tier <= Empty {
				total += micro(have.Load)
			}
		}
		if total == 0 {
			continue
		}
		diverted, left := make([]microSlots, len(t.Regions)), int64(million)
		for i := range in.Hosts {
			if h := &in.Hosts[i]; h.Model == m || h.Model == core.Apex {
				part := in.Demand.Hosts[h.Label]
				left -= part
				addDiverted(diverted, t.At(h.Label), ideal.At(h.Label), m, in.Cells, in.Demand.Cells[h.demandKey(m)], total.part(part))
			}
		}
		addDiverted(diverted, t, ideal, m, in.Cells, in.origins(m), total.part(max(0, left)))
		for r, load := range diverted {
			if id := t.Regions[r].ID; load.milli() >= minDiverted {
				if out[id] == nil {
					out[id] = map[core.ModelName]core.MilliSlots{}
				}
				out[id][m] = min(load.milli(), core.Slots(maxSequences))
			}
		}
	}
	return out
}

// origins returns the best estimate of where a model's clients are, as counts by cell.
//
// That is normally the planner's demand, which agents count. Agents report no locations if they have few requests or a
// load balancer hides client addresses, and the director's own query counts are then used. A model can also have load
// but no counts, because its clients name a LoRA adapter or resolve the zone's apex. The counts of all models stand in.
func (in *Inputs) origins(m core.ModelName) map[core.CellID]int64 {
	planned, asked := in.Demand.Cells, in.Control.Asked.Cells
	for _, counts := range []map[core.CellID]int64{planned[m], asked[m]} {
		if locatesMost(counts) {
			return counts
		}
	}
	for _, byModel := range []map[core.ModelName]map[core.CellID]int64{planned, asked} {
		all := map[core.CellID]int64{}
		for _, cells := range byModel {
			for c, n := range cells {
				all[c] += min(n, maxCellCount)
			}
		}
		if locatesMost(all) {
			return all
		}
	}
	return planned[m]
}

// locatesMost reports whether more than three quarters of the counted clients have a known location.
func locatesMost(counts map[core.CellID]int64) bool {
	var all int64
	for _, n := range counts {
		all += min(n, maxCellCount)
	}
	return 4*min(counts[core.UnknownCell], maxCellCount) < all
}

// lacksCapacity reports whether some region may be getting less load than it would with more pods.
func (t *Table) lacksCapacity() bool {
	for _, s := range t.Services {
		for i, have := range s.Supply {
			if have.Tier == Empty || have.Tier == Fit && (have.Given < have.Home || max(t.Regions[i].Verdict.Aside, have.Aside) > 0) {
				return true
			}
		}
	}
	for _, own := range t.hosts {
		if own.lacksCapacity() {
			return true
		}
	}
	return false
}

// withUnlimitedPods returns a copy of in in which every region has ample capacity for each of its models, and none is
// in hold-down.
func withUnlimitedPods(in Inputs) Inputs {
	reports := slices.Clone(in.Snapshot.Reports)
	for i := range reports {
		status := *reports[i].Status
		status.Models = slices.Clone(status.Models)
		for j := range status.Models {
			status.Models[j].Slots, status.Models[j].Pods = core.Slots(maxSequences), core.PodCounts{Ready: 1}
		}
		reports[i].Status = &status
	}
	in.Snapshot, in.Verdicts, in.Settled = core.NewSnapshot(reports), slices.Clone(in.Verdicts), true
	for i := range in.Verdicts {
		in.Verdicts[i].Aside = 0
	}
	in.Control.Crashes = nil
	return in
}

// addDiverted divides load among cells in proportion to their request counts. For each region, it adds to diverted the
// part that the ideal table sends there and the actual table does not.
//
// Unlike the planner, it does not assume that every cell has some demand, since no region could then scale to zero.
func addDiverted(diverted []microSlots, actual, ideal *Table, m core.ModelName, cells []core.Cell, counts map[core.CellID]int64, load microSlots) {
	var all int64
	for _, n := range counts {
		all += min(n, maxCellCount)
	}
	got, want := actual.Services[m], ideal.Services[m]
	if got == nil || want == nil || all == 0 {
		return
	}
	missing := make([]int64, len(diverted)) // hash buckets, by region
	for id, n := range counts {
		c, ok := actual.Cell(id)
		if !ok || !cells[c].Known && !got.hasPolicy() { // no region is nearer than another to a client of unknown location
			continue
		}
		from, to := want.rows[c].buckets, got.rows[c].buckets
		if from == nil || to == nil {
			continue
		}
		clear(missing)
		for b := range rowEntries {
			missing[from[b]]++
			missing[to[b]]--
		}
		share := mulDiv(int64(load), min(n, maxCellCount), all)
		for r, buckets := range missing {
			if buckets > 0 {
				diverted[r] += microSlots(mulDiv(share, buckets, rowEntries))
			}
		}
	}
}
