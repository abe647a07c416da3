package clientstats

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

// Nearer treats eu as the default. Networks over 50 ms from it may be nearer to us.
func (flat) Nearer(_ core.CellID, trips []core.Reach, was core.RegionID) core.RegionID {
	switch {
	case len(trips) < 2:
		return was
	case trips[1].RTT < trips[0].RTT:
		return "us"
	}
	return ""
}

func (flat) Promising(_ core.CellID, trips []core.Reach, tried func(core.RegionID) bool) core.RegionID {
	if len(trips) == 1 && trips[0].RTT > 50_000 && !tried("us") {
		return "us"
	}
	return ""
}

func (flat) Own(core.CellID) []core.RegionID { return []core.RegionID{"eu"} }
func (flat) Open() []core.RegionID           { return []core.RegionID{"eu", "us"} }

// TestTrials reports a network's requests each minute and checks its routing.
func TestTrials(t *testing.T) {
	type trips = map[core.RegionID]core.Micros
	type step struct {
		comes trips // from then on, if it is not nil
		want  string
	}
	const hour = 60
	far := step{trips{"eu": 70_000}, "us?"}
	for name, steps := range map[string]map[int]step{
		"the default region is near":                 {0: {trips{"eu": 20_000}, ""}, hour: {}},
		"the trial region is nearer":                 {0: far, 1: {trips{"us": 20_000}, "us"}, hour: {want: "us"}, hour + 1: {want: "eu?"}, hour + 2: {far.comes, "us"}, hour + 3: {trips{"us": 20_000}, "us"}, 5 * hour: {want: "us"}, 5*hour + 1: {want: "eu?"}},
		"a passing detour":                           {0: far, 1: {trips{"us": 20_000}, "us"}, hour + 2: {trips{"eu": 10_000}, ""}, 48 * hour: {}},
		"the network stops following its answers":    {0: far, 1: {trips{"us": 20_000}, "us"}, 2: {far.comes, "us"}, 16: {want: "us"}, 17: {}},
		"the trial region is not nearer":             {0: far, 1: {trips{"us": 120_000}, ""}, 2: {far.comes, ""}, 24 * hour: {}, 24*hour + 5: {want: "us?"}},
		"the network never reaches the trial region": {0: far, 14: {want: "us?"}, 15: {}, 6*hour - 1: {}, 6 * hour: {want: "us?"}},
		"its route changes":                          {0: far, 1: {trips{"us": 20_000}, "us"}, hour: {trips{"us": 90_000}, ""}},
		"the network stops sending requests":         {0: far, 1: {trips{"us": 20_000}, "us"}, 2: {trips{}, "us"}, 24 * hour: {want: "us"}, 25 * hour: {}},
	} {
		t.Run(name, func(t *testing.T) {
			c, comes := New(), trips{}
			for minute := range 49 * hour {
				now := noon.Add(time.Duration(minute) * time.Minute)
				step, randomPage := steps[minute]
				if step.comes != nil {
					comes = step.comes
				}
				for id, rtt := range comes {
					c.Take(now, string(id), id, page(64_000, rtt, "10.3.0.0/24", "10.3.9.0/24")) // the second has an override
				}
				got := ""
				for _, x := range c.Survey(now, []string{"eu", "us"}, home, flat{}).Nearer {
					if got += string(x.To()); x.Trial != "" {
						got += "?"
					}
				}
				if randomPage && got != step.want {
					t.Errorf("in minute %d: %q, want %q", minute, got, step.want)
				}
			}
		})
	}
}

// TestTrialShareIsBounded checks that at most a sixteenth of networks are on trial, that all batches are scanned, and
// that results persist.
func TestTrialShareIsBounded(t *testing.T) {
	slowtest.SkipSlow(t, "it computes at length in one goroutine")
	t.Parallel()
	const cells, each = 100, 200
	c := New()
	come := func(region core.RegionID, rtt core.Micros, network string) {
		c.Take(noon, string(region)+network[:5], region, page(64_000, rtt, network))
	}
	for i := range cells * each {
		come("eu", 70_000, fmt.Sprintf("10.%d.%d.0/24", 10+i/each, 10+i%each))
	}
	var r Result
	for range 80 {
		r.Nearer = c.Nearer(noon, home, flat{}, flat{}.Open())
		trials := map[core.CellID]int{}
		for _, x := range r.Nearer {
			if x.Trial == "" {
				continue
			}
			if trials[x.Cell]++; trials[x.Cell] > 13 {
				t.Fatalf("more than 13 of %d are on trial in %s", each, x.Cell)
			}
			come("us", 20_000, x.Network.String())
		}
	}
	later := New()
	later.Recall(r.Memory())
	if again := later.Nearer(noon.Add(time.Hour), home, flat{}, nil); len(again) != cells*each || !reflect.DeepEqual(again, r.Nearer) {
		t.Errorf("%d networks are nearer, and %d after a restart; want %d", len(r.Nearer), len(again), cells*each)
	}
}
