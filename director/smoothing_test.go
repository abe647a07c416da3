package director

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestPlansFollowLoadOnlyWhereTheyMust(t *testing.T) {
	for name, c := range map[string]struct {
		load        uint32 // after a minute at 100
		wait        time.Duration
		restricted  bool
		lostAgo     time.Duration // since another region was last heard
		geographies []string
		least, most int
	}{
		"a burst":                {load: 120, least: 100, most: 101},
		"a lull":                 {load: 80, least: 100, most: 100},
		"a surge":                {load: 200, least: 180, most: 200},
		"the end of a surge":     {load: 30, least: 30, most: 40},
		"a failover":             {load: 120, lostAgo: 10 * time.Second, least: 120, most: 120},
		"an old loss":            {load: 120, lostAgo: 3 * time.Minute, least: 100, most: 101},
		"a queue":                {load: 120, wait: 2 * time.Second, least: 120, most: 120},
		"restricted requests":    {load: 120, restricted: true, least: 120, most: 120},
		"a burst in a geography": {load: 120, restricted: true, geographies: []string{"eu"}, least: 100, most: 101},
		"a queue in a geography": {load: 120, restricted: true, geographies: []string{"eu"}, wait: 2 * time.Second, least: 120, most: 120},
		"a restricted lull":      {load: 80, restricted: true, least: 97, most: 99},
	} {
		w := newWorld().region("a", 0, model("llama", 110, 100, 0))
		w.status("a").Restricted = c.restricted
		w.status("a").Geographies = c.geographies
		m := &w.status("a").Models[0]
		m.Residence = core.MicrosOf(TurnEvery)
		now := epoch
		for range 60 {
			w.heard("a", now).plan(now)
			now = now.Add(time.Second)
		}
		if c.lostAgo > 0 {
			w.region("b", 4).heard("b", now.Add(-c.lostAgo)).probe("b", excludeProbes, 0)
		}
		m.InFlight = c.load
		m.Wait = core.MicrosOf(c.wait)
		if got := w.plan(now).Services["llama"].Supply[0].Lasting; got < core.Slots(c.least) || got > core.Slots(c.most) {
			t.Errorf("%s: planned with %d millislots, want %d to %d slots", name, got, c.least, c.most)
		}
	}
}

func TestPlansDoNotKeepAPeak(t *testing.T) {
	w := newWorld().region("a", 0, model("llama", 24, 16, 0))
	m := &w.status("a").Models[0]
	m.Residence = core.MicrosOf(TurnEvery)
	now := epoch
	for _, load := range []uint32{16, 17, 15, 17, 16} {
		m.InFlight = load
		for range 60 {
			now = now.Add(time.Second)
			if got := w.heard("a", now).plan(now).Services["llama"].Supply[0].Lasting; got != core.Slots(16) {
				t.Fatalf("at a load of %d: planned with %d millislots, want the mean of 16 slots", load, got)
			}
		}
	}
}

func TestCapacityIsAveragedOnlyWhileTheSamePodsAreFull(t *testing.T) {
	for name, c := range map[string]struct {
		load, pods int
		want       core.MilliSlots
	}{
		"prompts queue":  {load: 20, pods: 2, want: 14_550},
		"a pod is lost":  {load: 20, pods: 1, want: 8000},
		"slots are free": {load: 4, pods: 2, want: 8000},
	} {
		p := planner{in: Inputs{Control: Control{Landed: epoch}}, now: epoch.Add(time.Second)}
		f := Figures{Capacity: core.Slots(8), Load: core.Slots(c.load), Pods: c.pods}
		p.smoothCapacity(&f, Figures{Capacity: core.Slots(16), Pods: 2})
		if f.Capacity != c.want {
			t.Errorf("%s: the capacity is %d millislots, want %d", name, f.Capacity, c.want)
		}
	}
}

func TestCountsIgnoreAFallByChance(t *testing.T) {
	of := func(n int64) Demand {
		return Demand{Cells: map[core.ModelName]map[core.CellID]int64{"llama": {"c0": n}}}
	}
	for latest, want := range map[int64]int64{500: 500, 360: 400, 100: 130, 9: 12, 0: 0} {
		if got := of(latest).steadied(of(400)).Cells["llama"]["c0"]; got != want {
			t.Errorf("a count of %d after 400 is taken as %d, want %d", latest, got, want)
		}
	}
}

func TestLimitsHoldWhileARegionShedsEverything(t *testing.T) {
	p := planner{
		base: &Basis{}, places: make([]Place, 3), regions: make([]core.Region, 3),
		weights: make([]core.Permille, 3), rtt: [][]core.Micros{{1, 1, 1}},
	}
	idle := Supply{Capacity: core.Slots(20)}
	overloaded := Supply{Capacity: core.Slots(20), Load: core.Slots(50), Lasting: core.Slots(50)}
	f := p.flow(&Service{Supply: []Supply{overloaded, idle, idle}, pinned: -1}, Fit, nil)
	f.demand = []microSlots{40 * million}
	f.deviation = []microSlots{-5 * million, 15 * million, -10 * million}
	f.solve()
	if got := f.planned(); got[1] > f.slots[1] {
		t.Errorf("planned %v on %v", got, f.slots)
	}
}
