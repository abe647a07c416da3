package overview

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
)

// The number of flows listed per model. A map cannot show more than maxFlows legibly. Fleets with many models get
// fewer, down to minFlows, so that the total stays near allFlows.
const (
	minFlows = 5
	maxFlows = 80
	allFlows = 600
)

// Traffic returns each model's load and client flows under a plan. all holds the annotated regions.
func Traffic(t *director.Table, in *director.Inputs, all []adminapi.Region) []adminapi.Traffic {
	// After a loss, only DNS queries count until all live agents can be read again. A sample of that size would miss a region with 5% of the
	// clients once in 170 times.
	const enough = 100
	out := Loads(t, in, all)
	for i := range out {
		x := &out[i]
		x.Flows, x.Moves, x.Estimated = flows(t, in, core.ModelName(x.Model), enough)
	}
	return out
}

// Loads is like [Traffic], but leaves out the flows, which take most of its time.
func Loads(t *director.Table, in *director.Inputs, all []adminapi.Region) []adminapi.Traffic {
	rates, errors, loads := map[string]float64{}, map[string]float64{}, map[string]float64{}
	for _, r := range all {
		for _, m := range requestedModels(&r) {
			rates[m.Name] += describedCounts(m).clientRequests()
			errors[m.Name] += describedCounts(m).clientErrors()
			if r.Heard != "not" { // the requests in a stale status have probably ended
				loads[m.Name] += float64(m.InFlight) + float64(m.Queued)
			}
		}
	}
	out := []adminapi.Traffic{}
	for _, m := range t.Models() {
		s := t.Services[m]
		x := adminapi.Traffic{Model: string(m), Unavailable: isUnavailable(s), Rate: round(rates[string(m)]), Regions: Supplies(t, s)}
		var capacity core.MilliSlots
		for i := range s.Supply {
			capacity += usableCapacity(s, i)
		}
		x.Capacity, x.Load = slots(capacity), loads[x.Model]
		x.Errors = round(errors[x.Model])
		x.Unlisted = !slices.ContainsFunc(in.Snapshot.Regions(), func(r core.Region) bool { return r.Model(m) != nil })
		out = append(out, x)
	}
	return out
}

// Supplies returns the capacity and load of each region that has a model.
func Supplies(t *director.Table, s *director.Service) []adminapi.Supply {
	out := []adminapi.Supply{}
	for i, have := range s.Supply {
		if have.Tier != director.Absent {
			out = append(out, adminapi.Supply{
				Region: string(t.Regions[i].ID), Capacity: slots(have.Capacity), Load: slots(have.Load), Planned: slots(have.Planned),
			})
		}
	}
	return out
}

// isUnavailable reports whether no region that accepts new clients has a pod for the service.
func isUnavailable(s *director.Service) bool {
	return !slices.ContainsFunc(s.Supply, func(have director.Supply) bool { return have.Tier <= director.Shaky })
}

// usableCapacity returns the capacity of region i if the plan may send clients there, and otherwise 0. Regions that are
// leaving or unreachable are used only if none is ready.
func usableCapacity(s *director.Service, i int) core.MilliSlots {
	have := s.Supply[i]
	isFit := func(x director.Supply) bool { return x.Tier == director.Fit }
	if isFit(have) || have.Tier == director.Shaky && !slices.ContainsFunc(s.Supply, isFit) {
		return have.Capacity
	}
	return 0
}

// cellShares returns each cell's fraction of a model's recent requests, indexed like in.Cells. If no recent request
// came from a known location, or there are fewer than fewest, it returns the cells' fractions of the population, and estimated is set.
func cellShares(in *director.Inputs, m core.ModelName, fewest float64) (shares []float64, estimated bool) {
	var requests, people float64
	estimated = true
	for _, c := range in.Cells {
		n := in.Demand.Cells[m][c.ID]
		requests += float64(n)
		people += float64(c.Weight)
		estimated = estimated && (n == 0 || !c.Known)
	}
	estimated = estimated || requests < fewest
	shares = make([]float64, len(in.Cells))
	for i, c := range in.Cells {
		if estimated {
			shares[i] = float64(c.Weight) / max(1, people)
		} else {
			shares[i] = float64(in.Demand.Cells[m][c.ID]) / requests
		}
	}
	return shares, estimated
}

