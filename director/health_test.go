package director

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestJudgeOverTime(t *testing.T) {
	type step struct {
		at         time.Duration // after epoch
		heard      time.Duration // when the region's last status came
		failed, ok int           // probes in a row
		draining   bool
		stopping   bool
		unprobed   bool
		want       State
		faded      bool
	}
	tests := []struct {
		name  string
		steps []step
	}{
		{"both signals are good", []step{{at: 100 * time.Millisecond, ok: 1, want: Ready}}},
		{"never probed, fresh status", []step{{at: 100 * time.Millisecond, want: Ready}}},
		{"one failed probe is ignored", []step{{at: 0, failed: 1, want: Ready}}},
		{"fresh status, failing probes", []step{{at: 0, failed: 2, want: Degraded, faded: true}, {at: 0, failed: 7, want: Degraded, faded: true}}},
		{"fresh status, eight failed probes", []step{{at: 0, failed: 8, want: Degraded}}},
		{"three missed statuses are not stale", []step{{at: 2 * time.Second, failed: 5, want: Degraded, faded: true}}},
		{"stale status, passing probes", []step{{at: 2100 * time.Millisecond, ok: 9, want: Ready, faded: true}}},
		{"stale status, one failed probe", []step{{at: 2100 * time.Millisecond, failed: 1, want: Ready, faded: true}}},
		{"stale status, failing probes", []step{{at: 2100 * time.Millisecond, failed: 2, want: Lost}}},
		{"stale status, never probed", []step{{at: 9 * time.Second, unprobed: true, want: Unknown}, {at: 11 * time.Second, failed: 2, want: Lost}}},
		{"relayed status, then a direct one", []step{{at: 9 * time.Second, unprobed: true, want: Unknown}, {at: 10 * time.Second, heard: 10 * time.Second, want: Ready}}},
		{"drained, with both signals bad", []step{{at: 9 * time.Second, failed: 9, draining: true, want: Lost}}},
		{"drained, with either signal good", []step{
			{at: 0, failed: 9, draining: true, want: Draining},
			{at: 9 * time.Second, ok: 1, draining: true, want: Draining},
		}},
		{"shuts down, then is lost", []step{
			{at: 0, ok: 9, stopping: true, want: Leaving},
			{at: 1 * time.Second, failed: 2, stopping: true, want: Leaving},
			{at: 3 * time.Second, failed: 6, stopping: true, want: Lost},
		}},
		{"statuses resume before probes pass", []step{
			{at: 3 * time.Second, failed: 5, want: Lost},
			{at: 4 * time.Second, heard: 4 * time.Second, failed: 6, want: Lost},
			{at: 5 * time.Second, heard: 5 * time.Second, ok: 1, want: Lost},
			{at: 6 * time.Second, heard: 6 * time.Second, ok: 2, want: Ready},
		}},
		{"dies and comes back steadily", []step{
			{at: 0, ok: 5, want: Ready},
			{at: 1 * time.Second, failed: 2, want: Degraded, faded: true},
			{at: 2200 * time.Millisecond, failed: 4, want: Lost},
			{at: 9 * time.Second, ok: 1, want: Lost},
			{at: 9500 * time.Millisecond, heard: 9400 * time.Millisecond, ok: 1, want: Lost},
			{at: 10 * time.Second, heard: 9900 * time.Millisecond, ok: 2, want: Ready},
		}},
		{"recovers by probes alone, at reduced confidence", []step{
			{at: 3 * time.Second, failed: 2, want: Lost},
			{at: 4 * time.Second, ok: 2, want: Ready, faded: true},
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld().region("eu", 5, model("llama", 8, 0, 0))
			for i, s := range tt.steps {
				w.heard("eu", epoch.Add(s.heard)).probe("eu", s.failed, s.ok)
				if s.unprobed {
					w.in.Probes = nil
				}
				w.status("eu").Draining, w.status("eu").Stopping = s.draining, s.stopping
				v := Judge(w.inputs(), epoch.Add(s.at))
				w.in.Control.Verdicts = v
				if len(v) != 1 || v[0].State != s.want {
					t.Fatalf("step %d: got %+v, want %v", i, v, s.want)
				}
				if faded := v[0].Confidence == reducedConfidence; faded != s.faded {
					t.Fatalf("step %d: confidence %d, want faded %v", i, v[0].Confidence, s.faded)
				}
			}
		})
	}
}

