package director

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestARegionThatFlaps checks that clients leave at the first loss and return only once the region is stable.
func TestARegionThatFlaps(t *testing.T) {
	for _, c := range []struct {
		name     string
		down, up time.Duration
		losses   int
		want     []int // at which seconds its clients go, come back, go again
	}{
		{name: "once", down: 10 * time.Second, up: time.Hour, losses: 1, want: []int{0, 25}},
		{name: "each 7 s", down: 4 * time.Second, up: 3 * time.Second, losses: 5, want: []int{0, 4*7 + 4 + 240}},
		{name: "each 20 s", down: 8 * time.Second, up: 12 * time.Second, losses: 4, want: []int{0, 3*20 + 8 + 120}},
		{name: "each 25 minutes", down: 10 * time.Second, up: 25 * time.Minute, losses: 2, want: []int{0, 25, 1510, 1535}},
		{name: "for hours", down: 4 * time.Second, up: 6 * time.Second, losses: 720, want: []int{0, 719*10 + 4 + 600}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld().region("eu", 5, model("llama", 8, 0, 0)).region("us", 9, model("llama", 8, 0, 0))
			w.in.Control.Verdicts = Judge(w.probe("eu", 0, 2).probe("us", 0, 2).inputs(), epoch)
			var got []int
			home := true
			for at := time.Duration(0); at < time.Duration(c.losses)*(c.down+c.up)+time.Hour; at += time.Second {
				cycle, since := at/(c.down+c.up), at%(c.down+c.up)
				if int(cycle) < c.losses && since < c.down {
					w.heard("eu", epoch.Add(at-time.Minute)).probe("eu", 2, 0)
				} else {
					w.heard("eu", epoch.Add(at)).probe("eu", 0, 2)
				}
				w.in.Control.Verdicts = Judge(w.heard("us", epoch.Add(at)).inputs(), epoch.Add(at))
				v := w.in.Control.Verdicts[0]
				if now := v.State == Ready && !v.Held(); now != home {
					home = now
					got = append(got, int(at/time.Second))
				}
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("clients go and come back at %v, want %v", got, c.want)
			}
		})
	}
}

// TestTotalLossSkipsHoldDown checks that losing all regions at once causes no hold-down.
func TestTotalLossSkipsHoldDown(t *testing.T) {
	w := newWorld().region("eu", 5, model("llama", 8, 0, 0)).region("us", 9, model("llama", 8, 0, 0))
	for at, lost := range [][2]bool{{false, false}, {true, false}, {true, true}, {true, false}, {false, false}} {
		now := epoch.Add(time.Duration(at) * time.Minute)
		for i, id := range []core.RegionID{"eu", "us"} {
			if lost[i] {
				w.probe(id, 2, 0)
			} else {
				w.heard(id, now).probe(id, 0, 2)
			}
		}
		w.in.Control.Verdicts = Judge(w.inputs(), now)
		for i, v := range w.in.Control.Verdicts {
			if (v.State == Lost) != lost[i] || v.Held() {
				t.Errorf("minute %d: %+v", at, v)
			}
		}
	}
}

// TestHoldDownTakesOnlyOverflow checks that a region in hold-down takes only overflow, unless it is the
// only one.
func TestHoldDownTakesOnlyOverflow(t *testing.T) {
	const all = rowEntries
	for _, c := range []struct {
		name     string
		load     uint32 // in the other region, of 100 slots
		lost     bool
		min, max int // of the buckets of its own cell
	}{
		{name: "others have room", load: 50},
		{name: "others have room up to the last slot", load: 99},
		{name: "others have a little more than they can", load: 110, min: all / 20, max: all / 6},
		{name: "others are full", load: 150, min: all / 10, max: all},
		{name: "others are lost", load: 50, lost: true, min: all, max: all},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld().region("eu", 0, model("llama", 100, 0, 0)).region("us", 9, model("llama", 100, c.load, 0))
			w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c0": 1_000_000}}
			w.probe("eu", 0, 5).probe("us", 0, 5)
			w.in.Control.Verdicts = []Verdict{{Region: "eu", State: Ready, Losses: 1, Back: epoch}}
			if c.lost {
				w.heard("us", epoch.Add(-time.Minute)).probe("us", 9, 0)
			}
			table := w.plan(epoch.Add(wellHeard))
			if got := share(table, "llama", 0, "eu"); got < c.min || got > c.max {
				t.Errorf("it has %d of %d of its own cell, want %d to %d", got, all, c.min, c.max)
			}
		})
	}
}

// TestRampUpAfterHoldDown checks that traffic ramps up over 30 s after hold-down.
func TestRampUpAfterHoldDown(t *testing.T) {
	for _, c := range []struct {
		name string
		load uint32 // in the other region, of 100 slots
		full bool   // the other regions have no room
	}{{name: "others have room", load: 50}, {name: "others are full", load: 150, full: true}} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld().region("eu", 0, model("llama", 100, 0, 0)).region("us", 9, model("llama", 100, c.load, 0))
			w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c0": 1_000_000}}
			w.probe("eu", 0, 5).probe("us", 0, 5)
			control := Control{Verdicts: []Verdict{{Region: "eu", State: Ready, Losses: 1, Back: epoch}}}
			before := 0
			for at := DefaultHold; at <= DefaultHold+slowStart; at += slowStart / 5 {
				now := epoch.Add(at)
				w.in.Control = control
				got := share(w.heard("eu", now).heard("us", now).plan(now), "llama", 0, "eu")
				room := int(supplyTarget/10_000) * int(at-DefaultHold) / int(slowStart)
				part := min(rowEntries, rowEntries*room/int(c.load))
				switch {
				case got < before:
					t.Errorf("%v after its return it has %d of its clients, and had %d", at, got, before)
				case c.full && got < rowEntries/3:
					t.Errorf("%v after its return it has %d of its clients, while there is no room elsewhere", at, got)
				case !c.full && (got < part-rowEntries/10 || got > part+rowEntries/10):
					t.Errorf("%v after its return it has %d of its clients, want about %d", at, got, part)
				}
				before = got
			}
		})
	}
}
