package director

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// outage steps a world in which some regions cannot be reached.
type outage struct {
	*world
	now         time.Time
	unreachable []core.RegionID
}

// newOutage has regions a, b, c and d at 0, 3, 6 and 9.
func newOutage() *outage {
	w := newWorld()
	for i, id := range idsOf("abcd") {
		w.region(id, int32(3*i), model("llama", 40, 10, 0))
	}
	return &outage{world: w, now: epoch}
}

// lose makes more regions unreachable, one per letter, and plans every half second for the given time.
func (o *outage) lose(letters string, lasting time.Duration) (last *Table) {
	o.unreachable = append(o.unreachable, idsOf(letters)...)
	for end := o.now.Add(lasting); o.now.Before(end); o.now = o.now.Add(core.StatusEvery) {
		for _, r := range o.reps {
			if id := r.Status.Region; slices.Contains(o.unreachable, id) {
				o.probe(id, int(o.now.Sub(r.Heard)/core.StatusEvery), 0)
			} else {
				o.heard(id, o.now).probe(id, 0, 9)
			}
		}
		last = o.plan(o.now)
	}
	return last
}

// TestCutOffKeepsLastView checks that losing all regions at once changes no client's region, whatever the reason why
// region a had no clients or too many.
func TestCutOffKeepsLastView(t *testing.T) {
	for name, prepare := range map[string]func(*outage){
		"dead":           func(o *outage) { o.lose("a", time.Minute) },
		"without pods":   func(o *outage) { o.status("a").Models[0].Pods = core.PodCounts{} },
		"drained itself": func(o *outage) { o.status("a").Draining = true },
		"shutting down":  func(o *outage) { o.status("a").Stopping = true },
		"drained":        func(o *outage) { o.orders(override.Override{Do: override.Drain, Region: "a"}) },
		"small":          func(o *outage) { o.status("a").Models[0] = model("llama", 2, 1, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage()
			o.lose("", time.Second)
			prepare(o)
			before := o.lose("", time.Minute)
			for _, lasting := range []time.Duration{3 * time.Second, 2 * time.Minute} {
				after := o.lose("abcd", lasting)
				for _, m := range []core.ModelName{"llama", core.Apex} {
					for i, cell := range o.in.Cells {
						if cell.Known && *after.Services[m].Split(i).Draw != *before.Services[m].Split(i).Draw {
							t.Fatalf("after %v, clients of %q in cell %s have moved", lasting, m, cell.ID)
						}
					}
					if !after.Services[m].AllLost {
						t.Errorf("answers for %q are not marked as a guess", m)
					}
				}
				if rows := SpillRows(after, o.in.Latency, "b"); rows != nil {
					t.Errorf("gateways are sent %+v", rows)
				}
			}
		})
	}
}

func TestLastViewSurvivesRestart(t *testing.T) {
	o := newOutage()
	o.lose("", time.Second)
	o.lose("a", 3*time.Second)
	o.lose("bcd", time.Minute)
	o.in.Probes = nil
	if got := first(o.plan(o.now), "llama", client(0, 0)); got != "b" {
		t.Errorf("before the first probe, clients go to %s, want b", got)
	}
	if got := first(o.lose("", time.Minute), "llama", client(0, 0)); got != "b" {
		t.Errorf("clients go to %s, want b", got)
	}
}

func TestLastViewEndsWithFirstRecovery(t *testing.T) {
	o := newOutage()
	o.lose("", time.Second)
	o.lose("abcd", time.Minute)
	o.unreachable = idsOf("abc")
	d, _ := Decide(o.lose("", time.Second), "llama", client(0, 0))
	if d.Candidates[0].Region != "d" || d.AllLost {
		t.Errorf("got %+v, want region d, which is known to be up", d)
	}
}

func TestDrainingTheLastRegionRevivesNone(t *testing.T) {
	o := newOutage()
	o.lose("", time.Second)
	o.lose("abc", time.Minute)
	o.orders(override.Override{Do: override.Drain, Region: "d"})
	for _, c := range []struct {
		lost string
		best Tier
	}{{"", Closed}, {"d", Silent}} {
		if best := o.lose(c.lost, time.Minute).Services["llama"].best(); best != c.best {
			t.Errorf("with %q lost too, a region is in tier %d", c.lost, best)
		}
	}
}

// TestLostModelAvoidsEarlierLoss covers a director that still reaches a region, but not one that has the model.
func TestLostModelAvoidsEarlierLoss(t *testing.T) {
	o := newOutage()
	o.status("d").Models[0].Name = "mistral"
	o.lose("", time.Second)
	o.lose("a", time.Minute)
	table := o.lose("bc", time.Minute)
	if got := first(table, "llama", client(0, 0)); got != "b" {
		t.Errorf("llama's clients go to %s, want b", got)
	}
	if got := first(table, core.Apex, client(0, 0)); got != "d" {
		t.Errorf("the apex's clients go to %s, want d", got)
	}
}

func TestCutOff(t *testing.T) {
	lost, blindPeer := Verdict{State: Lost, Gone: epoch}, Sight{}
	for _, c := range []struct {
		name     string
		verdicts []Verdict
		others   []Sight
		peers    int
		want     bool
	}{
		{"no region yet", nil, nil, 1, false},
		{"not probed yet", []Verdict{{}}, nil, 1, false},
		{"one region is left", []Verdict{lost, {State: Ready}}, nil, 1, false},
		{"a drained region is left", []Verdict{lost, {State: Draining}}, nil, 1, false},
		{"peers vouch for a region", []Verdict{lost, {State: Degraded, Gone: epoch, Told: true}}, nil, 1, false},
		{"the drained region is lost too", []Verdict{lost, {State: Draining, Gone: epoch}}, nil, 1, true},
		{"a lone director", []Verdict{lost}, nil, 0, true},
		{"the peer is silent", []Verdict{lost}, nil, 1, true},
		{"the peer reaches a region", []Verdict{lost}, []Sight{{Has: idsOf("a")}}, 1, true},
		{"cut off together with one of two peers", []Verdict{lost}, []Sight{blindPeer}, 2, true},
		{"all directors find the regions dead", []Verdict{lost}, []Sight{blindPeer, blindPeer}, 2, false},
	} {
		if got := CutOff(Inputs{Verdicts: c.verdicts, Others: c.others}, c.peers); got != c.want {
			t.Errorf("%s: cut off is %v", c.name, got)
		}
	}
}

func TestLastRegionStaysInUseWhenTheClockIsSetBack(t *testing.T) {
	earlier := Verdict{State: Lost, Gone: epoch.Add(-time.Minute), Left: epoch.Add(-time.Minute)}
	last := Verdict{State: Lost, Gone: epoch, Left: epoch.Add(-time.Hour)}

	p := planner{places: []Place{{Verdict: earlier}, {Verdict: last}}}
	usable := []bool{true, true}
	p.excludeEarlierLosses(usable)
	if want := []bool{false, true}; !slices.Equal(usable, want) {
		t.Errorf("usable: got %v, want %v", usable, want)
	}

	all := []Verdict{earlier, last}
	keepLastView(all, make([]core.Region, len(all)))
	if all[0].presumedUp() || !all[1].presumedUp() {
		t.Errorf("got %+v, want only the second region presumed up", all)
	}
}