// TestEndpointThatNeverAnswered checks that a region gets no clients on its status alone if probes only ever
// failed.
func TestEndpointThatNeverAnswered(t *testing.T) {
	w := newWorld().region("eu", 5, model("llama", 8, 0, 0)).heard("eu", epoch)
	for failed, want := range []core.Permille{core.Whole, core.Whole, 0} {
		w.in.Probes = []Probe{{Region: "eu", Failed: failed}}
		if v := Judge(w.inputs(), epoch)[0]; v.Confidence != want {
			t.Errorf("after %d failures: %+v", failed, v)
		}
	}
}

// TestRelayedStatusIsStale checks that a relayed status does not count as fresh.
func TestRelayedStatusIsStale(t *testing.T) {
	if core.SecondHand <= StaleAfter {
		t.Errorf("a relayed status is at least %v old, but stale only after %v", core.SecondHand, StaleAfter)
	}
}

func TestJudgeRelayed(t *testing.T) {
	w := newWorld().region("ap", 1).region("eu", 2).region("sa", 3).region("us", 4)
	w.status("eu").Draining, w.status("sa").Stopping = true, true
	w.heard("us", epoch.Add(-time.Minute))
	want := map[string]State{"ap": Ready, "eu": Draining, "sa": Leaving, "us": Lost}
	for _, v := range JudgeRelayed(w.inputs().Snapshot, epoch.Add(10*time.Second), 45*time.Second) {
		if v.State != want[string(v.Region)] {
			t.Errorf("%s: %v (%s)", v.Region, v.State, v.Reason)
		}
	}
}

// TestMajorityKeepsRegionInService checks that a locally lost region stays in service while a majority of directors reach it.
func TestMajorityKeepsRegionInService(t *testing.T) {
	has, not := []core.RegionID{"a", "b"}, []core.RegionID{"b"}
	for _, c := range []struct {
		name   string
		others [][]core.RegionID
		want   State
	}{
		{"alone", nil, Lost},
		{"one peer reaches the region", [][]core.RegionID{has}, Lost},
		{"both peers reach the region", [][]core.RegionID{has, has}, Degraded},
		{"one of two peers also lost the region", [][]core.RegionID{has, not}, Lost},
		{"two of three", [][]core.RegionID{has, has, not}, Lost},
		{"three of four", [][]core.RegionID{has, has, not, has}, Degraded},
	} {
		w := newWorld().region("a", 0, model("llama", 8, 1, 0)).region("b", 9, model("llama", 8, 1, 0))
		w.plan(epoch)
		w.probe("a", 9, 0)
		for _, step := range []struct {
			after time.Duration // since the loss
			want  State
		}{{0, Lost}, {500 * time.Millisecond, Lost}, {1500 * time.Millisecond, c.want}, {time.Minute, c.want}} {
			now := epoch.Add(time.Minute + step.after)
			w.heard("b", now)
			w.in.Others = nil
			for _, x := range c.others {
				w.in.Others = append(w.in.Others, Sight{Heard: now, Has: x})
			}
			w.plan(now)
			if v := w.in.Control.Verdicts[0]; v.State != step.want {
				t.Errorf("%s, after %s: it is %s (%s), want %s", c.name, step.after, v.State, v.Reason, step.want)
			}
			if slices.Contains(w.in.Control.Steady, "a") {
				t.Errorf("%s: a peer's view was republished", c.name)
			}
		}
	}
}

