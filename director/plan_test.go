package director

import (
	"fmt"
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// three is a world with regions at 0, 5 and 9 that all have llama; mistral is
// missing at 9.
func three() *world {
	return newWorld().
		region("eu", 5, model("llama", 8, 0, 0), model("mistral", 8, 0, 0)).
		region("ap", 9, model("llama", 8, 0, 0)).
		region("us", 0, model("llama", 8, 0, 0), model("mistral", 8, 0, 0))
}

const wellHeard = 300 * time.Millisecond

func TestNearestThatCanServe(t *testing.T) {
	table := three().plan(epoch.Add(wellHeard))
	for cell, want := range map[int]core.RegionID{0: "us", 2: "us", 3: "eu", 6: "eu", 8: "ap", 9: "ap"} {
		if got := first(table, "llama", client(cell, 1)); got != want {
			t.Errorf("llama from cell %d: got %s, want %s", cell, got, want)
		}
	}
	if got := first(table, "mistral", client(9, 1)); got != "eu" {
		t.Errorf("mistral from cell 9: got %s, want eu, the nearest that has it", got)
	}
	if got := first(table, core.Apex, client(9, 1)); got != "ap" {
		t.Errorf("apex from cell 9: got %s, want ap", got)
	}
	if _, ok := Decide(table, "gpt", client(1, 1)); ok {
		t.Error("got a decision for an unknown model")
	}
}

func TestUnknownClientsSpreadByCapacity(t *testing.T) {
	w := newWorld().region("a", 0, model("llama", 30, 0, 0)).region("b", 9, model("llama", 10, 0, 0))
	table := w.plan(epoch.Add(wellHeard))
	e, ok := Explain(table, "llama", core.Client{Unit: client(0, 1).Unit, Cell: "no such cell"})
	if !ok || e.Shares["a"] < 128 || e.Shares["b"] == 0 || e.Decision.Wide {
		t.Fatalf("got shares %v wide %v, want more for a than for b, by unit", e.Shares, e.Decision.Wide)
	}
}

func TestExcludedRegions(t *testing.T) {
	now := epoch.Add(wellHeard)
	later := epoch.Add(9 * time.Second)
	onlyDrainedUSIsUp := func(w *world) {
		w.probe("eu", 3, 0).probe("ap", 3, 0).heard("us", later).orders(override.Override{Do: override.Drain, Region: "us"})
	}
	tests := []struct {
		name     string
		change   func(*world)
		now      time.Time
		model    core.ModelName
		from     int
		want     core.RegionID
		lost     bool
		barred   bool
		wantSecd core.RegionID
	}{
		{name: "lost", change: func(w *world) {
			w.probe("eu", 3, 0).heard("us", epoch.Add(9*time.Second)).heard("ap", epoch.Add(9*time.Second))
		},
			now: epoch.Add(9 * time.Second), model: "llama", from: 6, want: "ap", wantSecd: "us"},
		{name: "silent but answering stays", change: func(w *world) { w.probe("eu", 0, 3).heard("us", epoch.Add(9*time.Second)) },
			now: epoch.Add(9 * time.Second), model: "llama", from: 5, want: "eu"},
		{name: "a few failed probes beside a fresh status change nothing", change: func(w *world) { w.probe("eu", 3, 0) }, now: now, model: "llama", from: 6, want: "eu"},
		{name: "many do", change: func(w *world) { w.probe("eu", 8, 0) }, now: now, model: "llama", from: 6, want: "ap"},
		{name: "drained", change: func(w *world) { w.status("eu").Draining = true }, now: now, model: "llama", from: 6, want: "ap"},
		{name: "no pod for the model", change: func(w *world) { w.status("eu").Models[0].Pods = core.PodCounts{Ejected: 1} }, now: now, model: "llama", from: 6, want: "ap"},
		{name: "the other model is not touched", change: func(w *world) { w.status("eu").Models[0].Pods = core.PodCounts{} }, now: now, model: "mistral", from: 6, want: "eu"},
		{name: "all lost is answered as if none were", change: func(w *world) { w.probe("eu", 3, 0).probe("us", 3, 0).probe("ap", 3, 0) },
			now: epoch.Add(9 * time.Second), model: "llama", from: 6, want: "eu", lost: true},
		{name: "all regions drained: still answered, and flagged", change: func(w *world) { w.status("eu").Draining, w.status("us").Draining = true, true },
			now: now, model: "mistral", from: 6, want: "eu", barred: true},
		{name: "drained and up before lost", change: onlyDrainedUSIsUp, now: later, model: "llama", from: 6, want: "us", barred: true, wantSecd: "eu"},
		{name: "the same for the apex", change: onlyDrainedUSIsUp, now: later, model: core.Apex, from: 6, want: "us", barred: true},
		{name: "lost before drained and down", change: func(w *world) {
			w.probe("eu", 3, 0).probe("us", 3, 0).heard("ap", later).orders(override.Override{Do: override.Drain, Region: "us"})
		}, now: later, model: "mistral", from: 0, want: "eu", lost: true},
		{name: "the last one standing", change: func(w *world) { w.probe("eu", 3, 0).probe("us", 3, 0).heard("ap", epoch.Add(9*time.Second)) },
			now: epoch.Add(9 * time.Second), model: "llama", from: 0, want: "ap"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := three()
			tt.change(w)
			d, ok := Decide(w.plan(tt.now), tt.model, client(tt.from, 1))
			if !ok || d.Candidates[0].Region != tt.want {
				t.Fatalf("got %+v, want %s", d.Candidates, tt.want)
			}
			if d.AllLost != tt.lost || d.Barred != tt.barred {
				t.Errorf("all lost %v, barred %v; want %v, %v", d.AllLost, d.Barred, tt.lost, tt.barred)
			}
			if tt.wantSecd != "" && d.Candidates[1].Region != tt.wantSecd {
				t.Errorf("second is %s, want %s", d.Candidates[1].Region, tt.wantSecd)
			}
		})
	}
}

