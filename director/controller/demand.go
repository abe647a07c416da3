package controller

import (
	"maps"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// minArrivals is the number of recent requests at which agent counts alone determine demand: with 100 requests, a
// cell's share of 10% has a sampling error of about 3 percentage points. With fewer requests, the directors' query
// counts are blended in.
const minArrivals = 100

// demand estimates requests per cell and model, and the overall model mix. It prefers the agents' request counts
// and falls back to query counts summed over all directors. Those are less accurate: a resolver queries once for
// many clients, and each director mostly sees nearby ones.
type demand struct {
	decided decayingCounter
	others  map[string]peerCounts // by director
	decayed time.Time

	mix  map[core.ModelName]int64
	seen map[arrivalKey]uint64
}

// peerCounts holds a peer director's query counts.
type peerCounts struct {
	counts   counts
	received time.Time
}

type arrivalKey struct {
	agent core.AgentID
	epoch uint64
	model core.ModelName
}

func newDemand() *demand {
	return &demand{
		decided: decayingCounter{counts: counts{}},
		others:  map[string]peerCounts{},
		mix:     map[core.ModelName]int64{},
		seen:    map[arrivalKey]uint64{},
	}
}

// arrivalWeight returns countScale, less the part of a model's load that has low priority. A job must not
// move other clients.
func arrivalWeight(m *core.ModelStatus) int64 {
	all := int64(m.InFlight) + int64(m.Queued)
	low := min(all, int64(m.LowInFlight)+int64(m.LowQueued))
	return countScale - countScale*low/max(1, all)
}

// countArrivals adds the requests reported since the last call to the model mix.
func (d *demand) countArrivals(s core.Snapshot) {
	seen := make(map[arrivalKey]uint64, len(d.seen))
	for _, r := range s.Reports {
		for _, m := range r.Status.Models {
			key := arrivalKey{r.Status.Agent, r.Status.Epoch, m.Name}
			if last, ok := d.seen[key]; ok && m.Arrivals > last {
				d.mix[m.Name] += int64(min(m.Arrivals-last, math.MaxInt32)) * arrivalWeight(&m)
			}
			seen[key] = m.Arrivals
		}
	}
	d.seen = seen
}

// estimate returns the planner's demand input, decayed to now.
func (d *demand) estimate(now time.Time, arrivals map[core.ModelName]map[core.CellID]int64, hosts []director.Host) director.Demand {
	if passed := now.Sub(d.decayed); passed > 0 {
		if !d.decayed.IsZero() {
			d.decay(passed)
		}
		d.decayed = now
	}
	d.decided.gather()
	all := d.decided.counts.scaled(1)
	for name, o := range d.others {
		if now.Sub(o.received) > 10*halfLife { // decayed to a thousandth
			delete(d.others, name)
		}
		for m, cells := range o.counts.scaled(decayFactor(now.Sub(o.received))) {
			for c, n := range cells {
				all.add(m, c, n)
			}
		}
	}
	out := director.Demand{Cells: map[core.ModelName]map[core.CellID]int64{}, Mix: map[core.ModelName]int64{}, Hosts: map[string]int64{}}
	for i := range hosts {
		h := &hosts[i]
		asked := all.sum(h.Model)
		if h.Model == core.Apex {
			asked = all.total()
		}
		if asked > 0 { // counts decay separately, so rounding can push the share above 100%
			out.Hosts[h.Label] = min(million, all.sum(h.Key())*million/asked)
		}
	}
	if arrivals == nil {
		d.attributeApexLookups(all)
	}
	for m, cells := range all {
		out.Cells[m] = make(map[core.CellID]int64, len(cells))
		for c, n := range cells {
			out.Cells[m][c] = n / countScale
		}
	}
	for m, cells := range arrivals {
		out.Cells[m] = blend(cells, out.Cells[m])
	}
	for m, n := range d.mix {
		out.Mix[m] = n / countScale
	}
	return out
}

// attributeApexLookups adds the lookups of the apex to those of the models, in proportion to the mix. Without the agents'
// counts, nothing else locates the clients of that name.
func (d *demand) attributeApexLookups(all counts) {
	var requests int64
	for _, n := range d.mix {
		requests += n
	}
	for m, n := range d.mix {
		share := float64(n) / float64(max(1, requests))
		for cell, lookups := range all[core.Apex] {
			all.add(m, cell, int64(float64(lookups)*share))
		}
	}
}

// million is 100% of a host's share.
const million = 1_000_000

// blend adds query counts (decided) to the agents' request counts (arrivals). The further the arrivals fall short
// of minArrivals, the more the query counts weigh.
func blend(arrivals, decided map[core.CellID]int64) map[core.CellID]int64 {
	var sum int64
	for _, n := range arrivals {
		sum += n
	}
	if sum >= minArrivals {
		return arrivals
	}
	out := maps.Clone(arrivals)
	for c, n := range decided {
		out[c] += n * (minArrivals - sum) / minArrivals
	}
	return out
}

// snapshot returns a copy of the local counts, to persist and to send to peers.
func (d *demand) snapshot() director.Demand {
	return director.Demand{Cells: d.decided.counts.scaled(1), Mix: maps.Clone(d.mix)}
}

// restore loads persisted counts.
func (d *demand) restore(state director.Demand) {
	d.decided.counts = counts(state.Cells).scaled(1)
	d.setMix(state.Mix)
}

// setMix replaces the model mix. The mix is each model's request count. All directors observe the same requests, so a
// peer's mix is copied instead of being added to the local one.
func (d *demand) setMix(mix map[core.ModelName]int64) {
	d.mix = make(map[core.ModelName]int64, len(mix))
	maps.Copy(d.mix, mix)
}

func (d *demand) decay(passed time.Duration) {
	d.decided.decay(passed)
	for m, n := range d.mix {
		d.mix[m] = int64(float64(n) * decayFactor(passed))
	}
	maps.DeleteFunc(d.mix, func(_ core.ModelName, n int64) bool { return n == 0 })
}
