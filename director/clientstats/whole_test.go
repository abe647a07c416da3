package clientstats

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

// whole is a non-incremental reference implementation of [Collector].
type whole struct {
	agents map[string]*teller
	said   map[pair]core.Micros
	since  map[pair]time.Time
}

type teller struct {
	region core.RegionID
	epoch  uint64
	read   time.Time
	blocks map[networkKey]*saying
}

type saying struct {
	at    time.Time
	rtt   core.Micros
	loads map[core.ModelName]int64 // nil when idle
}

func (w *whole) take(now time.Time, name string, region core.RegionID, p clients.Page) {
	a := w.agents[name]
	if a == nil || a.epoch != p.Epoch {
		a = &teller{region: region, epoch: p.Epoch, blocks: map[networkKey]*saying{}}
		w.agents[name] = a
	}
	a.read = now
	for _, b := range p.Blocks {
		x := &saying{now, b.RTT, map[core.ModelName]int64{}}
		for i, n := range b.Loads {
			if n > 0 {
				x.loads[p.Models[i]] = n
			}
		}
		a.blocks[networkKey{b.Prefix, b.Country}] = x
	}
}

// tally holds the intermediate results of a sum.
type tally struct {
	rtts   map[pair]map[netip.Prefix]core.Micros // the shortest to each network; 0 where there is none
	came   map[pair]int                          // networks, by agent
	units  map[core.CellID]map[netip.Prefix]bool
	active map[core.CellID]map[netip.Prefix]bool // exploration prefixes
}

func (w *whole) sum(now time.Time, there []string, by Map) Result {
	r := Result{Arrivals: map[core.ModelName]map[core.CellID]int64{}, Came: map[core.ModelName]map[core.RegionID]int64{}}
	r.Uses = map[core.ModelName]map[core.CellID]int64{}
	t := tally{map[pair]map[netip.Prefix]core.Micros{}, map[pair]int{}, map[core.CellID]map[netip.Prefix]bool{}, map[core.CellID]map[netip.Prefix]bool{}}
	for _, name := range there {
		if a := w.agents[name]; a == nil || now.Sub(a.read) > maxReadAge {
			r.Unread = append(r.Unread, name)
		}
	}
	for name, a := range w.agents {
		here := slices.Contains(there, name)
		for at, b := range a.blocks {
			cell := cmp.Or(at.country, core.UnknownCell)
			if at.prefix.Bits() > 0 {
				cell = by.Cell(at.prefix.Addr())
			}
			if !b.add(now, pair{cell, a.region}, at.prefix, here, &r, &t) {
				delete(a.blocks, at)
			}
		}
		if len(a.blocks) == 0 && !here {
			delete(w.agents, name)
		}
	}
	r.Reaches = w.reaches(now, &t)
	round(r.Arrivals)
	round(r.Came)
	if len(r.Unread) > 0 || len(there) == 0 {
		r.Arrivals, r.Came = nil, nil
	}
	return r
}

// add counts a block and reports whether to keep it.
func (b *saying) add(now time.Time, at pair, network netip.Prefix, here bool, r *Result, t *tally) bool {
	by, sum := math.Exp2(-max(0, now.Sub(b.at)).Seconds()/clients.HalfLife.Seconds()), int64(0)
	var reported int64
	for _, load := range b.loads {
		reported += load
	}
	limited := by
	if clients.IsUnit(network) {
		limited *= min(1, maxPrefixUse/float64(reported))
	}
	for model, load := range b.loads {
		n := int64(float64(load) * by)
		sum += n
		if r.Arrivals[model] == nil {
			r.Arrivals[model], r.Came[model] = map[core.CellID]int64{}, map[core.RegionID]int64{}
			r.Uses[model] = map[core.CellID]int64{}
		}
		r.Uses[model][at.cell] += int64(float64(load) * limited)
		r.Arrivals[model][at.cell] += n
		r.Came[model][at.region] += n
	}
	if sum < idleThreshold {
		b.loads = nil
	}
	unit := clients.IsUnit(network)
	scout := unit && isScout(network)
	if b.loads == nil && (!here || b.rtt == 0 && !scout || now.Sub(b.at) > rttRetention) {
		return false
	}
	if !unit {
		return true
	}
	if t.rtts[at] == nil {
		t.rtts[at] = map[netip.Prefix]core.Micros{}
	}
	if t.units[at.cell] == nil {
		t.units[at.cell], t.active[at.cell] = map[netip.Prefix]bool{}, map[netip.Prefix]bool{}
	}
	if known := t.rtts[at][network]; known == 0 || b.rtt > 0 && b.rtt < known {
		t.rtts[at][network] = b.rtt
	}
	t.came[at]++
	t.units[at.cell][network] = true
	if scout && b.loads != nil {
		t.active[at.cell][network] = true
	}
	return true
}

