package director

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// applyHoldDown tracks losses and recoveries and puts a recovered region in hold-down, unless steady
// is set, meaning that a peer director could reach it all along. An announced shutdown does not
// count as a loss.
func (v *Verdict) applyHoldDown(old *Verdict, now time.Time, first time.Duration, steady bool) {
	if old == nil {
		return
	}
	v.Losses, v.Back, v.Aside = old.Losses, old.Back, 0
	switch {
	case v.State == Lost && old.State < Leaving && old.State != Unknown:
		if now.Sub(v.Back) > longestHold {
			v.Losses = 0
		}
		v.Losses++
	case v.State < Leaving && old.State == Lost && v.Losses > 0:
		v.Back = now
	}
	if v.State >= Leaving || steady {
		return
	}
	switch v.Aside = asideAfter(now.Sub(v.Back), holdDuration(first, v.Losses)); {
	case v.Held():
		v.Reason += ", in hold-down after being lost"
	case v.Aside > 0:
		v.Reason += ", traffic is ramping up after hold-down"
	}
}

// asideAfter returns the fraction of capacity that takes only overflow, some time after a recovery.
func asideAfter(since, held time.Duration) core.Permille {
	switch {
	case since < 0 || held == 0 || since >= held+slowStart:
		return 0
	case since < held:
		return core.Whole
	default:
		return min(core.Whole-1, core.Whole-core.Permille(mulDiv(int64(since-held), int64(core.Whole), int64(slowStart))))
	}
}

// Crashes counts how often crashes have left a region without pods for a model. It holds the model down there, as
// [Verdict.Losses] does a whole region. A single crash does not, because it may as well be a restart by hand.
type Crashes struct {
	Region core.RegionID  `json:"Region"`
	Model  core.ModelName `json:"Model"`
	// Count restarts after the model has stayed up for [longestHold].
	Count int `json:"Count"`
	// Since is the time of the last crash if Down is set, or else of the recovery from it.
	Since time.Time `json:"Since"`
	Down  bool      `json:"Down"`
}

func (c Crashes) compare(d Crashes) int {
	return cmp.Or(cmp.Compare(c.Region, d.Region), cmp.Compare(c.Model, d.Model))
}

// aside is like [Verdict.Aside].
func (c Crashes) aside(now time.Time, first time.Duration) core.Permille {
	if c.Down || c.Count < 2 {
		return 0
	}
	return asideAfter(now.Sub(c.Since), holdDuration(first, c.Count))
}

// updateCrashes returns the sorted counts for the next plan. A drain clears those of its region.
func (p *planner) updateCrashes() []Crashes {
	var out []Crashes
	for i := range p.regions {
		if p.places[i].Verdict.State != Draining {
			out = append(out, updateCrashesIn(&p.regions[i], p.in.Control.Crashes, p.now)...)
		}
	}
	slices.SortFunc(out, Crashes.compare)
	return out
}

func updateCrashesIn(r *core.Region, before []Crashes, now time.Time) []Crashes {
	var out []Crashes
	for _, c := range before {
		if c.Region != r.ID {
			continue
		}
		m := r.Model(c.Model)
		if c.Down && m != nil && m.Pods.Taking() > 0 {
			c.Since, c.Down = now, false
		}
		if c.Down && m != nil || now.Sub(c.Since) < longestHold+slowStart {
			out = append(out, c)
		}
	}
	for j := range r.Models {
		m := &r.Models[j]
		if !m.Crashed || m.Pods.Taking() > 0 || r.Stopping {
			continue
		}
		switch i := slices.IndexFunc(out, func(c Crashes) bool { return c.Model == m.Name }); {
		case i < 0 && len(out) < maxKnown:
			out = append(out, Crashes{Region: r.ID, Model: m.Name, Count: 1, Since: now, Down: true})
		case i >= 0 && !out[i].Down:
			if now.Sub(out[i].Since) > longestHold {
				out[i].Count = 0
			}
			out[i].Count++
			out[i].Since, out[i].Down = now, true
		}
	}
	return out
}

// crashesOf returns the count of the model whose pods serve m in a region.
func (p *planner) crashesOf(region core.RegionID, m *core.ModelStatus) Crashes {
	c := Crashes{Region: region, Model: cmp.Or(m.AliasOf, m.Follows, m.Name)}
	if i, found := slices.BinarySearchFunc(p.control.Crashes, c, Crashes.compare); found {
		return p.control.Crashes[i]
	}
	return c
}

// Held reports whether the region is in hold-down, where it takes only overflow traffic.
func (v Verdict) Held() bool { return v.Aside == core.Whole }

// steadyRegions returns the regions that were not recently down. It omits regions that are in service only on the
// evidence of peers, because two directors that echoed each other's views would never detect a loss.
func steadyRegions(all []Verdict) []core.RegionID {
	var out []core.RegionID
	for _, v := range all {
		if v.usable() && v.Confidence > 0 && v.Aside == 0 && !v.Told {
			out = append(out, v.Region)
		}
	}
	return out
}

// holdDuration returns the initial hold-down (first), doubled for each further loss, up to
// longestHold.
func holdDuration(first time.Duration, losses int) time.Duration {
	if losses <= 0 {
		return 0
	}
	return min(min(first, longestHold)<<min(losses-1, 10), longestHold)
}
