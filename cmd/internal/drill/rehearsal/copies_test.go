package rehearsal

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
)

func forecastOf(day adminapi.GameDay, keys ...keylist.Key) Forecast {
	return Forecast{Preflight: adminapi.Preflight{GameDay: &day}, BoundKeys: keys}
}

// withLastCopy returns a fleet in which the requests of key 0 need something of a model that only us has.
func withLastCopy(name, model string) *fakeFleet {
	return &fakeFleet{
		forecast: forecastOf(adminapi.GameDay{LastCopies: []adminapi.LastCopy{{Name: name, What: name, Model: model, Region: "us"}}}),
		always: func(_ int, r *usage.Request) {
			if r.Key != "0" {
				return
			}
			if r.Model = model; r.Region != "us" {
				r.SpilledTo = "us"
			}
		},
	}
}

// withBoundKey returns a fleet in which key 0 uses a name that leads only to us.
func withBoundKey(k keylist.Key, copies ...adminapi.LastCopy) *fakeFleet {
	return &fakeFleet{
		forecast: forecastOf(adminapi.GameDay{LastCopies: copies, ConfinedHosts: []string{"@"}}, k),
		always: func(_ int, r *usage.Request) {
			if r.Key == k.ID {
				r.Region = "us"
			}
		},
	}
}

func verdicts(a *drillverdict.Answer) string {
	out := []string{string(a.Verdict)}
	for _, m := range a.Models {
		out = append(out, m.Name+" "+string(m.Verdict))
	}
	return strings.Join(out, ", ")
}

func TestLastCopyIsUnprovenUnlessAccepted(t *testing.T) {
	const unproven, survives = "unproven, llama unproven", "survives, llama survives"
	geography := adminapi.LastCopy{Name: "usa", What: "usa", Model: "llama", Region: "us"}
	for _, accepts := range []bool{false, true} {
		for name, c := range map[string]struct {
			fleet          *fakeFleet
			peak           float64
			open, accepted string
		}{
			"big":              {withLastCopy("big", "big"), 8, "unproven, big unproven, llama survives", "survives, big accepted, llama survives"},
			"legal":            {withLastCopy("legal", "legal"), 10, unproven, survives},
			"version":          {withLastCopy("version", "llama"), 10, unproven, survives},
			"usa":              {withBoundKey(keylist.Key{ID: "0", Geographies: []string{"usa"}}, geography), 10, unproven, survives},
			"llama@keys-in-us": {withBoundKey(keylist.Key{ID: "0", Regions: []core.RegionID{"us"}}), 10, unproven, survives},
		} {
			virtualtime.Test(t, func(t *testing.T) {
				want := c.open
				c.fleet.edit = func(d *simulations.Drill) {
					if d.Recorded.Peaks[0].Rate = c.peak; accepts {
						d.Accept = []string{name}
						want = c.accepted
					}
				}
				result, found, err := c.fleet.run(t)
				if err != nil || !result.Held() || verdicts(found) != want {
					t.Fatalf("%s: error %v, checks %+v, want %s: %s", name, err, result.Checks, want, found)
				}
				if copies := found.SingleCopies; len(copies) != 1 || copies[0].Name != name || copies[0].Accepted != accepts {
					t.Errorf("%s: single copies %+v", name, copies)
				}
				if accepts {
					return
				}
				if !strings.Contains(found.Models[0].Reason, "only `us` serves") || !strings.Contains(found.Advice[0].Text, "--accept "+name) {
					t.Errorf("%s: %+v, %+v", name, found.Models[0], found.Advice)
				}
			})
		}
	}
}

