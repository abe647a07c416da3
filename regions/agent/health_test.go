package agent

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
)

var healthEpoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// healthStatus returns the status of a region with one model for each condition.
func healthStatus(id core.RegionID, drained bool, conditions ...condition) *core.Status {
	s := &core.Status{
		Agent: core.AgentID(id + "/a"), Region: id, Draining: drained,
		Endpoints: []core.Endpoint{{Scheme: "https", Host: string(id) + ".test", Port: 443, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}},
	}
	for i, c := range conditions {
		m := core.ModelStatus{Name: core.ModelName(fmt.Sprint("m", i)), PoolID: uint64(i + 1)}
		if c != podless {
			m.Slots, m.Pods.Ready = core.Slots(8), 1
		}
		if c == failing {
			m.Failing = core.Whole
		}
		s.Models = append(s.Models, m)
	}
	return s
}

// planned returns the view of the first region after it has planned with the given statuses.
func planned(statuses ...*core.Status) *spill.Spiller {
	var reports []core.Report
	for _, s := range statuses {
		reports = append(reports, core.Report{Status: s, Heard: healthEpoch})
	}
	fleet := core.NewSnapshot(reports)
	view := spill.New(spill.Options{
		Region: statuses[0].Region, Names: func() *names.Table { return names.Of("") },
		Snapshot: func() core.Snapshot { return fleet }, Trips: func() []core.Trip { return nil },
	})
	view.Replan(healthEpoch)
	return view
}

// directed is like planned, but a director has sent the plan at healthEpoch.
func directed(statuses ...*core.Status) *spill.Spiller {
	view := planned(statuses...)
	for _, m := range statuses[0].Models {
		if row, ok := view.Row(healthEpoch, m.Name); ok {
			view.Heard(healthEpoch, row)
		}
	}
	return view
}

// healthFor returns the state of a region whose status has not changed for some time before healthEpoch.
func healthFor(d time.Duration, s *core.Status) *regionHealth {
	return new(regionHealth).next(healthEpoch.Add(-d), s.Models, &adapterStatuses{}).next(healthEpoch, s.Models, &adapterStatuses{})
}

func TestHealthURLNeverFailsEverywhere(t *testing.T) {
	every := func(id core.RegionID) (all []*core.Status) {
		for n := range 2 * 3 * 3 {
			all = append(all, healthStatus(id, n%2 == 1, condition(n/2%3), condition(n/6)))
		}
		return all
	}
	judge := func(name core.ModelName, own, other *core.Status) (condition, bool) {
		h := healthFor(time.Minute, own)
		if name != "" {
			h, _ = h.only(name)
		}
		return h.judge(healthEpoch, own.Draining, "", directed(own, other))
	}
	for _, a := range every("a") {
		for _, b := range every("b") {
			for _, name := range []core.ModelName{"m0", ""} {
				stateA, passesA := judge(name, a, b)
				stateB, passesB := judge(name, b, a)
				mustFail := name != "" && stateA != serving && stateB == serving
				if !passesA && (!passesB || stateA == serving) || passesA && mustFail {
					t.Errorf("model %q: a is %s and passes: %v; b is %s and passes: %v", name, stateA, passesA, stateB, passesB)
				}
			}
		}
	}
}

func TestHealthURLInSpecialCases(t *testing.T) {
	drained, empty, broken := healthStatus("a", true, serving), healthStatus("a", false, podless), healthStatus("a", false, failing)
	other := healthStatus("b", false, serving)
	other.Geographies = []string{"us"}
	busy := healthStatus("b", false, serving)
	busy.Models[0].InFlight = 100
	for name, c := range map[string]struct {
		own    *core.Status
		since  time.Duration
		within core.Residency
		view   *spill.Spiller
		passes bool
	}{
		"the plan predates the drain":     {own: drained, view: directed(healthStatus("a", false, serving), other), passes: true},
		"the plan predates the failures":  {own: broken, since: time.Second, view: directed(broken, other), passes: true},
		"failing, and the other is busy":  {own: broken, since: time.Minute, view: directed(broken, busy)},
		"failing without directors":       {own: broken, since: time.Minute, view: planned(broken, other), passes: true},
		"drained without directors":       {own: drained, view: planned(drained, other)},
		"no replacement in the geography": {own: drained, within: "eu", view: directed(drained, other), passes: true},
		"a replacement in the geography":  {own: drained, within: "us", view: directed(drained, other)},
		"cut off with pods":               {own: drained, view: planned(drained), passes: true},
		"cut off without pods":            {own: empty, view: planned(empty)},
		"standalone":                      {own: drained},
	} {
		if _, passes := healthFor(c.since, c.own).judge(healthEpoch, c.own.Draining, c.within, c.view); passes != c.passes {
			t.Errorf("%s: passes is %v", name, passes)
		}
	}
}
