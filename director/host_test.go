package director

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func tree(t testing.TB, kind policy.Kind, to ...policy.Choice) *policy.Tree {
	t.Helper()
	out, err := policy.Build([]policy.Policy{{Name: "x", Kind: kind, To: to}}, "x")
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestHostsWithRules checks the split of clients near region a for hosts with 10% of the demand.
func TestHostsWithRules(t *testing.T) {
	thirds := tree(t, policy.Weighted, policy.Choice{Region: "b", Weight: 2}, policy.Choice{Region: "c", Weight: 1})
	order := tree(t, policy.Failover, policy.Choice{Region: "c"}, policy.Choice{Region: "b"})
	standby, err := policy.Build([]policy.Policy{{Name: "x", Kind: policy.Failover, Standby: million / 50, To: []policy.Choice{{Region: "c"}, {Region: "b"}}}}, "x")
	if err != nil {
		t.Fatal(err)
	}
	dear := tree(t, policy.Latency, policy.Choice{Region: "a", Price: 500_000}, policy.Choice{Region: "b"}, policy.Choice{Region: "c"})
	for _, tt := range []struct {
		name   string
		host   Host
		load   uint32 // of 100 slots in each region
		lost   core.RegionID
		want   string
		reason string
	}{
		{"none", Host{}, 10, "", "a:256 b:0 c:0", "nearest that can serve"},
		{"only two", Host{Only: []core.RegionID{"b", "c"}}, 10, "", "a:0 b:256 c:0", "nearest that can serve"},
		{"only one, which is lost", Host{Only: []core.RegionID{"c"}}, 10, "c", "a:0 b:0 c:256", "no region is healthy; this is a best guess"},
		{"weights", Host{Policy: thirds}, 10, "", "a:0 b:171 c:85", "selected by the policy of host eu"},
		{"weights, one is lost", Host{Policy: thirds}, 10, "b", "a:0 b:0 c:256", "selected by the policy of host eu"},
		{"weights, both choices are excluded", Host{Policy: thirds, Only: []core.RegionID{"a"}}, 10, "", "a:256 b:0 c:0", "selected by the policy of host eu"},
		{"order", Host{Policy: order}, 10, "", "a:0 b:0 c:256", "selected by the policy of host eu"},
		{"failover, the first choice is lost", Host{Policy: order}, 10, "c", "a:0 b:256 c:0", "selected by the policy of host eu"},
		{"failover with a standby share", Host{Policy: standby}, 10, "", "a:0 b:5 c:251", "selected by the policy of host eu"},
		{"failover, the first nested choice is lost", Host{Policy: standby}, 10, "c", "a:0 b:256 c:0", "selected by the policy of host eu"},
		{"the nearest has a high price", Host{Policy: dear}, 10, "", "a:0 b:256 c:0", "selected by the policy of host eu"},
	} {
		tt.host.Label, tt.host.Model = "eu", "llama"
		w := regionsOnALine(tt.load)
		w.in.Demand.Hosts = map[string]int64{"eu": million / 10}
		if tt.host.Ruled() {
			w.in.Hosts = []Host{tt.host}
		}
		now := epoch
		if tt.lost != "" {
			now = epoch.Add(time.Minute)
			for _, id := range []core.RegionID{"a", "b", "c"} {
				w.heard(id, now)
			}
			w.heard(tt.lost, epoch).probe(tt.lost, 9, 0)
		}
		table := w.plan(now)
		if got := w.shares(table.At("eu"), 0); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
		if d, _ := Decide(table.At("eu"), "llama", client(0, 0)); d.Candidates[0].Reason != tt.reason {
			t.Errorf("%s: %q, want %q", tt.name, d.Candidates[0].Reason, tt.reason)
		}
		if got := w.shares(table.At("chat"), 0); tt.lost == "" && got != "a:256 b:0 c:0" {
			t.Errorf("%s: others are at %s", tt.name, got)
		}
	}
}

// TestFallbackReasonCitesPolicy checks that fallback reasons cite the policy, not distance.
func TestFallbackReasonCitesPolicy(t *testing.T) {
	w := regionsOnALine(10)
	w.in.Hosts = []Host{{Label: "eu", Model: "llama", Policy: tree(t, policy.Failover, policy.Choice{Region: "c"}, policy.Choice{Region: "b"}, policy.Choice{Region: "a"})}}
	d, _ := Decide(w.plan(epoch).At("eu"), "llama", client(0, 0))
	if next := d.Candidates[1]; next.Region != "b" || next.Reason != "next in the policy of host eu" {
		t.Errorf("%s: %q", next.Region, next.Reason)
	}
}

// TestUnrestrictedClientsYieldCapacity checks that unrestricted clients yield capacity to restricted ones, and that a full first
// choice overflows to the next.
func TestUnrestrictedClientsYieldCapacity(t *testing.T) {
	w := regionsOnALine(60) // 180 of 300 slots
	w.in.Hosts = []Host{{Label: "eu", Model: "llama", Only: []core.RegionID{"a"}}}
	w.in.Demand.Hosts = map[string]int64{"eu": million / 2} // 90 slots, of which a takes 85
	table := w.plan(epoch)
	if got := w.shares(table.At("eu"), 9); got != "a:256 b:0 c:0" {
		t.Errorf("those bound to a are at %s", got)
	}
	if got := w.shares(table, 0); got != "a:0 b:256 c:0" {
		t.Errorf("unrestricted clients near a go to %s", got)
	}
	if s := table.Services["llama"].Supply; s[0].Planned < 89_000 || s[0].Planned > 91_000 || s[0].Planned+s[1].Planned+s[2].Planned < 179_000 {
		t.Errorf("planned: %+v", s)
	}

	w = regionsOnALine(60)
	w.in.Hosts = []Host{{Label: "eu", Model: "llama", Policy: tree(t, policy.Failover, policy.Choice{Region: "c"}, policy.Choice{Region: "b"}, policy.Choice{Region: "a"})}}
	w.in.Demand.Hosts = map[string]int64{"eu": million}
	s := w.plan(epoch).At("eu").Services["llama"].Supply
	if s[2].Given/1000 != 85 || s[1].Given/1000 != 85 {
		t.Errorf("of 180 the first has %d and the second %d, want 85 each", s[2].Given/1000, s[1].Given/1000)
	}
}

// TestHostRestrictionCoversAllModels checks that an all-model host's restriction applies to every model.
func TestHostRestrictionCoversAllModels(t *testing.T) {
	w := newWorld().region("a", 0, model("llama", 10, 1, 0), model("gpt", 10, 1, 0)).region("b", 9, model("llama", 10, 1, 0))
	w.in.Hosts = []Host{{Label: "eu", Only: []core.RegionID{"b"}}}
	own := w.plan(epoch).At("eu")
	if got := first(own, "llama", client(0, 0)); got != "b" {
		t.Errorf("llama: %q", got)
	}
	if got := first(own, core.Apex, client(0, 0)); got != "b" {
		t.Errorf("any: %q", got)
	}
	if got := first(own, "gpt", client(0, 0)); got != "" {
		t.Errorf("a model that only a has is routed to %q", got)
	}
}

// TestHostRestrictionIgnoresHealth checks that a restricted host never returns another region, whatever their health.
func TestHostRestrictionIgnoresHealth(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld()
		ids := []core.RegionID{"a", "b", "c", "d"}
		for i, id := range ids {
			w.region(id, int32(3*i), model("llama", rapid.IntRange(0, 100).Draw(t, "slots"), uint32(rapid.IntRange(0, 300).Draw(t, "load")), 0))
			w.heard(id, epoch.Add(-time.Duration(rapid.IntRange(0, 5).Draw(t, "age"))*time.Second))
			w.probe(id, rapid.IntRange(0, 9).Draw(t, "failed"), 0)
		}
		only := rapid.SliceOfNDistinct(rapid.SampledFrom(ids), 1, 4, rapid.ID).Draw(t, "only")
		h := Host{Label: "eu", Model: "llama", Only: only}
		if rapid.Bool().Draw(t, "steered") {
			var err error
			all := []policy.Policy{{Name: "x", Kind: rapid.SampledFrom(policy.Kinds).Draw(t, "kind"), To: []policy.Choice{{Region: "a"}, {Region: "c"}}}}
			if h.Policy, err = policy.Build(all, "x"); err != nil {
				t.Fatal(err)
			}
		}
		w.in.Hosts = []Host{h}
		w.in.Demand.Hosts = map[string]int64{"eu": int64(rapid.IntRange(0, million).Draw(t, "share"))}
		table := w.plan(epoch)
		for c := range 10 {
			d, ok := Decide(table.At("eu"), "llama", client(c, c))
			if !ok || len(d.Candidates) != len(only) {
				t.Fatalf("%d candidates of %v", len(d.Candidates), only)
			}
			for _, x := range d.Candidates {
				if !slices.Contains(only, x.Region) {
					t.Fatalf("%s is not of %v", x.Region, only)
				}
			}
		}
	})
}

