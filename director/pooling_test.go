package director

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func portable(slots int, inFlight, queued uint32) core.ModelStatus {
	m := model("llama", slots, inFlight, queued)
	m.CanForward, m.StickyShare, m.Residence = true, core.Whole, 8_000_000
	return m
}

// skewedWorld has all clients beside region a, which has half as many requests again as slots. Region b serves some for it.
func skewedWorld() *world {
	w := newWorld().region("a", 0, portable(100, 100, 20)).region("b", 4, portable(100, 30, 0)).region("c", 9, portable(100, 0, 0))
	w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c0": 1_000_000}}
	return w
}

func llamaIn(w *world, id core.RegionID) *core.ModelStatus { return w.status(id).Model("llama") }

func helpers(w *world, t *Table, source core.RegionID) (ids string) {
	for _, to := range SpillRows(t, w.in.Latency, source)[0].Targets {
		if to.IsHelper {
			ids += string(to.Region)
		}
	}
	return ids
}

func TestConversingClientsStayWhileTheirRegionHasHelpers(t *testing.T) {
	slowTokens := func(w *world) {
		llamaIn(w, "a").StartSpeed, llamaIn(w, "b").StartSpeed = speedOf(2000), speedOf(200)
	}
	slow := func(w *world, id core.RegionID) {
		llamaIn(w, id).StartSpeed, llamaIn(w, "b").StartSpeed = speedOf(2000), speedOf(200)
		llamaIn(w, id).Speed, llamaIn(w, "b").Speed = speedOf(12_000), speedOf(8000)
	}
	failover := tree(t, policy.Failover, policy.Choice{Region: "a"}, policy.Choice{Region: "b"})
	for name, c := range map[string]struct {
		change  func(*world)
		helpers string // of region a. DNS moves its clients if it has none, or is slow
	}{
		"gateways do":                   {func(*world) {}, "bc"},
		"a has other requests":          {func(w *world) { llamaIn(w, "a").CanForward = false }, ""},
		"c is not portable":             {func(w *world) { llamaIn(w, "c").CanForward = false }, "bc"},
		"b and c are recovering":        {func(w *world) { llamaIn(w, "b").Failing, llamaIn(w, "c").Failing = 300, 300 }, ""},
		"c is slow":                     {func(w *world) { slow(w, "c") }, "b"},
		"c is recovering":               {func(w *world) { llamaIn(w, "c").Failing = 300 }, "b"},
		"a is recovering":               {func(w *world) { llamaIn(w, "a").Failing = 300 }, ""},
		"a has cache misses":            {slowTokens, "bc"},
		"a is slow":                     {func(w *world) { slow(w, "a") }, "bc"},
		"c has a weight":                {func(w *world) { w.orders(override.Override{Do: override.Weight, Region: "c", Weight: 500}) }, ""},
		"clients are pinned to a":       {func(w *world) { w.orders(clientPin("a")) }, ""},
		"clients are pinned to c":       {func(w *world) { w.orders(clientPin("c")) }, "b"},
		"a host has a policy":           {func(w *world) { w.in.Hosts = []Host{{Label: "x", Model: "llama", Policy: failover}} }, ""},
		"a host of another model has":   {func(w *world) { w.in.Hosts = []Host{{Label: "x", Model: "other", Policy: failover}} }, "bc"},
		"a host is limited to a region": {func(w *world) { w.in.Hosts = []Host{{Label: "x", Model: core.Apex, Only: []core.RegionID{"c"}}} }, "bc"},
	} {
		w := skewedWorld()
		c.change(w)
		table := w.plan(epoch.Add(wellHeard))
		if got := helpers(w, table, "a"); got != c.helpers {
			t.Errorf("%s: the helpers are %q, want %q", name, got, c.helpers)
		}
		for _, service := range []core.ModelName{"llama", core.Apex} {
			e, _ := Explain(table, service, client(0, 0))
			if keeps := e.Shares["a"] == rowEntries && e.Stays; keeps != (c.helpers != "" && !strings.HasPrefix(name, "a is slow")) {
				t.Errorf("%s: for %q, a has %d of 256 shares, and Stays is %t", name, service, e.Shares["a"], e.Stays)
			}
		}
	}
}