// Places returns the largest known locations of a model's recent clients.
func Places(in *director.Inputs, m core.ModelName) (out []peaks.Place) {
	const most = 16
	shares, estimated := cellShares(in, m, 0)
	for i, c := range in.Cells {
		if !estimated && c.Known && shares[i] > 0 {
			out = append(out, peaks.Place{Cell: string(c.ID), Lat: round(float64(c.Location.Lat) / 1e6), Lon: round(float64(c.Location.Lon) / 1e6), Share: round(shares[i])})
		}
	}
	slices.SortStableFunc(out, func(a, b peaks.Place) int { return cmp.Compare(b.Share, a.Share) })
	return slices.Clone(out[:min(len(out), most)])
}

// flows returns where a plan sends a model's clients, and which of them it sends past their nearest region. It follows
// the rules of the model's primary host, and skips clients of unknown location. While a region is out, it estimates them
// unless at least fewest requests are counted.
func flows(t *director.Table, in *director.Inputs, m core.ModelName, fewest float64) (all []adminapi.Flow, moves []adminapi.Move, estimated bool) {
	limit := min(maxFlows, max(minFlows, allFlows/len(t.Services)))
	t = t.At(t.Ruling("", m))
	s := t.Services[m]
	if !slices.ContainsFunc(s.Supply, func(have director.Supply) bool { return have.Tier > director.Shaky && have.Tier != director.Absent }) {
		fewest = 0
	}
	shares, estimated := cellShares(in, m, fewest)
	all, moves = []adminapi.Flow{}, []adminapi.Move{}
	moved := map[[2]int]float64{}
	for c, cell := range in.Cells {
		split := s.Split(c)
		if shares[c] == 0 || !cell.Known || split.Draw == nil {
			continue
		}
		rtt := t.Away(m, cell.ID)
		nearest := nearestRegions(s, rtt)
		for to, part := range bucketShares(split) {
			share, rerouted := shares[c]*part, false
			for _, from := range nearest {
				// Regions in one city are equally near, so each of them has an equal part of the cell's clients.
				if rtt[to] > rtt[from] || s.Supply[from].Tier > s.Supply[to].Tier {
					moved[[2]int{from, to}] += share / float64(len(nearest))
					rerouted = true
				}
			}
			all = append(all, adminapi.Flow{
				Cell: string(cell.ID), Lat: round(float64(cell.Location.Lat) / 1e6), Lon: round(float64(cell.Location.Lon) / 1e6),
				Region: string(t.Regions[to].ID), Share: round(share), Rerouted: rerouted,
			})
		}
	}
	for pair, share := range moved {
		if round(share) > 0 {
			moves = append(moves, adminapi.Move{From: string(t.Regions[pair[0]].ID), To: string(t.Regions[pair[1]].ID), Share: round(share)})
		}
	}
	slices.SortFunc(all, func(a, b adminapi.Flow) int {
		return cmp.Or(cmp.Compare(b.Share, a.Share), cmp.Compare(a.Cell, b.Cell), cmp.Compare(a.Region, b.Region))
	})
	slices.SortFunc(moves, func(a, b adminapi.Move) int {
		return cmp.Or(cmp.Compare(b.Share, a.Share), cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
	return all[:min(len(all), limit)], moves, estimated
}

// nearestRegions returns the regions that have the service and the lowest RTT, whatever their state. A split's failover
// order cannot be used for this, because in a large fleet it omits the regions that are out of service.
func nearestRegions(s *director.Service, rtt []core.Micros) (out []int) {
	for i, have := range s.Supply {
		switch {
		case have.Tier == director.Absent:
		case len(out) == 0 || rtt[i] < rtt[out[0]]:
			out = append(out[:0], i)
		case rtt[i] == rtt[out[0]]:
			out = append(out, i)
		}
	}
	return out
}

// bucketShares returns the fraction of a cell's clients that each region gets, by index into the table's regions.
func bucketShares(split director.Split) map[int]float64 {
	if split.Wide {
		return map[int]float64{int(split.Draw[0]): 1}
	}
	out := map[int]float64{}
	for _, region := range split.Draw {
		out[int(region)] += 1 / float64(len(split.Draw))
	}
	return out
}