func TestGuardProtectsLastCopy(t *testing.T) {
	for name, c := range map[string]struct {
		trouble func(int, *usage.Request)
		want    string
	}{
		"big":   {failKeys(1, 503, "no-pod"), "fails, big fails, llama unproven"},
		"legal": {slowEvery(50), "fails, llama fails"}, // a tenth of its own requests, by the bound of its base
	} {
		virtualtime.Test(t, func(t *testing.T) {
			f := withLastCopy(name, name)
			f.change = c.trouble
			f.edit = func(d *simulations.Drill) { d.Accept = []string{name} }
			if _, found, err := f.run(t); !errors.Is(err, errHarm) || verdicts(found) != c.want {
				t.Errorf("%s: error %v: %s", name, err, found)
			}
		})
	}
}

func TestLastCopyDoesNotExcuseOtherClients(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := withLastCopy("version", "llama")
		f.keepsClients = true
		f.edit = func(d *simulations.Drill) { d.Accept = []string{"version"} }
		if result, found, _ := f.run(t); result.Held() || found.Verdict != drillverdict.Unproven {
			t.Errorf("checks %+v: %s", result.Checks, found)
		}
	})
}

func TestWeightMayLeaveClientsWithLastCopy(t *testing.T) {
	for f, goesOn := range map[*fakeFleet]bool{withLastCopy("big", "big"): true, new(fakeFleet): false} {
		virtualtime.Test(t, func(t *testing.T) {
			f.edit = func(d *simulations.Drill) { // the fake ignores weights
				d.Timeline[0].At = 40 * time.Second
				d.Timeline = append(d.Timeline, simulations.Fault{At: 10 * time.Second, Do: simulations.Weight, Region: "us", Share: 500})
			}
			if _, _, err := f.run(t); err == nil != goesOn {
				t.Errorf("error %v after %q", err, f.stages)
			}
		})
	}
}

func TestIdleLastCopyCountsByTheExport(t *testing.T) {
	uses := func(name string) simulations.Recorded {
		return simulations.Recorded{Uses: []simulations.RecordedUse{{Name: name, What: name, Model: "llama", Regions: []string{"us", "eu"}}}}
	}
	for _, c := range []struct {
		name, model string
		recorded    simulations.Recorded
		want        drillverdict.Verdict
	}{
		{"legal", "legal", simulations.Recorded{}, drillverdict.Unproven},
		{"legal", "legal", uses("legal"), drillverdict.Unproven},
		{"legal", "legal", simulations.Recorded{Uses: []simulations.RecordedUse{{Name: "llama@eu", Model: "llama", Regions: []string{"eu"}}}}, drillverdict.Unproven},
		{"legal", "legal", uses("llama"), drillverdict.Survives},
		{"version", "llama", simulations.Recorded{}, drillverdict.Survives},
		{"version", "llama", uses("version"), drillverdict.Unproven},
		{"version", "llama", simulations.Recorded{LeftOut: []string{"the model big"}}, drillverdict.Unproven},
		{"version", "llama", simulations.Recorded{Uses: []simulations.RecordedUse{{Name: "llama@v2@usa", Model: "llama", Regions: []string{"us"}}}}, drillverdict.Unproven},
		{"version", "llama", simulations.Recorded{Uses: []simulations.RecordedUse{{Name: "big", Model: "big", Regions: []string{"eu", "us"}}}}, drillverdict.Unproven},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			f := withLastCopy(c.name, c.model)
			f.always = nil
			f.edit = func(d *simulations.Drill) { d.Recorded = &c.recorded }
			if _, found, err := f.run(t); err != nil || found.Verdict != c.want || !strings.Contains(found.String(), c.name) {
				t.Errorf("%+v: error %v: %s", c, err, found)
			}
		})
	}
}