func TestClientsWithoutConversationsLeaveAFullRegion(t *testing.T) {
	w := skewedWorld()
	llamaIn(w, "a").StickyShare = 0
	table := w.plan(epoch.Add(wellHeard))
	if kept, got := share(table, "llama", 0, "a"), helpers(w, table, "a"); kept > 150 || got != "bc" {
		t.Errorf("a keeps %d of 256 shares, and has the helpers %q", kept, got)
	}
}

func TestAnchorKeepsAShareOfTheExcess(t *testing.T) {
	kept := func(stickyShare core.Permille) int {
		w := skewedWorld()
		llamaIn(w, "a").StickyShare = stickyShare
		return share(w.plan(epoch.Add(wellHeard)), "llama", 0, "a")
	}
	if none, few, more, most := kept(0), kept(100), kept(400), kept(800); few <= none || few > none+rowEntries/10 || more <= few || more == most || most != rowEntries {
		t.Errorf("a keeps %d, %d, %d and %d of 256 shares", none, few, more, most)
	}
}

func TestConversingNetworksStayWhileOthersMove(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*world)
		holder core.RegionID
		stays  bool
	}{
		"a is full":         {func(*world) {}, "a", true},
		"a cannot forward":  {func(w *world) { llamaIn(w, "a").CanForward = false }, "a", true},
		"a is failing":      {func(w *world) { llamaIn(w, "a").Failing = core.Whole }, "a", false},
		"a is drained":      {func(w *world) { w.orders(override.Override{Do: override.Drain, Region: "a"}) }, "a", false},
		"c is farther away": {func(*world) {}, "c", false},
	} {
		w := skewedWorld()
		llamaIn(w, "a").StickyShare = 0
		c.change(w)
		for n := range len(core.NetworkTags{}) {
			llamaIn(w, c.holder).Conversing.Add(core.TagOf(client(0, n).Unit.Addr()))
		}
		table := w.plan(epoch.Add(wellHeard))
		for _, service := range []core.ModelName{"llama", core.Apex} {
			// count returns how many of 16 networks get the holder. Every other one sends no client subnet.
			count := func(from int) (held int) {
				for n := from; n < from+16; n++ {
					who := client(0, n)
					if who.Turn = uint64(n % 2); first(table, service, who) == c.holder {
						held++
					}
				}
				return held
			}
			if conversing, others := count(0), count(16); (conversing == 16) != c.stays || others == 16 {
				t.Errorf("%s: for %q, %d conversing networks and %d others get %s", name, service, conversing, others, c.holder)
			}
		}
	}
}

func TestFloodStaysInItsPooledRegion(t *testing.T) {
	w := skewedWorld()
	llamaIn(w, "a").StickyShare, llamaIn(w, "a").Queued = 0, 400
	if kept := share(w.plan(epoch.Add(wellHeard)), "llama", 0, "a"); kept != rowEntries {
		t.Errorf("a keeps %d of 256 shares", kept)
	}
}

func clientPin(to core.RegionID) override.Override {
	return override.Override{Do: override.Pin, Region: to, Clients: netip.MustParsePrefix("192.0.2.0/24")}
}

func TestPinnedModelDoesNotLeaveToBeFaster(t *testing.T) {
	w := skewedWorld().orders(override.Override{Do: override.Pin, Region: "b", Model: "llama"})
	table := w.plan(epoch.Add(wellHeard))
	if got, leave := helpers(w, table, "b"), SpillRows(table, w.in.Latency, "a")[0].Leave; got != "" || leave != core.Whole {
		t.Errorf("b has the helpers %q, and a closes %d thousandths of its connections", got, leave)
	}
}