func TestOnlyTheExcessMoves(t *testing.T) {
	// All clients are in cell 5, near eu: 16 requests for 8 slots. eu fills to 85%, then ap, then the more distant
	// us.
	w := three()
	w.in.Settled = true
	w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c5": 1_000_000}}
	w.status("eu").Models[0].InFlight, w.status("eu").Models[0].Queued = 8, 8
	now := epoch.Add(wellHeard)
	table := w.plan(now)
	eu, ap, us := share(table, "llama", 5, "eu"), share(table, "llama", 5, "ap"), share(table, "llama", 5, "us")
	near := func(got int, slots float64) bool {
		want := slots / 16 * 256
		return float64(got) > want-3 && float64(got) < want+3
	}
	if !near(eu, 6.8) || !near(ap, 6.8) || !near(us, 2.4) {
		t.Fatalf("shares eu %d ap %d us %d of 256, want 6.8, 6.8 and 2.4 sixteenths", eu, ap, us)
	}

	// Existing clients beyond 110% of the plan are asked to reconnect.
	asked := func(t *Table) core.Permille { return SpillRows(t, w.in.Latency, "eu")[0].Leave }
	if got := asked(table); got < 520 || got > 540 {
		t.Errorf("leave %d permille of eu's clients, want 8.5 of 16", got)
	}

	// Once load has followed, the plan is stable.
	for id, n := range map[core.RegionID]uint32{"eu": 7, "ap": 7, "us": 2} {
		m := w.status(id).Model("llama")
		m.InFlight, m.Queued = n, 0
	}
	if again := w.plan(now); share(again, "llama", 5, "eu") != eu || share(again, "llama", 5, "ap") != ap {
		t.Errorf("after the load has moved: eu %d, ap %d; before: %d, %d", share(again, "llama", 5, "eu"), share(again, "llama", 5, "ap"), eu, ap)
	} else if got := asked(again); got != 0 {
		t.Errorf("leave %d permille of eu's clients after the load has moved", got)
	}
}

// TestABacklogDoesNotHoldRoomElsewhere covers a backlog in one region that exceeds total capacity while the others
// are half empty.
func TestABacklogDoesNotHoldRoomElsewhere(t *testing.T) {
	w := newWorld().
		region("us", 0, model("llama", 48, 48, 160)).
		region("eu", 5, model("llama", 64, 40, 0)).
		region("ap", 9, model("llama", 32, 4, 0))
	table := w.plan(epoch)
	for i, s := range table.Services["llama"].Supply {
		if id := table.Regions[i].ID; id != "us" && s.Planned <= s.Capacity {
			t.Fatalf("%s is to have %d of %d: no backlog", id, s.Planned, s.Capacity)
		}
	}
	rows := SpillRows(table, w.in.Latency, "us")
	if len(rows) != 1 || len(rows[0].Targets) != 2 || rows[0].Targets[0].Budget != core.Slots(12) || rows[0].Targets[1].Budget != core.Slots(14) {
		t.Errorf("rows %+v, want half of what is free: 12 of eu's and 14 of ap's", rows)
	}
}