func TestNoDrainClaimsNoResult(t *testing.T) {
	startAt := func(at time.Duration) func(*simulations.Drill) {
		return func(d *simulations.Drill) { d.Timeline[0].At = at }
	}
	onlyWeight := func(d *simulations.Drill) {
		d.Timeline[0] = simulations.Fault{At: time.Minute, For: 10 * time.Second, Do: simulations.Weight, Region: "us", Share: 500}
	}
	overloaded := withLastCopy("big", "big")
	overloaded.forecast.GameDay.Overloads = []string{"eu is full"}
	objection := Forecast{Preflight: adminapi.Preflight{Strains: []string{"no region would be left for big"}}}
	for name, c := range map[string]struct {
		fleet   *fakeFleet
		stop    error
		weights bool
	}{
		"an overload":         {overloaded, errOverload, false},
		"a cut-off":           {&fakeFleet{forecast: forecastOf(adminapi.GameDay{CutOffs: []string{"no region"}})}, errCutOff, false},
		"a bound key":         {&fakeFleet{forecast: forecastOf(adminapi.GameDay{}, keylist.Key{ID: "0"})}, errCutOff, false},
		"no forecast":         {&fakeFleet{lacksForecast: true, forecast: objection}, errNoForecast, false},
		"harm before a drain": {&fakeFleet{change: slowEvery(1), edit: startAt(90 * time.Second)}, errHarm, false},
		"harm in the ramp":    {&fakeFleet{change: slowEvery(1), edit: startAt(55 * time.Second)}, errHarm, true},
		"only a weight":       {&fakeFleet{edit: onlyWeight}, nil, true},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			_, found, err := c.fleet.run(t)
			if !errors.Is(err, c.stop) || len(c.fleet.stages) > 0 != c.weights {
				t.Errorf("%s: error %v after %q", name, err, c.fleet.stages)
			}
			claims := slices.ContainsFunc(found.Models, func(m drillverdict.Model) bool { return m.Verdict != drillverdict.Unproven || m.Rate > 0 })
			if claims || found.Verdict != drillverdict.Unproven || !strings.HasPrefix(found.Method, "No region was drained") {
				t.Errorf("%s: %s", name, found)
			}
		})
	}
}

func TestARefusedDrainStillCountsTheRunningRequests(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := &fakeFleet{forecast: forecastOf(adminapi.GameDay{Overloads: []string{"eu is full"}})}
		f.always = func(_ int, r *usage.Request) { r.Took = usage.Duration(3 * time.Second) }
		result, _, err := f.run(t)
		lastSecond := result.Events[len(result.Events)-1].At/time.Second - 1
		if got := result.Seconds[lastSecond].Requests; !errors.Is(err, errOverload) || got != 10 {
			t.Errorf("error %v, and %d of the 10 requests that arrived in second %d", err, got, lastSecond)
		}
	})
}

func TestBoundKeys(t *testing.T) {
	all := []adminapi.Region{{ID: "us", Geographies: []string{"usa", "west"}}, {ID: "eu", Geographies: []string{"west"}}}
	now := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		key     keylist.Key
		refused bool
	}{
		{keylist.Key{LastUsed: "2026-01-02"}, false},
		{keylist.Key{LastUsed: "2026-01-02", Geographies: []string{"west"}}, false},
		{keylist.Key{LastUsed: "2026-01-02", Regions: []core.RegionID{"eu"}}, false},
		{keylist.Key{LastUsed: "2026-01-02", Regions: []core.RegionID{"us"}}, true},
		{keylist.Key{LastUsed: "2026-01-02", Regions: []core.RegionID{"us"}, ID: "accepted"}, false},
		{keylist.Key{LastUsed: "2026-01-01", Geographies: []string{"usa"}}, true},
		{keylist.Key{LastUsed: "2025-12-31", Geographies: []string{"usa"}}, false},
	} {
		c.key.State = "active"
		f := forecastOf(adminapi.GameDay{}, BoundKeys([]keylist.Key{c.key}, all, []gameday.Order{{Region: "us"}}, now)...)
		if err := f.Refusal(&simulations.Drill{Accept: []string{"key:accepted"}}); errors.Is(err, errCutOff) != c.refused {
			t.Errorf("%+v: %v", c.key, err)
		}
	}
}
