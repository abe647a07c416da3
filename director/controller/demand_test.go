package controller

import (
	"maps"
	"math"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// near allows for rounding in decay.
func near(got, want int64) bool { return got >= want-1-want/50 && got <= want+want/50 }

func TestDemandDecays(t *testing.T) {
	d := newDemand()
	now := epoch
	for range 800 {
		d.decided.add("llama", "GB", 1)
	}
	for range 100 {
		d.decided.add("llama", "JP", 1)
	}
	d.decided.add("mistral", "GB", 1)
	for _, step := range []struct {
		after  time.Duration
		gb, jp int64
	}{
		{0, 800, 100},
		{halfLife, 400, 50},
		{halfLife, 200, 25},
		{0, 200, 25},
		{-time.Hour, 200, 25}, // a backwards clock does not undo decay
		{3 * halfLife, 25, 3},
	} {
		now = now.Add(step.after)
		cells := d.estimate(now, nil, nil).Cells["llama"]
		if !near(cells["GB"], step.gb) || !near(cells["JP"], step.jp) {
			t.Errorf("%v later: GB %d, JP %d, want %d and %d", step.after, cells["GB"], cells["JP"], step.gb, step.jp)
		}
		if step.after < 0 {
			now = now.Add(-step.after)
		}
	}
	if left := d.estimate(now.Add(time.Hour), nil, nil); len(left.Cells) != 0 || len(d.decided.counts) != 0 {
		t.Errorf("an hour later there are still %v", left.Cells)
	}
}

// TestDemandDecaysInSmallSteps checks that rounding in frequent small steps does not shorten the half-life.
func TestDemandDecaysInSmallSteps(t *testing.T) {
	d := newDemand()
	for range 100 {
		d.decided.add("llama", "GB", 1)
	}
	now := epoch
	d.estimate(now, nil, nil)
	for range halfLife / (100 * time.Millisecond) {
		now = now.Add(100 * time.Millisecond)
		d.estimate(now, nil, nil)
	}
	if got := d.estimate(now, nil, nil).Cells["llama"]["GB"]; !near(got, 50) {
		t.Errorf("%d of 100 decisions count after a half-life, want 50", got)
	}
}

func arrivals(agent core.AgentID, epoch uint64, counts map[core.ModelName]uint64) core.Report {
	s := &core.Status{Agent: agent, Region: core.RegionID(agent), Epoch: epoch}
	for m, n := range counts {
		s.Models = append(s.Models, core.ModelStatus{Name: m, Arrivals: n})
	}
	return core.Report{Status: s}
}

func TestArrivalsByEpoch(t *testing.T) {
	type counts = map[core.ModelName]uint64
	d := newDemand()
	for i, step := range []struct {
		heard []core.Report
		want  map[core.ModelName]int64 // cumulative, without decay
	}{
		{[]core.Report{arrivals("eu", 1, counts{"llama": 1000})}, nil}, // the first report is only a baseline
		{[]core.Report{arrivals("eu", 1, counts{"llama": 1010})}, map[core.ModelName]int64{"llama": 10}},
		{[]core.Report{arrivals("eu", 1, counts{"llama": 1010})}, map[core.ModelName]int64{"llama": 10}},
		{[]core.Report{arrivals("eu", 1, counts{"llama": 1015}), arrivals("us", 7, counts{"llama": 3, "mistral": 2})}, map[core.ModelName]int64{"llama": 15}},
		{[]core.Report{arrivals("eu", 1, counts{"llama": 1015}), arrivals("us", 7, counts{"llama": 4, "mistral": 9})}, map[core.ModelName]int64{"llama": 16, "mistral": 7}},
		// The agent restarts and counts from zero.
		{[]core.Report{arrivals("eu", 2, counts{"llama": 4}), arrivals("us", 7, counts{"llama": 4, "mistral": 9})}, map[core.ModelName]int64{"llama": 16, "mistral": 7}},
		{[]core.Report{arrivals("eu", 2, counts{"llama": 6}), arrivals("us", 7, counts{"llama": 4, "mistral": 9})}, map[core.ModelName]int64{"llama": 18, "mistral": 7}},
		// After the agent is dropped, its next report is a new baseline.
		{[]core.Report{arrivals("us", 7, counts{"llama": 4, "mistral": 9})}, map[core.ModelName]int64{"llama": 18, "mistral": 7}},
		{[]core.Report{arrivals("eu", 2, counts{"llama": 600}), arrivals("us", 7, counts{"llama": 4, "mistral": 9})}, map[core.ModelName]int64{"llama": 18, "mistral": 7}},
		// A decreasing counter adds no demand.
		{[]core.Report{arrivals("eu", 2, counts{"llama": 5}), arrivals("us", 7, counts{"llama": 4, "mistral": 9})}, map[core.ModelName]int64{"llama": 18, "mistral": 7}},
	} {
		d.countArrivals(core.NewSnapshot(step.heard))
		got := d.estimate(epoch, nil, nil).Mix
		if !maps.Equal(got, step.want) {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
	}
	if got := d.estimate(epoch.Add(halfLife), nil, nil).Mix["llama"]; !near(got, 9) {
		t.Errorf("%d arrivals count after a half-life, want 9", got)
	}
}

// TestHostileArrivals covers the largest possible counter jump.
func TestHostileArrivals(t *testing.T) {
	d := newDemand()
	now := epoch
	rapid.Check(t, func(t *rapid.T) {
		for range rapid.IntRange(1, 20).Draw(t, "reports") {
			n := rapid.Uint64().Draw(t, "arrivals")
			d.countArrivals(core.NewSnapshot([]core.Report{arrivals("eu", 1, map[core.ModelName]uint64{"llama": n})}))
			now = now.Add(time.Second)
			if got := d.estimate(now, nil, nil).Mix["llama"]; got < 0 {
				t.Fatalf("%d arrivals", got)
			}
		}
	})
}

func TestConcurrentDemandCounting(t *testing.T) {
	d := newDemand()
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 500 {
				d.decided.add("llama", "GB", 1)
			}
		})
	}
	wg.Go(func() {
		for range 100 {
			d.estimate(epoch, nil, nil)
		}
	})
	wg.Wait()
	if got := d.estimate(epoch, nil, nil).Cells["llama"]["GB"]; got != 4000 {
		t.Errorf("%d decisions, want 4000", got)
	}
}

