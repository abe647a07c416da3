package director

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// boundedLatency is a line with RTT lower bounds for c0 below its estimates.
type boundedLatency struct {
	line
	bounds map[core.RegionID]core.Micros
}

func (u boundedLatency) Rows(cells []core.Cell, places []core.RegionID, at []core.Location) (out [][]core.Micros) {
	for _, c := range cells {
		row := make([]core.Micros, len(places))
		for i, id := range places {
			row[i], _ = u.RTT(c, id, at[i])
		}
		out = append(out, row)
	}
	return out
}

func (u boundedLatency) Bounds() [][]core.Micros {
	out := make([][]core.Micros, 11)
	for _, id := range []core.RegionID{"a", "b", "c"} {
		out[0] = append(out[0], u.bounds[id])
	}
	return out
}

// TestExplorationTargets checks exploration from c0, which is estimated to be 40 and 90 ms farther from b and c
// than from a.
func TestExplorationTargets(t *testing.T) {
	maybe := map[core.RegionID]core.Micros{"a": 1_000, "b": 500, "c": 800}
	for _, tt := range []struct {
		name   string
		bounds map[core.RegionID]core.Micros
		change func(*world)
		want   core.RegionID
	}{
		{"b may be the nearest", maybe, nil, "b"},
		{"neither can be", map[core.RegionID]core.Micros{"a": 1_000, "b": 1_000, "c": 91_000}, nil, "a"},
		{"the RTT to a is unmeasured", map[core.RegionID]core.Micros{"a": 300, "b": 100, "c": 800}, nil, "a"},
		{"b has no room, and c may be, too", maybe, func(w *world) { w.status("b").Models[0].InFlight = 90 }, "c"},
		{"b is drained", maybe, func(w *world) { w.orders(override.Override{Do: override.Drain, Region: "b"}) }, "c"},
		{"b has a weight", maybe, func(w *world) { w.orders(override.Override{Do: override.Weight, Region: "b", Weight: 500}) }, "c"},
		{"the model is pinned", maybe, func(w *world) { w.orders(override.Override{Do: override.Pin, Model: "llama", Region: "a"}) }, "a"},
		{"the clients are pinned", maybe, func(w *world) {
			w.orders(override.Override{Do: override.Pin, Clients: netip.MustParsePrefix("10.0.0.0/8"), Region: "c"})
		}, "c"},
		{"the plan is frozen", maybe, func(w *world) {
			w.plan(epoch)
			w.orders(override.Override{Do: override.Freeze})
		}, "a"},
		{"b and c can't be connected to", maybe, func(w *world) { w.probe("b", 9, 0).probe("c", 9, 0) }, "a"},
		{"b has no pod", maybe, func(w *world) { w.status("b").Models[0].Pods = core.PodCounts{Gone: 1} }, "c"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := regionsOnALine(10)
			w.in.Latency = boundedLatency{w.in.Latency.(line), tt.bounds}
			if tt.change != nil {
				tt.change(w)
			}
			table, scouts := w.plan(epoch), 0
			for n := range 1 << 12 {
				who := client(0, n)
				who.Scope, _ = who.Unit.Addr().Prefix(12)
				scout, _ := core.Scout(who.Unit)
				d, _ := Decide(table, "llama", who)
				got, reason := d.Candidates[0].Region, d.Candidates[0].Reason
				if scout {
					scouts++
					if got != tt.want {
						t.Fatalf("exploration goes to %s (%s), want %s", got, reason, tt.want)
					}
					if says := strings.Contains(reason, "1 in 64 client networks"); says != (got != "a" && !strings.Contains(reason, "pinned")) {
						t.Errorf("exploration goes to %s with the wrong reason %q", got, reason)
					}
				} else if got != "a" && !strings.Contains(reason, "pinned") {
					t.Fatalf("%v goes to %s (%s)", who.Unit, got, reason)
				}
				who.Turn = 7
				if d, _ := Decide(table, "llama", who); d.Candidates[0].Region != "a" && !strings.Contains(reason, "pinned") {
					t.Fatalf("a resolver that stands for many goes to %s", d.Candidates[0].Region)
				}
			}
			if scouts != 1<<12/core.Scouts {
				t.Errorf("%d of %d are exploration prefixes", scouts, 1<<12)
			}
		})
	}
}

// TestExplorationRespectsPolicy checks that exploration respects a host's policy and region restriction.
func TestExplorationRespectsPolicy(t *testing.T) {
	w := regionsOnALine(10)
	w.in.Latency = boundedLatency{w.in.Latency.(line), map[core.RegionID]core.Micros{"a": 1_000, "b": 500, "c": 800}}
	w.in.Hosts = []Host{{Label: "law", Model: "llama", Only: []core.RegionID{"a", "c"}}}
	table := w.plan(epoch)
	for n := range 1 << 12 {
		who := client(0, n)
		scout, _ := core.Scout(who.Unit)
		if got := first(table.At("law"), "llama", who); got == "b" || scout != (got == "c") {
			t.Fatalf("%v goes to %s where b is not allowed", who.Unit, got)
		}
	}
}
