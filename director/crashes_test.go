package director

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// crashWorld has two regions with two models each, and a clock.
type crashWorld struct {
	*world
	now   time.Time
	table *Table
}

func newCrashWorld() *crashWorld {
	w := newWorld().region("eu", 0, model("llama", 100, 0, 0), model("qwen", 100, 0, 0)).
		region("us", 9, model("llama", 100, 10, 0), model("qwen", 100, 10, 0))
	return &crashWorld{world: w.probe("eu", 0, 5).probe("us", 0, 5), now: epoch}
}

// run plans every second for some time.
func (w *crashWorld) run(d time.Duration) {
	for range d / time.Second {
		w.now = w.now.Add(time.Second)
		w.table = w.heard("eu", w.now).heard("us", w.now).plan(w.now)
	}
}

// outage takes llama's pods from a region several times, and lets them run for 8 s after each.
func (w *crashWorld) outage(id core.RegionID, times int, crashed bool) {
	m := w.status(id).Model("llama")
	up := *m
	for range times {
		*m = core.ModelStatus{Name: "llama", Pods: core.PodCounts{Gone: 1}, Crashed: crashed}
		w.run(5 * time.Second)
		m.Crashed = false
		w.run(time.Second)
		*m = up
		w.run(8 * time.Second)
	}
}

// home returns how many of its own cell's buckets eu has.
func (w *crashWorld) home(m core.ModelName) int { return share(w.table, m, 0, "eu") }

func TestCrashLoopIsHeldDown(t *testing.T) {
	w := newCrashWorld()
	w.status("eu").Models = append(w.status("eu").Models, model("chat", 100, 0, 0))
	w.status("eu").Model("chat").AliasOf = "llama"
	w.status("us").Models = append(w.status("us").Models, model("chat", 100, 0, 0))
	if w.outage("eu", 1, true); w.home("llama") != rowEntries {
		t.Errorf("after one crash, eu has %d buckets", w.home("llama"))
	}
	w.outage("eu", 2, true)
	saved, err := json.Marshal(w.in.Control) // the director restarts
	if w.in.Control = (Control{}); err != nil || json.Unmarshal(saved, &w.in.Control) != nil {
		t.Fatalf("cannot restore %s: %v", saved, err)
	}
	w.run(4*DefaultHold - 9*time.Second)
	if w.home("llama") != 0 || w.home("chat") != 0 || w.home("qwen") != rowEntries {
		t.Errorf("after three crashes, eu has %d buckets of the model, %d of its alias and %d of another", w.home("llama"), w.home("chat"), w.home("qwen"))
	}
	if d, _ := Decide(w.table, "llama", client(0, 1)); !strings.Contains(d.Candidates[0].Reason, "crashed repeatedly") {
		t.Errorf("the reason is %q", d.Candidates[0].Reason)
	}
	if w.run(slowStart / 2); w.table.Supply("eu", "llama").Aside%core.Whole == 0 {
		t.Errorf("no ramp: %+v", w.table.Supply("eu", "llama"))
	}
	if w.run(slowStart); w.home("llama") != rowEntries {
		t.Errorf("after the hold-down, eu has %d buckets", w.home("llama"))
	}
	if w.run(longestHold); len(w.in.Control.Crashes) > 0 {
		t.Errorf("still remembered: %+v", w.in.Control.Crashes)
	}
}

func TestHoldDownOfTheZoneFollowsEachCellsModels(t *testing.T) {
	w := newCrashWorld()
	w.in.Demand.Uses = map[core.ModelName]map[core.CellID]int64{"llama": {"c0": 10_000}, "qwen": {"c1": 10_000}}
	w.in.Demand.Mix = map[core.ModelName]int64{"llama": 10_000, "qwen": 10_000}
	w.outage("eu", 3, true)
	if llama, qwen := w.home(core.Apex), share(w.table, core.Apex, 1, "eu"); llama != 0 || qwen != rowEntries {
		t.Errorf("eu has %d buckets of the cell that uses the model, and %d of the other", llama, qwen)
	}
}

func TestCrashesThatHoldNothingDown(t *testing.T) {
	for name, events := range map[string]func(*crashWorld){
		"deliberate stops": func(w *crashWorld) { w.outage("eu", 3, false) },
		"far apart": func(w *crashWorld) {
			w.outage("eu", 1, true)
			w.run(longestHold)
			w.outage("eu", 1, true)
		},
		"every region crashes": func(w *crashWorld) {
			w.outage("eu", 4, true)
			w.outage("us", 4, true)
		},
		"no other region has pods": func(w *crashWorld) {
			w.status("us").Model("llama").Pods = core.PodCounts{}
			w.outage("eu", 3, true)
		},
		"cleared by a drain": func(w *crashWorld) {
			w.outage("eu", 3, true)
			w.status("eu").Draining = true
			w.run(time.Second)
			w.status("eu").Draining = false
			w.run(time.Second)
		},
		"hold-down is off": func(w *crashWorld) {
			w.outage("eu", 3, true)
			w.in.Hold = 0
			w.run(time.Second)
		},
	} {
		w := newCrashWorld()
		if events(w); w.home("llama") != rowEntries {
			t.Errorf("%s: eu has %d buckets", name, w.home("llama"))
		}
	}
}