func TestHostKeepsToItsGeographies(t *testing.T) {
	w := newWorld().region("a", 0, model("llama", 10, 1, 0)).region("b", 5, model("llama", 10, 1, 0)).region("c", 9, model("llama", 10, 1, 0))
	w.status("b").Geographies, w.status("c").Geographies = []string{"eu"}, []string{"de", "eu"}
	w.in.Snapshot = core.NewSnapshot(w.in.Snapshot.Reports)
	w.in.Hosts = []Host{
		{Label: "llama", Model: "llama", Geographies: []string{"eu"}, Speaks: true},
		{Label: "de", Geographies: []string{"de", "us"}},
		{Label: "near", Model: "llama", Only: []core.RegionID{"a", "b"}},
	}
	table := w.plan(epoch)
	for label, want := range map[string]struct {
		regions   int
		residency core.Residency
	}{"llama": {2, "eu"}, "de": {1, "de,us;eu"}, "near": {1, "@a,@b;eu"}} {
		d, _ := Decide(table.At(label), "llama", client(0, 0))
		if len(d.Candidates) != want.regions || d.Residency != want.residency || !d.Residency.Allows(d.Candidates[0].Region, d.Candidates[0].Geographies) {
			t.Errorf("%s: got %+v", label, d)
		}
	}
	if d, _ := Decide(table, core.Apex, client(0, 0)); d.BoundModels["llama"] != "eu" {
		t.Errorf("the default route has the bound models %v", d.BoundModels)
	}
}