func (w *whole) reaches(now time.Time, t *tally) (out []core.Reach) {
	said := map[pair]core.Micros{}
	maps.DeleteFunc(w.since, func(at pair, _ time.Time) bool { return t.rtts[at] == nil })
	for at, rtts := range t.rtts {
		var trips, spoken []core.Micros
		scouts, active, units := 0, len(t.active[at.cell]), len(t.units[at.cell])
		for network, rtt := range rtts {
			scout := isScout(network)
			if scout {
				scouts++
			}
			if rtt > 0 {
				trips = append(trips, rtt)
			}
			if rtt > 0 && scout {
				spoken = append(spoken, rtt)
			}
		}
		since, sent := w.since[at]
		if scouts == 0 {
			delete(w.since, at)
			sent = false
		} else if !sent && (2*scouts >= active || 8*scouts >= t.came[at]) {
			w.since[at], since, sent = now, now, true
		}
		tried := sent && (scouts >= minBlocks || now.Sub(since) > explorationTimeout)
		if len(trips) == 0 || at.cell == core.UnknownCell || len(trips) < minBlocks && (at.cell.Country() || len(trips) < units) {
			if tried {
				out = append(out, core.Reach{Cell: at.cell, Region: at.region, Tried: true})
			}
			continue
		}
		speak := len(trips)
		if 2*speak < units && sent && len(spoken) >= minBlocks {
			trips, speak = spoken, units
		}
		slices.Sort(trips)
		rtt := trips[len(trips)/2]
		if was := w.said[at]; was > 0 && max(was-rtt, rtt-was) <= max(was/10, 2000) {
			rtt = was
		}
		said[at] = rtt
		out = append(out, core.Reach{
			Cell: at.cell, Region: at.region, RTT: rtt, Blocks: weight(speak), Others: weight(units - speak), Scouts: active >= minBlocks, Tried: tried,
		})
	}
	w.said = said
	slices.SortFunc(out, func(a, b core.Reach) int {
		return cmp.Or(cmp.Compare(a.Cell, b.Cell), cmp.Compare(a.Region, b.Region))
	})
	return out
}

// TestIncrementalSumMatchesFull compares incremental and full aggregation under agent churn, shared networks, decay, expiry
// and map changes.
func TestIncrementalSumMatchesFull(t *testing.T) {
	slowtest.SkipSlow(t, "it computes at length in one goroutine")
	t.Parallel()
	agents := []struct {
		name   string
		region core.RegionID
	}{{"eu/a", "eu"}, {"eu/b", "eu"}, {"us/a", "us"}, {"ap/a", "ap"}}
	steps := []time.Duration{0, 5 * time.Second, 5 * time.Second, time.Minute, time.Hour, 25 * time.Hour, -time.Second}
	for seed := range slowtest.Seeds(40) {
		r := rand.New(rand.NewPCG(seed, 0))
		c, all, now, by := New(), whole{agents: map[string]*teller{}, since: map[pair]time.Time{}}, noon, home
		for step := range 60 {
			var there []string
			for i, a := range agents {
				if r.IntN(3) > 0 {
					p := randomPage(r, r.IntN(30))
					p.Epoch = uint64((step + 5*i) / 20) // agents restart occasionally
					c.Take(now, a.name, a.region, p)
					all.take(now, a.name, a.region, p)
				}
				if r.IntN(10) > 0 {
					there = append(there, a.name)
				}
			}
			now = now.Add(steps[r.IntN(20)*r.IntN(20)/57]) // long steps are rare
			if r.IntN(10) == 0 {
				kind := []string{"D", "c", "U"}[r.IntN(3)] // countries, or an operator's cells
				by = mapBy(func(a netip.Addr) (core.CellID, bool) {
					return core.CellID(kind + string('A'+a.As4()[1]+a.As4()[2]>>7)), false
				})
			}
			if got, want := c.Sum(now, there, by), all.sum(now, there, by); !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, step %d:\n%+v\nwant\n%+v", seed, step, got, want)
			}
		}
	}
}

// randomPage returns a page of n blocks: client prefixes (a third for exploration), wider blocks and country remainders.
func randomPage(r *rand.Rand, n int) clients.Page {
	p := clients.Page{Models: []core.ModelName{"llama", "mistral", "qwen"}}
	r.Shuffle(len(p.Models), func(i, j int) { p.Models[i], p.Models[j] = p.Models[j], p.Models[i] })
	for range n {
		unit := func() netip.Prefix {
			return netip.MustParsePrefix(fmt.Sprintf("10.%d.%d.0/24", r.IntN(3), r.IntN(256)))
		}
		b := clients.Block{Prefix: unit()}
		switch r.IntN(12) {
		case 0:
			b.Prefix = clients.Wide(b.Prefix)
		case 1:
			b.Prefix, b.Country = netip.MustParsePrefix("0.0.0.0/0"), []core.CellID{"", "DE", "FR"}[r.IntN(3)]
		case 2, 3, 4, 5:
			for !isScout(b.Prefix) {
				b.Prefix = unit()
			}
		}
		for range r.IntN(len(p.Models) + 1) {
			b.Loads = append(b.Loads, r.Int64N(3)*r.Int64N(50_000))
		}
		if r.IntN(4) > 0 {
			b.RTT = core.Micros(1 + r.IntN(100_000))
		}
		p.Blocks = append(p.Blocks, b)
	}
	return p
}
