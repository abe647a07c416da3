package director

import (
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// orders adds overrides that start at the epoch and last an hour.
func (w *world) orders(all ...override.Override) *world {
	w.in.Overrides = nil
	for i, o := range all {
		o.Owner, o.Reason, o.At = "alice", "a test", override.Next(epoch, override.Stamp(epoch.UnixMicro()+int64(i)))
		o.Expires = epoch.Add(time.Hour)
		w.in.Overrides = append(w.in.Overrides, o)
	}
	return w
}

// shares formats a cell's split by region.
func (w *world) shares(t *Table, cell int) string {
	var out []string
	for _, p := range t.Regions {
		out = append(out, fmt.Sprintf("%s:%d", p.ID, share(t, "llama", cell, p.ID)))
	}
	return strings.Join(out, " ")
}

// regionsOnALine returns three regions on a line, with a at the left end.
func regionsOnALine(load uint32) *world {
	return newWorld().region("a", 0, model("llama", 100, load, 0)).region("b", 4, model("llama", 100, load, 0)).region("c", 9, model("llama", 100, load, 0))
}

// TestOverriddenPlans checks the split and reason for clients near region a.
func TestOverriddenPlans(t *testing.T) {
	drain := override.Override{Do: override.Drain, Region: "a"}
	weigh := func(id core.RegionID, p core.Permille) override.Override {
		return override.Override{Do: override.Weight, Region: id, Weight: p}
	}
	pin := override.Override{Do: override.Pin, Model: "llama", Region: "c"}
	for _, tt := range []struct {
		name   string
		orders []override.Override
		want   string
		reason string // of the first client
	}{
		{"nothing", nil, "a:256 b:0 c:0", "nearest that can serve"},
		{"drain", []override.Override{drain}, "a:0 b:256 c:0", "nearest that can serve"},
		{"half", []override.Override{weigh("a", 500)}, "a:128 b:128 c:0", ""},
		{"a weight of 99%", []override.Override{weigh("a", 990)}, "a:253 b:3 c:0", "nearest, with a weight of 99% by alice: a test"},
		{"a tenth", []override.Override{weigh("a", 100)}, "a:26 b:230 c:0", "the nearest region has a weight of 10% by alice: a test"},
		{"nothing at all", []override.Override{weigh("a", 0)}, "a:0 b:256 c:0", "the nearest region has a weight of 0% by alice: a test"},
		{"the next region also has a weight", []override.Override{weigh("a", 500), weigh("b", 500)}, "a:128 b:0 c:128", ""},
		{"equal weights have no effect", []override.Override{weigh("a", 0), weigh("b", 0), weigh("c", 0)}, "a:256 b:0 c:0", "nearest that can serve"},
		{"pinned", []override.Override{pin}, "a:0 b:0 c:256", "the model is pinned here by alice: a test"},
		{"pinned to what is drained", []override.Override{pin, {Do: override.Drain, Region: "c"}}, "a:256 b:0 c:0", "nearest that can serve"},
	} {
		w := regionsOnALine(10).orders(tt.orders...)
		table := w.plan(epoch)
		if got := w.shares(table, 0); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
		d, _ := Decide(table, "llama", client(0, 0))
		if tt.reason != "" && d.Candidates[0].Reason != tt.reason {
			t.Errorf("%s: %q, want %q", tt.name, d.Candidates[0].Reason, tt.reason)
		}
		if e, _ := Explain(table, "llama", client(0, 0)); e.Stays != (table.Services["llama"].pinned >= 0) {
			t.Errorf("%s: Stays = %v", tt.name, e.Stays)
		}
		if later := w.plan(epoch.Add(2 * time.Hour)); tt.name != "nothing" && len(later.Orders.Holds) > 0 {
			t.Errorf("%s: it holds for ever", tt.name)
		}
	}
}

// TestZeroWeightTakesOnlyOverflow checks that a region of weight 0 takes only overflow.
func TestZeroWeightTakesOnlyOverflow(t *testing.T) {
	for load, want := range map[uint32]core.MilliSlots{50: 0, 80: core.Slots(40), 100: core.Slots(100)} {
		w := regionsOnALine(load).orders(override.Override{Do: override.Weight, Region: "a"})
		w.in.Settled = true
		if got := w.plan(epoch).Services["llama"].Supply[0].Planned; max(got-want, want-got) > 100 {
			t.Errorf("with %d of 300: a is to have %d, want %d", 3*load, got, want)
		}
	}
	w := regionsOnALine(80).orders(override.Override{Do: override.Weight, Region: "a"}, override.Override{Do: override.Weight, Region: "b", Weight: 500})
	w.in.Settled = true
	for i, s := range w.plan(epoch).Services["llama"].Supply {
		if s.Planned > s.Capacity {
			t.Errorf("%d: %d while all have room together", i, s.Planned)
		}
	}
}

// TestSpilloverFollowsWeights checks that spillover follows weights, with zero-weight and recently lost regions as a last
// resort.
func TestSpilloverFollowsWeights(t *testing.T) {
	rows := func(w *world, now time.Time) (out string) {
		for _, to := range SpillRows(w.plan(now), w.in.Latency, "a")[0].Targets {
			out += fmt.Sprintf("%s:%d ", to.Region, to.Budget/1000)
		}
		return out
	}
	weigh := func(p core.Permille) *world {
		return regionsOnALine(10).orders(override.Override{Do: override.Weight, Region: "b", Weight: p})
	}
	if got := rows(weigh(200), epoch); got != "b:9 c:45 " {
		t.Errorf("a fifth: %s", got)
	}
	if got := rows(weigh(0), epoch); got != "c:45 b:45 " {
		t.Errorf("nothing: %s", got)
	}
	w, now := regionsOnALine(10), epoch.Add(time.Minute)
	w.plan(epoch)
	w.probe("b", 5, 0).heard("a", now).heard("c", now).plan(now)
	if got := rows(w.heard("b", now).probe("b", 0, 2), now); got != "c:45 b:45 " {
		t.Errorf("held: %s", got)
	}
}

// TestSheddingSkipsOverflowOnlyRegions checks that a briefly full region sheds clients to regular regions, not
// overflow-only ones.
func TestSheddingSkipsOverflowOnlyRegions(t *testing.T) {
	w := newWorld().region("a", 0, model("llama", 100, 0, 0)).region("b", 4, model("llama", 100, 100, 0)).region("c", 9, model("llama", 100, 50, 0))
	s := w.orders(override.Override{Do: override.Weight, Region: "a"}).plan(epoch).Services["llama"]
	eachBucket(s, func(cell, _ int, region uint16) {
		if region == 0 {
			t.Fatalf("clients of c%d go to a, with 150 of 200 in the others: %+v", cell, s.Supply)
		}
	})
}

func TestSmallRegionShedsOnlyABacklog(t *testing.T) {
	for _, c := range []struct {
		queued uint32
		sheds  bool
	}{{0, false}, {1, false}, {8, true}} {
		w := newWorld().region("a", 0, model("llama", 8, 8, c.queued)).region("b", 4, model("llama", 100, 40, 0))
		if a := w.plan(epoch).Services["llama"].Supply[0]; (a.Given < a.Target()) != c.sheds {
			t.Errorf("%+v: a is given %d of its target of %d", c, a.Given, a.Target())
		}
	}
}

func TestDoubtedRegionIsNotTakenForFull(t *testing.T) {
	w := newWorld().region("a", 0, model("llama", 100, 80, 0)).region("b", 4, model("llama", 400, 0, 0))
	a := w.probe("a", failedProbes, 5).plan(epoch).Services["llama"].Supply[0]
	if a.Capacity != core.Slots(50) || a.Home == 0 || a.Given < a.Home {
		t.Errorf("got %+v, want half of its slots, and all of its own clients", a)
	}
}

// TestDrainOverTime checks that a gradual drain ends with no clients, not even overflow.
func TestDrainOverTime(t *testing.T) {
	w := regionsOnALine(10).orders(override.Override{Do: override.Drain, Region: "a", Over: 10 * time.Second})
	for _, tt := range []struct {
		after time.Duration
		want  string
	}{{0, "a:256 b:0 c:0"}, {2500 * time.Millisecond, "a:192 b:64 c:0"}, {9 * time.Second, "a:26 b:230 c:0"}, {11 * time.Second, "a:0 b:256 c:0"}, {30 * time.Minute, "a:0 b:256 c:0"}} {
		now := epoch.Add(tt.after)
		w.heard("a", now).heard("b", now).heard("c", now)
		table := w.plan(now)
		if got := w.shares(table, 0); got != tt.want || table.Services["llama"].Supply[0].Tier == Closed != (tt.after >= 10*time.Second) {
			t.Errorf("%v: %s, want %s; %+v", tt.after, got, tt.want, table.Services["llama"].Supply[0])
		}
	}
}

// TestDrainedRanksBelowLost checks that a drained region ranks below lost ones and that its old load expires.
func TestDrainedRanksBelowLost(t *testing.T) {
	w := regionsOnALine(10).orders(override.Override{Do: override.Drain, Region: "a"})
	for _, id := range []core.RegionID{"a", "b", "c"} {
		w.probe(id, 5, 0)
	}
	table := w.plan(epoch.Add(time.Minute))
	d, _ := Decide(table, "llama", client(0, 0))
	if last := d.Candidates[2]; !d.AllLost || last.Region != "a" || last.Reason != "drained by alice: a test" {
		t.Errorf("%+v", d.Candidates)
	}
}

// TestPinnedClients checks that a pin, and the scope of its answers, covers only the pinned prefix.
func TestPinnedClients(t *testing.T) {
	us := client(0, 1)
	us.Scope = netip.MustParsePrefix("10.0.0.0/8")
	them := client(0, 2)
	them.Scope = us.Scope
	w := regionsOnALine(10).orders(override.Override{Do: override.Pin, Clients: us.Unit, Region: "c"})
	table := w.plan(epoch)
	if e, _ := Explain(table, "llama", us); !e.Stays {
		t.Error("pinned, and load would move them")
	}
	d, _ := Decide(table, "llama", us)
	if d.Candidates[0].Region != "c" || d.Candidates[0].Reason != "the client is pinned here by alice: a test" || d.Scope() != us.Unit {
		t.Errorf("pinned: %s of %v, because %s", d.Candidates[0].Region, d.Scope(), d.Candidates[0].Reason)
	}
	if d, _ = Decide(table, "llama", them); d.Candidates[0].Region != "a" || d.Scope().Overlaps(us.Unit) {
		t.Errorf("another: %s of %v", d.Candidates[0].Region, d.Scope())
	}
	w.status("c").Models[0].Pods = core.PodCounts{Gone: 1}
	d, _ = Decide(w.plan(epoch), "llama", us)
	if want := "nearest that can serve; the client is pinned to c (unavailable) by alice: a test"; d.Candidates[0].Reason != want {
		t.Errorf("c has no pods: %s, because %s", d.Candidates[0].Region, d.Candidates[0].Reason)
	}
}

// TestFrozenPlan checks that a frozen plan ignores load but follows a region's loss and recovery.
func TestFrozenPlan(t *testing.T) {
	w := regionsOnALine(10)
	before := w.plan(epoch)
	w.orders(override.Override{Do: override.Freeze})
	w.status("a").Models[0].InFlight, w.status("a").Models[0].Queued = 100, 300
	for range 3 {
		if now := w.plan(epoch); now.Hash != before.Hash {
			t.Fatalf("a frozen plan changes: %s", w.shares(now, 0))
		}
	}
	if e, _ := Explain(w.plan(epoch), "llama", client(0, 0)); e.Decision.Candidates[0].Reason != "nearest that can serve; the plan is frozen by alice: a test" || !e.Stays {
		t.Error(e.Decision.Candidates[0].Reason, e.Stays)
	}
	w.status("a").Models[0].Pods = core.PodCounts{Gone: 1}
	if got := w.shares(w.plan(epoch), 0); got != "a:0 b:256 c:0" {
		t.Errorf("a fails: %s", got)
	}
	w.status("a").Models[0].Pods = core.PodCounts{Ready: 1}
	if now := w.plan(epoch); now.Hash != before.Hash {
		t.Errorf("a is back: %s", w.shares(now, 0))
	}
	if now := w.orders().plan(epoch); now.Hash == before.Hash {
		t.Error("it stays frozen for ever")
	}
}

// TestFrozenPlanStays checks that a frozen plan ignores shifts in demand near the target load.
func TestFrozenPlanStays(t *testing.T) {
	w := regionsOnALine(60)
	before := w.plan(epoch)
	w.orders(override.Override{Do: override.Freeze})
	for seconds := range 60 {
		w.in.Demand.Came = map[core.ModelName]map[core.RegionID]int64{"llama": {"a": 1000, "b": int64(100 * seconds)}}
		if now := w.plan(epoch); now.Hash != before.Hash {
			t.Fatalf("it changes: %s", w.shares(now, 0))
		}
	}
}

// TestFrozenWithoutARegion checks that a region with no capacity at the freeze gets clients once it recovers.
func TestFrozenWithoutARegion(t *testing.T) {
	now := epoch.Add(time.Minute)
	for _, tt := range []struct {
		name         string
		before, back func(*world)
	}{
		{
			"the region was lost", func(w *world) { w.probe("a", 5, 0) },
			func(w *world) { w.heard("a", now).probe("a", 0, 2) },
		},
		{
			"its pods were gone", func(w *world) { w.heard("a", now).status("a").Models[0] = model("llama", 0, 0, 0) },
			func(w *world) { w.status("a").Models[0] = model("llama", 100, 0, 0) },
		},
		{
			"a tenth of its pods was there", func(w *world) { w.heard("a", now).status("a").Models[0] = model("llama", 10, 0, 0) },
			func(w *world) { w.status("a").Models[0] = model("llama", 100, 0, 0) },
		},
		{
			"the region had half confidence", func(w *world) { w.probe("a", 0, 5) },
			func(w *world) { w.heard("a", now) },
		},
	} {
		w := regionsOnALine(80).heard("b", now).heard("c", now)
		w.in.Hold, w.status("a").Models[0].InFlight = 0, 0
		w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c0": 800_000, "c4": 400_000, "c9": 400_000}}
		tt.before(w)
		w.plan(now)
		w.orders(override.Override{Do: override.Freeze})
		w.plan(now)
		tt.back(w)
		if got := w.shares(w.plan(now), 0); got != "a:256 b:0 c:0" {
			t.Errorf("%s: %s once it is back", tt.name, got)
		}
		w.status("a").Models[0].Slots /= 2 // learned capacity fluctuates
		if got := w.shares(w.plan(now), 0); got != "a:256 b:0 c:0" {
			t.Errorf("%s: %s when it can do less", tt.name, got)
		}
	}
}

// TestFrozenRows checks that spillover uses current load during a freeze, and that only excess clients are asked
// to reconnect.
func TestFrozenRows(t *testing.T) {
	w := regionsOnALine(100).orders(override.Override{Do: override.Weight, Region: "a", Weight: 500})
	w.plan(epoch)
	w.orders(w.in.Overrides[0], override.Override{Do: override.Freeze})
	if row := SpillRows(w.plan(epoch), w.in.Latency, "a")[0]; row.Leave == 0 || row.Targets[0].Budget != 0 {
		t.Fatalf("all are full, and half of the clients are to go: %+v", row)
	}
	for _, id := range []core.RegionID{"a", "b", "c"} {
		w.status(id).Models[0].InFlight = 20
	}
	if row := SpillRows(w.plan(epoch), w.in.Latency, "a")[0]; row.Leave != 0 || row.Targets[0].Budget != core.Slots(40) {
		t.Errorf("all have room: %+v, want half of b's 80 free slots", row)
	}
}

// TestAdopt checks that merging in any order yields the highest sequence number and all known models.
func TestAdopt(t *testing.T) {
	known := func(ids ...core.RegionID) (out []Known) {
		for _, id := range ids {
			out = append(out, Known{Region: id, Model: "llama", Listed: epoch})
		}
		return out
	}
	a := Shared{Plan: 7, By: "ns1", Common: []core.ModelName{"a"}, Known: known("eu")}
	b := Shared{Plan: 7, By: "ns2", Common: []core.ModelName{"b"}, Known: known("us")}
	c := Shared{Plan: 8, By: "ns3", Common: []core.ModelName{"c"}}
	for _, order := range [][]Shared{{a, b, c}, {c, b, a}, {b, a, c}, {b, c, a, a}} {
		var all Control
		for _, s := range order {
			all, _ = all.Adopt(s)
		}
		if all.By != "ns3" || all.Common[0] != "c" || len(all.Known) != 2 {
			t.Errorf("%+v", all.Shared)
		}
	}
	if got, leads := (Control{Shared: b}).Adopt(a); !leads || got.By != "ns1" {
		t.Error("of two as long the lower name leads")
	}
	if _, leads := (Control{Shared: a}).Adopt(b); leads {
		t.Error("of two as long the higher name leads")
	}
}

// TestExplainRotation checks that explanations match a resolver's rotation, that 256 intervals reproduce the shares,
// and that pinned resolvers do not rotate.
func TestExplainRotation(t *testing.T) {
	w := regionsOnALine(10).orders(override.Override{Do: override.Weight, Region: "a", Weight: 500})
	table := w.plan(epoch)
	c, came, buckets := client(0, 1), map[core.RegionID]int{}, map[int]bool{}
	var e Explanation
	for c.Turn = 1; c.Turn <= rowEntries; c.Turn++ {
		e, _ = Explain(table, "llama", c)
		came[e.Decision.Candidates[0].Region]++
		buckets[e.Bucket] = true
		split, _ := table.Split("llama", c.Cell)
		if got := table.Regions[split.Turns[e.Bucket]].ID; !e.Turns || got != e.Decision.Candidates[0].Region {
			t.Fatalf("turn %d: bucket %d is %s's, and %s was drawn", c.Turn, e.Bucket, got, e.Decision.Candidates[0].Region)
		}
	}
	if !maps.Equal(came, e.Shares) || len(buckets) != rowEntries {
		t.Errorf("%v came, want %v", came, e.Shares)
	}
	w.orders(override.Override{Do: override.Pin, Clients: c.Unit, Region: "b"})
	table = w.plan(epoch)
	if e, _ = Explain(table, "llama", c); e.Turns || e.Decision.Candidates[0].Region != "b" {
		t.Errorf("pinned: %+v", e)
	}
}
