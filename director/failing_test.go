package director

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func failingModel(slots int, inFlight uint32, share core.Permille) core.ModelStatus {
	m := model("llama", slots, inFlight, 0)
	m.Failing = share
	return m
}

func spillTargets(w *world, t *Table, source core.RegionID) string {
	var out []string
	for _, to := range SpillRows(t, w.in.Latency, source)[0].Targets {
		out = append(out, string(to.Region))
	}
	return strings.Join(out, " ")
}

func TestFailingRegionLosesItsClientsForOneModel(t *testing.T) {
	w := newWorld().
		region("a", 0, failingModel(100, 10, core.Whole), model("mistral", 100, 10, 0)).
		region("b", 5, model("llama", 100, 10, 0), model("mistral", 100, 10, 0)).
		region("c", 9, model("llama", 100, 10, 0))
	table := w.plan(epoch)
	d, _ := Decide(table, "llama", client(0, 0))
	if got := d.Candidates; got[0].Region != "b" || got[2].Region != "a" || !strings.Contains(got[0].Reason, "fails or stalls") || !strings.HasPrefix(got[2].Reason, "failing") {
		t.Errorf("candidates: %+v", got)
	}
	if got := d.Candidates; got[0].State != Ready || got[2].State != Degraded {
		t.Errorf("the healthy region is %s and the failing one %s", got[0].State, got[2].State)
	}
	if got := first(table, "mistral", client(0, 0)); got != "a" {
		t.Errorf("the other model goes to %s", got)
	}
	if got := spillTargets(w, table, "b"); got != "c" {
		t.Errorf("b spills over to %q, want only c", got)
	}
	if row := SpillRows(table, w.in.Latency, "a")[0]; row.Leave != core.Whole || len(row.Targets) != 2 {
		t.Errorf("the failing region's row is %+v, want all clients to leave, and two targets", row)
	}
}

func TestFailingRegionTakesWhatDoesNotFit(t *testing.T) {
	w := newWorld().region("a", 0, failingModel(100, 30, core.Whole)).region("b", 9, model("llama", 20, 10, 0))
	table := w.plan(epoch)
	if a, b := table.Supply("a", "llama").Given, table.Supply("b", "llama").Given; b < core.Slots(19) || a < core.Slots(19) {
		t.Errorf("a gets %d milli-slots and b %d, want b full and the rest in a", a, b)
	}
}

func TestModelFailsEverywhere(t *testing.T) {
	w := newWorld().
		region("a", 0, failingModel(100, 10, core.Whole)).
		region("b", 9, failingModel(100, 10, core.Whole)).
		region("podless", 5, model("llama", 0, 0, 0))
	table := w.plan(epoch)
	if a, b := first(table, "llama", client(0, 0)), first(table, "llama", client(9, 0)); a != "a" || b != "b" {
		t.Errorf("clients go to %q and %q, want their nearest", a, b)
	}
	if d, _ := Decide(table, "llama", client(0, 0)); !strings.Contains(d.Candidates[0].Reason, "failing in every region") {
		t.Errorf("the reason is %q", d.Candidates[0].Reason)
	}
	if got := spillTargets(w, table, "a"); got != "" {
		t.Errorf("a retries in %q", got)
	}
	if got := spillTargets(w, table, "podless"); got != "b a" {
		t.Errorf("a region without pods spills over to %q, want both", got)
	}
}

func TestRecoveringRegionReturnsGradually(t *testing.T) {
	var before core.MilliSlots
	for _, withheld := range []core.Permille{990, 900, 700, 0} {
		w := newWorld().region("a", 0, failingModel(100, 0, withheld)).region("b", 9, model("llama", 200, 100, 0))
		given := w.plan(epoch).Supply("a", "llama").Given
		if given <= before || given > core.Slots(100)*core.MilliSlots(core.Whole-withheld)/1000 {
			t.Errorf("with %d thousandths withheld, a gets %d milli-slots after %d", withheld, given, before)
		}
		before = given
	}
}

func TestOnlyHoldsWhileFailing(t *testing.T) {
	w := newWorld().region("a", 0, failingModel(100, 10, core.Whole)).region("b", 9, model("llama", 100, 10, 0))
	w.in.Hosts = []Host{{Label: "eu", Model: "llama", Only: []core.RegionID{"a"}}}
	if got := first(w.plan(epoch).At("eu"), "llama", client(9, 0)); got != "a" {
		t.Errorf("a host that allows only a answers %q", got)
	}
}