// TestIsolatedDirectorKeepsRegions checks that a director cut off from most regions keeps using those that peers
// still see.
func TestIsolatedDirectorKeepsRegions(t *testing.T) {
	const at = 5 * time.Second // after the loss
	for _, c := range []struct {
		name   string
		lost   []core.RegionID
		others []core.RegionID // regions that a peer director reaches
		heard  time.Duration   // time of a relayed status after the loss; 0 for never
		want   State           // of "a"
	}{
		{"two of three die", []core.RegionID{"a", "b"}, []core.RegionID{"c"}, 0, Lost},
		{"two of three regions are unreachable", []core.RegionID{"a", "b"}, []core.RegionID{"a", "b", "c"}, 0, Degraded},
		{"one of three regions is unreachable", []core.RegionID{"a"}, []core.RegionID{"a", "b", "c"}, 0, Lost},
		{"so is that of a lone director, and members receive both", []core.RegionID{"a", "b"}, nil, 2 * time.Second, Degraded},
		{"relayed statuses predate the loss", []core.RegionID{"a", "b"}, nil, 500 * time.Millisecond, Lost},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld()
			for i, id := range []core.RegionID{"a", "b", "c"} {
				w.region(id, int32(i), model("llama", 8, 1, 0)).probe(id, 0, 2)
			}
			w.plan(epoch)
			gone := epoch.Add(time.Minute)
			for now := gone; !now.After(gone.Add(at)); now = now.Add(at) {
				for _, id := range []core.RegionID{"a", "b", "c"} {
					if w.heard(id, now); slices.Contains(c.lost, id) {
						w.probe(id, 9, 0).heard(id, epoch)
						if c.heard > 0 && now.After(gone) {
							w.heard(id, gone.Add(c.heard))
						}
					}
				}
				if c.others != nil {
					w.in.Others = []Sight{{Heard: now, Has: c.others}}
				}
				w.plan(now)
			}
			if v := w.in.Control.Verdicts[0]; v.State != c.want {
				t.Errorf("it is %s (%s), want %s", v.State, v.Reason, c.want)
			}
		})
	}
}

