package peaks

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// flooded has 2 requests a second from noon, 3 from 13:00, and 14 from 14:10 to 14:13, of which 12 are a flood.
func flooded() *rig {
	r := newRig()
	r.run(time.Hour, 2, 0)
	r.run(10*time.Minute, 3, 0)
	r.run(time.Hour, 2, 0)
	r.flood = 12
	r.run(3*time.Minute, 14, 0)
	r.flood = 0
	r.run(5*time.Minute, 2, 0)
	return r
}

func TestOperatorLeavesOutAFlood(t *testing.T) {
	byKey := Exclusion{Keys: []string{"flood"}}
	byTime := Exclusion{Times: []Period{{noon.Add(130 * time.Minute), noon.Add(133 * time.Minute)}}}
	saved := flooded()
	data, err := saved.Encode()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		later   time.Duration
		without Exclusion
		rate    float64
		says    string
	}{
		{0, Exclusion{}, 14, "[]"},
		{0, byKey, 3, "key flood are left out"},
		{0, byTime, 3, "from 2027-01-01T14:10:00Z to 2027-01-01T14:14:00Z is left out"},
		{0, Exclusion{Keys: []string{"flod"}}, 14, "nothing is left out for the key flod"},
		{0, Exclusion{Times: []Period{{noon.Add(-day), noon}}}, 14, "nothing is left out for the time"},
		{6 * day, byKey, 3, "key flood are left out"},
		{6 * day, byTime, 3, "from 2027-01-01T14:00:00Z to 2027-01-01T15:00:00Z is left out"},
		{30 * day, byKey, 3, "key flood are left out"},
	} {
		r := newRig()
		if err := r.Restore(data); err != nil {
			t.Fatal(err)
		}
		r.now = saved.now.Add(c.later)
		r.run(2*time.Minute, 1, 0)
		got := r.Report(noon, c.without)
		if rate := got.Models[0].Peak.Rate; math.Abs(rate-c.rate) > 0.2 || !strings.Contains(fmt.Sprint(got.Warnings), c.says) {
			t.Errorf("%s later, without %v: %.2f a second and %q; want %g and %q", c.later, c.without, rate, got.Warnings, c.rate, c.says)
		}
	}
}

func TestUsersRemainOfTheOnlyMinute(t *testing.T) {
	r := newRig()
	r.flood = 12
	r.run(window+Step, 14, 0)
	if p := r.Report(noon, Exclusion{Keys: []string{"flood"}}).Models[0].Peak; math.Abs(p.Rate-2) > 0.01 || p.Regions != nil {
		t.Errorf("got %+v, want 2 a second and nothing to replay", p)
	}
	if got := r.Report(noon, Exclusion{Keys: []string{"flood", "users"}}); len(got.Models) != 0 || len(got.Excluded) != 1 {
		t.Errorf("without both keys: %+v", got)
	}
}

func TestBusiestDaysNameTheirKeys(t *testing.T) {
	r := flooded()
	r.now = r.now.Add(day)
	r.run(2*time.Minute, 5, 0)
	days := r.Report(noon, Exclusion{}).Models[0].Days
	if len(days) != 2 || days[0].Keys[0].Key != "flood" || days[1].Keys[0].Key != "users" {
		t.Errorf("got %+v", days)
	}
}

func TestGameDayIsNoPeak(t *testing.T) {
	start := noon.Add(3 * time.Minute)
	for reason, want := range map[string]float64{
		GameDayReason(start, 4*time.Minute):             2,
		"game day of " + start.Format(time.RFC3339Nano): 2,
		"new GPUs": 14,
	} {
		r := newRig()
		r.run(3*time.Minute, 2, 0)
		r.run(time.Minute, 7, 0) // probes begin before the drain
		for range 3 * time.Minute / Step {
			r.NoteOverride(r.now, reason)
			r.run(Step, 14, 0)
		}
		r.run(30*time.Second, 14, 0) // retries
		r.run(3*time.Minute, 2, 0)
		r.wantPeak(t, noon, want)
		r.run(2*time.Minute, 15, 0)
		r.wantPeak(t, noon, 15)
	}
}

func TestContextsHaveTheirOwnPeak(t *testing.T) {
	r := newRig()
	r.status.CacheTokens = 1000
	r.run(3*time.Minute, 9, 0)
	r.status.ContextTokens = 850
	r.run(3*time.Minute, 2, 0)
	r.status.ContextTokens, r.status.LowContextTokens = 2000, 1900 // a load test
	r.run(3*time.Minute, 2, 0)
	r.status.ContextTokens, r.status.LowContextTokens = 0, 0
	r.now = r.now.Add(30 * day)
	r.run(2*time.Minute, 1, 0)
	if m := r.Report(noon, Exclusion{}).Models[0]; m.ContextTokens != 850 || m.Pools[0].CacheTokens != 1000 || math.Round(m.Peak.Rate) != 9 {
		t.Errorf("got %+v", m)
	}
}

func TestBusyWeeksTakeBoundedSpace(t *testing.T) {
	r := newRig()
	for range 12 * 24 {
		r.now = r.now.Add(time.Hour - 2*time.Minute)
		r.run(2*time.Minute, 5, 0)
	}
	if kept := len(r.kept.Models["m"].Minutes); kept < 8*24 || kept > 11*24 {
		t.Errorf("%d minutes are kept, want one for each hour of eight to ten days", kept)
	}
}

func TestUsesOfAnEarlierReleaseAreUnknown(t *testing.T) {
	r := newRig()
	r.run(2*time.Minute, 5, 0)
	r.SetFleet(r.snapshot, names.Of("eu", listing.Model{Name: "legal", Base: "m"}, listing.Model{Name: "m"}))
	r.LearnUses(r.now, requirements.List{Rows: []requirements.Row{{Need: requirements.Need{Model: "m"}, Last: r.now}}})
	if got := r.Report(noon, Exclusion{}); len(got.Uses) != 1 || !strings.Contains(fmt.Sprint(got.LeftOut), "the regions differ for legal,") {
		t.Errorf("since before the upgrade: %+v", got)
	}
	if got := r.Report(r.now, Exclusion{}).LeftOut; got != nil {
		t.Errorf("since the upgrade: %q", got)
	}
	if got := r.Loads()["m"].Unrecorded; len(got) == 0 || got[0].Name != "legal" {
		t.Errorf("unrecorded after the upgrade: %+v", got)
	}
	r.now = r.now.Add(Lookback)
	r.run(2*time.Minute, 5, 0)
	if got := r.Loads()["m"].Unrecorded; got != nil {
		t.Errorf("unrecorded a week later: %+v", got)
	}
}