// TestDemandSources checks that demand uses request counts and falls back to the query counts of all
// directors.
func TestDemandSources(t *testing.T) {
	d := newDemand()
	d.estimate(epoch, nil, nil)
	for range 900 { // this director is near them
		d.decided.add("llama", "GB", 1)
	}
	for range 100 {
		d.decided.add("llama", "JP", 1)
	}
	other := counts{}
	other.add("llama", "JP", 800*countScale)
	for _, step := range []struct {
		what   string
		others int
		gb, jp int64
		want   float64 // GB's, in percent
	}{
		{"its own decisions", 0, 0, 0, 90},
		{"those of two directors", 1, 0, 0, 50},
		{"half of enough requests", 1, 5, 45, 48},
		{"enough requests", 1, 10, 90, 10},
	} {
		for range 3 * step.others { // peers send cumulative counts
			d.others["ns2"] = peerCounts{other, epoch}
		}
		var arrivals map[core.ModelName]map[core.CellID]int64
		if step.gb > 0 {
			arrivals = map[core.ModelName]map[core.CellID]int64{"llama": {"GB": step.gb, "JP": step.jp}}
		}
		cells := d.estimate(epoch, arrivals, nil).Cells["llama"]
		if got := math.Round(100 * float64(cells["GB"]) / float64(cells["GB"]+cells["JP"])); got != step.want {
			t.Errorf("by %s %v %%, want %v", step.what, got, step.want)
		}
	}
	if got := d.estimate(epoch.Add(-time.Hour), nil, nil).Cells["llama"]["JP"]; got != 900 {
		t.Errorf("by a clock that went back %d came from JP, want 900", got)
	}
	if d.estimate(epoch.Add(time.Hour), nil, nil); len(d.others) != 0 {
		t.Errorf("an hour later %v is known", d.others)
	}
}

func TestApexLookupsCountOnlyWithoutRequestCounts(t *testing.T) {
	d := newDemand()
	d.setMix(map[core.ModelName]int64{"llama": 3000, "mistral": 1000})
	d.decided.add(core.Apex, "JP", 100)
	if got := d.estimate(epoch, nil, nil).Cells; got["llama"]["JP"] != 75 || got["mistral"]["JP"] != 25 {
		t.Errorf("without the agents' counts: %v", got)
	}
	if got := d.estimate(epoch, counts{"llama": {"US": 5}}, nil).Cells; got["llama"]["JP"] != 0 {
		t.Errorf("with the agents' counts: %v", got)
	}
}