func TestSpillRows(t *testing.T) {
	w := three()
	w.status("us").Model("mistral").InFlight = 4
	w.status("us").Draining = true
	rows := SpillRows(w.plan(epoch.Add(wellHeard)), w.in.Latency, "us")
	if len(rows) != 2 || rows[0].Model != "llama" || rows[1].Model != "mistral" {
		t.Fatalf("got %+v, want a row per model", rows)
	}
	for _, r := range SpillRows(three().plan(epoch.Add(wellHeard)), line{}, "ap") {
		if want := map[core.ModelName]core.Permille{"llama": 0, "mistral": core.Whole}[r.Model]; r.Leave != want {
			t.Errorf("%s leaves ap by %d permille, want %d", r.Model, r.Leave, want)
		}
	}
	if r := rows[0]; r.Leave != core.Whole || len(r.Targets) != 2 || r.Targets[0].Region != "eu" || r.Targets[0].Budget <= 0 {
		t.Errorf("a drained region spills all, nearest first; got %+v", r)
	}
	if r := rows[1]; len(r.Targets) != 1 || r.Targets[0].Region != "eu" {
		t.Errorf("mistral: got %+v, want eu only", r)
	}
	if SpillRows(&Table{}, line{}, "us") != nil {
		t.Error("rows for a region that is not known")
	}
}

func TestSharedPodsCountOnceInTheApex(t *testing.T) {
	shared, other := model("llama", 8, 0, 0), model("mistral", 8, 0, 0)
	shared.PoolID, other.PoolID = 7, 7
	w := newWorld().region("a", 0, shared, other)
	other.PoolID = 8
	w.region("b", 9, shared, other)
	table := w.plan(epoch.Add(wellHeard))
	if s := table.Services[core.Apex].Supply; s[0].Capacity != core.Slots(8) || s[1].Capacity != core.Slots(16) {
		t.Errorf("apex capacity %d and %d, want 8 and 16 slots", s[0].Capacity, s[1].Capacity)
	}
}

func TestAModelOutlivesTheStatusThatListsIt(t *testing.T) {
	w := three()
	w.plan(epoch.Add(wellHeard))
	w.status("eu").Models, w.status("us").Models = w.status("eu").Models[:1], w.status("us").Models[:1]
	d, ok := Decide(w.plan(epoch.Add(wellHeard)), "mistral", client(9, 1))
	if !ok || d.Candidates[0].Region != "eu" || !d.AllLost {
		t.Errorf("mistral of agents that restart: %+v, %v; want eu, as a guess", d, ok)
	}
	late := epoch.Add(wellHeard + KnownFor + time.Hour)
	for _, id := range []core.RegionID{"eu", "us", "ap"} {
		w.heard(id, late)
	}
	if _, ok := Decide(w.plan(late), "mistral", client(9, 1)); ok {
		t.Error("mistral is still known after a week without it")
	}
}

func TestHostileStatusesBreakNothing(t *testing.T) {
	var models []core.ModelStatus
	for i := range 300 {
		m := model(core.ModelName(fmt.Sprintf("m%03d", i)), 1, math.MaxUint32, math.MaxUint32)
		m.Slots, m.Wait = math.MaxInt64, math.MaxInt64
		models = append(models, m)
	}
	w := newWorld().region("evil", 5, models...).region("ap", 9, model("llama", 8, 0, 0)).region("none", 2)
	for range 3 {
		w.plan(epoch.Add(wellHeard))
	}
	if n := len(w.in.Control.Known); n > 2*maxKnown {
		t.Errorf("%d models remembered", n)
	}
	if got := first(w.plan(epoch.Add(wellHeard)), "llama", client(9, 1)); got != "ap" {
		t.Errorf("llama: %s", got)
	}
}

func TestLostRegionLoadIsRedistributed(t *testing.T) {
	// a's 80 sequences do not fit beside b's: the plan must know, and use c.
	w := newWorld().region("a", 4, model("llama", 100, 80, 0)).region("b", 5, model("llama", 100, 60, 0)).region("c", 9, model("llama", 100, 0, 0))
	w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c4": 1_000_000}}
	now := epoch.Add(3 * time.Second)
	w.probe("a", 4, 0).heard("b", now).heard("c", now)
	table := w.plan(now)
	b, c := share(table, "llama", 4, "b"), share(table, "llama", 4, "c")
	if b < 140 || b > 170 || b+c != 256 {
		t.Errorf("shares b %d, c %d of 256: want 85 and 55 of 140", b, c)
	}
}