// TestLocalLossRemovesGradually checks that regions lost by one director are removed gradually, and those lost by most at
// once.
func TestLocalLossRemovesGradually(t *testing.T) {
	const all = "abcde"
	for _, c := range []struct {
		name string
		// slots is each region's capacity, and others lists the regions that each peer reaches.
		slots  []int
		others []string
		// lost maps a second to the regions that become unreachable. They keep sending statuses if speaks is set,
		// and announce a shutdown if ends is set.
		lost         map[int]string
		speaks, ends bool
		want         string // which regions have no clients from which second on
	}{
		{"one of two", []int{8, 8}, []string{all}, map[int]string{5: "a"}, false, false, "5:a"},
		{"one of three", []int{8, 8, 8}, []string{all}, map[int]string{5: "c"}, false, false, "5:c"},
		{"the largest of three", []int{5, 7, 4}, []string{all}, map[int]string{5: "b"}, false, false, "5:b"},
		{"two of three, one after the other", []int{8, 8, 8}, []string{all}, map[int]string{5: "a", 25: "b"}, false, false, "5:a 25:b 26:"},
		{"two of five at once", []int{8, 8, 8, 8, 8}, []string{all}, map[int]string{5: "ab"}, false, false, "5:ab 6:a 65:ab"},
		{"two of five, one after the other", []int{8, 8, 8, 8, 8}, []string{all}, map[int]string{5: "b", 25: "a"}, false, false, "5:b 25:ab 26:b 65:ab"},
		{"two small ones", []int{8, 8, 2, 2, 8}, []string{all}, map[int]string{5: "c", 25: "d"}, false, false, "5:c 25:cd"},
		{"two a minute apart", []int{8, 8, 8, 8, 8}, []string{all}, map[int]string{5: "a", 70: "b"}, false, false, "5:a 70:ab"},
		{"three of five", []int{8, 8, 8, 8, 8}, []string{all}, map[int]string{5: "a", 25: "b", 80: "c"}, false, false, "5:a 25:ab 26:a 65:ab 80:c 81:"},
		{"two send statuses but fail probes", []int{8, 8, 8, 8, 8}, []string{all}, map[int]string{5: "ab"}, true, false, "5:ab 6:a 65:ab"},
		{"three send statuses but fail probes", []int{8, 8, 8, 8, 8}, []string{all}, map[int]string{5: "abc"}, true, false, "5:abc 6:"},
		{"two fail probes only from here", []int{8, 8, 8, 8, 8}, []string{all, all}, map[int]string{5: "ab"}, true, false, "5:ab 6:"},
		{"two that no director reaches", []int{8, 8, 8, 8, 8}, []string{"cde"}, map[int]string{5: "ab"}, false, false, "5:ab"},
		{"two that most directors lost", []int{8, 8, 8, 8, 8}, []string{all, "cde"}, map[int]string{5: "ab"}, false, false, "5:ab"},
		{"three that most directors lost", []int{8, 8, 8, 8, 8}, []string{all, "de"}, map[int]string{5: "abc"}, false, false, "5:abc"},
		{"a peer that reaches no region is ignored", []int{8, 8, 8, 8, 8}, []string{all, ""}, map[int]string{5: "ab"}, false, false, "5:ab 6:a 65:ab"},
		{"two announced a shutdown", []int{8, 8, 8, 8, 8}, []string{all}, map[int]string{5: "ab"}, false, true, "5:ab"},
		{"four announced a shutdown", []int{8, 8, 8, 8, 8}, []string{all}, map[int]string{5: "abcd"}, false, true, "5:abcd"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld()
			for i, slots := range c.slots {
				w.region(core.RegionID(all[i:i+1]), int32(i), model("llama", slots, 0, 0))
			}
			var got []string
			lost, before := "", ""
			for second := range 130 {
				now, out := epoch.Add(time.Duration(second)*time.Second), ""
				lost += c.lost[second]
				for i := range c.slots {
					id := core.RegionID(all[i : i+1])
					gone := strings.Contains(lost, string(id))
					if w.status(id).Stopping = gone && c.ends; !gone || c.speaks {
						w.heard(id, now)
					} else {
						w.heard(id, epoch.Add(-time.Minute))
					}
					if w.probe(id, 0, 9); gone {
						w.probe(id, 9, 0)
					}
				}
				w.in.Others = nil
				for _, has := range c.others {
					w.in.Others = append(w.in.Others, Sight{Heard: now, Has: idsOf(has)})
				}
				w.in.Control.Verdicts = Judge(w.inputs(), now)
				for _, v := range w.in.Control.Verdicts {
					if !v.usable() || v.Confidence == 0 {
						out += string(v.Region)
					}
				}
				if out != before {
					got = append(got, fmt.Sprintf("%d:%s", second, out))
				}
				before = out
			}
			if got := strings.Join(got, " "); got != c.want {
				t.Errorf("regions without clients are %q, want %q: %+v", got, c.want, w.in.Control.Verdicts)
			}
		})
	}
}

// idsOf returns one region ID per letter.
func idsOf(letters string) (out []core.RegionID) {
	for _, l := range letters {
		out = append(out, core.RegionID(l))
	}
	return out
}

// TestRefusalWithMissedStatus checks that a killed region leaves the answers after one missed status, and that
// neither a refusal nor a missed status does that alone.
func TestRefusalWithMissedStatus(t *testing.T) {
	for _, tt := range []struct {
		age     time.Duration
		refused bool
		want    core.RegionID
	}{{600 * time.Millisecond, true, "far"}, {599 * time.Millisecond, true, "near"}, {2 * time.Second, false, "near"}} {
		now := epoch.Add(tt.age)
		w := newWorld().region("near", 0, model("llama", 8, 0, 0)).region("far", 9, model("llama", 8, 0, 0)).heard("far", now).probe("near", 1, 0)
		w.in.Probes[0].Refused = tt.refused
		if got := first(w.plan(now), "llama", client(0, 0)); got != tt.want {
			t.Errorf("status age %v, refused %v: got %s, want %s", tt.age, tt.refused, got, tt.want)
		}
	}
}