func TestPooledRegionsKeepTheirConnections(t *testing.T) {
	w := skewedWorld()
	table := w.plan(epoch.Add(wellHeard))
	for _, id := range idsOf("abc") {
		if leave := SpillRows(table, w.in.Latency, id)[0].Leave; leave != 0 {
			t.Errorf("%s closes %d thousandths of its connections", id, leave)
		}
	}
}

func TestUnknownClientsOfPooledRegionsIgnoreTheLoad(t *testing.T) {
	unknown := core.Client{Unit: client(0, 1).Unit, Cell: core.UnknownCell}
	for _, service := range []core.ModelName{"llama", core.Apex} {
		for _, load := range []int{0, 40, 400} {
			w := newWorld().region("a", 0, portable(32+load/2, uint32(load), 0)).region("b", 9, portable(32, 0, 0))
			llamaIn(w, "a").SlotsSource, llamaIn(w, "b").Pods.Ready = core.SlotsLearned, 3
			w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {core.UnknownCell: 1_000_000}}
			if e, _ := Explain(w.plan(epoch.Add(wellHeard)), service, unknown); e.Shares["a"] != rowEntries/4 {
				t.Errorf("%q with a load of %d: got %v, want a quarter for a", service, load, e.Shares)
			}
		}
	}
}

func TestDNSMovesWhatAPooledRegionsTargetsCannotServe(t *testing.T) {
	for load, wantKept := range map[uint32]bool{45: true, 70: false} {
		w := newWorld().region("a", 0, portable(10, 10, load-10))
		for x := range int32(9) {
			w.region(core.RegionID(fmt.Sprint("b", x)), 1+x, portable(10, 0, 0))
		}
		w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c0": 1_000_000}}
		if got := share(w.plan(epoch.Add(wellHeard)), "llama", 0, "a"); (got == rowEntries) != wantKept || got < 170 {
			t.Errorf("with a load of %d on five regions of 10 slots, a keeps %d of 256 shares", load, got)
		}
	}
}

func TestRowsDescribeTargetsOnlyUnderLoad(t *testing.T) {
	w := skewedWorld()
	near := SpillRows(w.plan(epoch.Add(wellHeard)), w.in.Latency, "a")[0].Targets[0]
	if near.Status == nil || near.Status.InFlight != 30 || near.RTT != 41_000 {
		t.Errorf("got %+v", near)
	}
	idle := newWorld().region("a", 0, portable(100, 0, 0)).region("b", 4, portable(100, 0, 0))
	if to := SpillRows(idle.plan(epoch.Add(wellHeard)), idle.in.Latency, "a")[0].Targets[0]; to.Status != nil || to.RTT != 0 || to.IsHelper {
		t.Errorf("an idle fleet's row has %+v", to)
	}
}

func TestSpilloverDoesNotCountOnGuessedSlots(t *testing.T) {
	for name, c := range map[string]struct {
		isSourceProven, isTargetProven bool
		provenSlots, wantSlots         int
	}{
		"a guess of twice the source's size": {true, false, 32, 48},
		"larger pods are discovered":         {true, false, 64, 76},
		"a proven size":                      {true, true, 96, 96},
		"the source's size is a guess too":   {false, false, 32, 96},
	} {
		source, target := portable(48, 48, 90), portable(96, 0, 0)
		source.Pods.Ready, target.Pods.Ready = 4, 4
		source.Unproven, target.Unproven = !c.isSourceProven, !c.isTargetProven
		target.Proven = core.Slots(c.provenSlots)
		w := newWorld().region("a", 0, source).region("b", 4, target)
		to := SpillRows(w.plan(epoch.Add(wellHeard)), w.in.Latency, "a")[0].Targets[0]
		if want := core.Slots(c.wantSlots); to.Budget != want || to.Status.Slots != want {
			t.Errorf("%s: a budget of %v and %v slots, want %v", name, to.Budget, to.Status.Slots, want)
		}
	}
}