// TestOverloadIsSharedByCapacity checks that fleet-wide overload is shared in proportion to capacity.
func TestOverloadIsSharedByCapacity(t *testing.T) {
	w := newWorld().region("a", 1, model("llama", 10, 10, 20)).region("b", 8, model("llama", 10, 10, 14)).region("c", 9, model("llama", 20, 6, 0))
	w.in.Settled = true
	for _, have := range w.plan(epoch.Add(wellHeard)).Services["llama"].Supply {
		if fill := have.Planned * 1000 / have.Capacity; fill < 1480 || fill > 1520 {
			t.Errorf("%+v is %d thousandths full, want 60 of 40 slots' worth", have, fill)
		}
	}
}

// TestFullRegionsGetFewerNewClients checks load shedding.
func TestFullRegionsGetFewerNewClients(t *testing.T) {
	for _, c := range []struct {
		name       string
		a, b, c    uint32 // load of 100 slots each; all clients are beside a
		want, upto int    // buckets of a
	}{
		{"room", 60, 0, 0, 256, 256},
		{"at the target", 85, 0, 0, 256, 256},
		{"a little too much", 90, 0, 0, 225, 240},
		{"a surge begins", 97, 0, 0, 165, 190},
		{"a surge is under way", 106, 0, 0, 65, 85},
		{"requests are queued", 115, 0, 0, 0, 0},
		{"a backlog", 150, 20, 20, 0, 0},
		{"a backlog that the others cannot hold", 250, 20, 20, 20, 30},
		{"a backlog remains after the clients moved", 115, 60, 0, 0, 0},
		{"all are full", 100, 100, 100, 80, 90},
		{"all are overloaded, one more than the others", 215, 195, 195, 70, 80},
	} {
		w := newWorld().region("a", 1, model("llama", 100, c.a, 0)).region("b", 5, model("llama", 100, c.b, 0)).region("c", 9, model("llama", 100, c.c, 0))
		w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c1": 1_000_000}}
		if got := share(w.plan(epoch.Add(wellHeard)), "llama", 1, "a"); got < c.want || got > c.upto {
			t.Errorf("%s: %d of %d buckets, want %d to %d", c.name, got, rowEntries, c.want, c.upto)
		}
	}
}

func TestTTLIsCappedOnlyWhileARegionIsUnstable(t *testing.T) {
	for _, c := range []struct {
		load       uint32 // of 100 slots
		isDegraded bool   // another region
		ttl, want  time.Duration
	}{
		{10, false, time.Minute, time.Minute},
		{120, false, time.Minute, time.Minute},
		{10, true, time.Minute, 10 * time.Second},
		{10, true, 5 * time.Second, 5 * time.Second},
	} {
		w := newWorld().region("a", 1, model("llama", 100, c.load, 0)).region("b", 9, model("llama", 100, 0, 0))
		w.in.TTL = c.ttl
		if c.isDegraded {
			w.probe("b", 2, 0)
		}
		table := w.plan(epoch.Add(wellHeard))
		for _, name := range []core.ModelName{"llama", core.Apex} {
			if d, _ := Decide(table, name, client(1, 1)); d.TTL != c.want {
				t.Errorf("%+v: the TTL of %q is %v", c, name, d.TTL)
			}
		}
	}
}

func TestRegionWithoutAddressIsSkipped(t *testing.T) {
	w := three()
	w.status("eu").Endpoints[0].Addrs = nil
	if got := first(w.plan(epoch.Add(wellHeard)), "llama", client(5, 1)); got != "ap" {
		t.Errorf("got %s, want ap", got)
	}
}

func TestARegionWithoutModels(t *testing.T) {
	table := newWorld().region("eu", 5).plan(epoch.Add(wellHeard))
	if _, ok := Decide(table, core.Apex, client(5, 1)); ok {
		t.Error("a region that serves nothing was answered")
	}
}

func TestNoDecisionWithoutRegions(t *testing.T) {
	table := newWorld().plan(epoch)
	if _, ok := Decide(table, core.Apex, client(0, 0)); ok {
		t.Error("a decision without a region")
	}
}

// TestFlowMovesNoMoreThanFits checks that load is conserved and that no receiving region exceeds its capacity or,
// under overload, the fleet's utilization.
func TestFlowMovesNoMoreThanFits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n, cells := rapid.IntRange(1, 6).Draw(t, "regions"), rapid.IntRange(1, 8).Draw(t, "cells")
		f := flow{usable: make([]bool, n), reserved: make([]core.Permille, n), cap: make([]microSlots, n), deviation: make([]microSlots, n), hostLoad: make([]microSlots, n), cost: make([][]core.Micros, cells), demand: make([]microSlots, cells)}
		f.usable[0], f.slots = true, f.cap
		var capacity, demand microSlots
		for r := range n {
			f.usable[r] = f.usable[r] || rapid.Bool().Draw(t, "usable")
			f.reserved[r] = core.Permille(rapid.IntRange(0, 4).Draw(t, "aside")) * core.Whole / 4
			f.cap[r] = microSlots(rapid.IntRange(0, 50_000_000).Draw(t, "cap"))
			if f.usable[r] {
				capacity += f.cap[r]
			}
		}
		for c := range cells {
			f.cost[c] = make([]core.Micros, n)
			for r := range n {
				f.cost[c][r] = core.Micros(rapid.IntRange(0, 5).Draw(t, "cost"))
			}
			f.demand[c] = microSlots(rapid.IntRange(0, 40_000_000).Draw(t, "demand"))
			demand += f.demand[c]
		}
		f.slots = f.cap // no region sheds load
		f.solve()
		var got microSlots
		for r, load := range f.load {
			got += load
			// Thousandths are rounded up, and to whole micro-slots.
			level := (int64(demand)*million + max(1, int64(capacity)) - 1) / max(1, int64(capacity))
			fits := max(f.cap[r], f.cap[r].part(level))
			if load > f.home[r] && load > fits {
				t.Fatalf("region %d of %v has %d, at home %d: loads %v of %d", r, f.cap, load, f.home[r], f.load, demand)
			}
			if !f.usable[r] && load > 0 {
				t.Fatalf("region %d is not usable and has %d", r, load)
			}
		}
		if got != demand {
			t.Fatalf("%d of %d", got, demand)
		}
	})
}

func TestPlanIsDeterministicAndConserves(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld()
		names := []core.RegionID{"a", "b", "c", "d", "e"}
		n := rapid.IntRange(1, len(names)).Draw(t, "regions")
		now := epoch.Add(time.Duration(rapid.IntRange(0, 4000).Draw(t, "ms")) * time.Millisecond)
		for _, id := range names[:n] {
			m := model("llama", rapid.IntRange(0, 20).Draw(t, "slots"), uint32(rapid.IntRange(0, 60).Draw(t, "in-flight")), uint32(rapid.IntRange(0, 60).Draw(t, "queued")))
			w.region(id, int32(rapid.IntRange(0, 9).Draw(t, "at")), m)
			w.probe(id, rapid.IntRange(0, 3).Draw(t, "failed"), 0)
		}
		w.in.Settled = rapid.Bool().Draw(t, "settled")
		one, _ := planned(w.inputs(), now)
		two, _ := planned(w.inputs(), now)
		if one.Hash != two.Hash {
			t.Fatal("equal inputs, different tables")
		}
		s := one.Services["llama"]
		var planned, home, capacity core.MilliSlots
		for _, have := range s.Supply {
			planned += have.Planned
			home += have.Home
			if have.Tier == s.best() {
				capacity += have.Capacity
			}
		}
		for _, have := range s.Supply {
			if w.in.Settled && planned <= capacity && have.Planned > have.Home && have.Planned > have.Capacity {
				t.Fatalf("moved more than fits: %+v", have)
			}
		}
		if diff := planned - home; diff < -core.MilliSlots(n) || diff > core.MilliSlots(n) { // each is rounded down
			t.Fatalf("planned %d of %d", planned, home)
		}
		for c := range 10 {
			d, ok := Decide(one, "llama", client(c, 7))
			if !ok || len(d.Candidates) != n {
				t.Fatalf("cell %d: %d candidates of %d regions", c, len(d.Candidates), n)
			}
			if again, _ := Decide(one, "llama", client(c, 7)); again.ID != d.ID {
				t.Fatal("one client, two decisions")
			}
		}
	})
}

// TestMissingCellFallback checks that a cell missing from the table falls back to its home cell, then to the unknown
// cell.
func TestMissingCellFallback(t *testing.T) {
	table := newWorld().region("a", 1, model("llama", 8, 0, 0)).region("b", 8, model("llama", 8, 0, 0)).plan(epoch)
	for cell, want := range map[core.CellID]core.CellID{"c9@a": "c9", "c9": "c9", "xx@a": core.UnknownCell, "xx": core.UnknownCell} {
		who := client(0, 1)
		who.Cell = cell
		if d, ok := Decide(table, "llama", who); !ok || d.Client.Cell != want || want == "c9" && d.Candidates[0].Region != "b" {
			t.Errorf("%s is decided as %+v, want as %s", cell, d, want)
		}
	}
}
