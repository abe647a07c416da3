package onepool

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// runSeeds returns the requests of a drill in testdata, on several seeds together.
func runSeeds(t *testing.T, name string, policy engine.Rhumb, seeds uint64) outcomes {
	t.Helper()
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	drill, all := readDrill(t, name), outcomes{}
	for drill.Seed = 1; drill.Seed <= seeds; drill.Seed++ {
		all.addRun(t, drill, policy, engine.Variant{})
	}
	return all
}

func TestSlowRegionsAndLinksCostNoMoreThanStayingHome(t *testing.T) {
	for _, name := range []string{"slow-helper", "lossy-link", "thin-uplink"} {
		t.Run(name, func(t *testing.T) {
			fleet, full := runSeeds(t, name, engine.Rhumb{}, 4), runSeeds(t, name, onlyWhenFull, 4)
			for _, c := range fleet.classes() {
				if v := (verdict{class: c, fleet: summarize(fleet[c]), full: summarize(full[c])}); v.ratio() > usualRatio {
					t.Errorf("%s take %.2f times as long as under spillover: full\nfleet %s\nfull  %s", c, v.ratio(), v.fleet, v.full)
				}
			}
			if s := fleet.all(); s.firstP95 > 5 {
				t.Errorf("over a twentieth of the requests wait 5 s for a token: %s", s)
			}
		})
	}
}

func TestNoClassIsLeftInASlowOrFullRegion(t *testing.T) {
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	for name, seed := range map[string]uint64{
		"no trial request for two minutes":        6003,
		"large bodies cannot leave slow pods":     6182,
		"large bodies cannot leave full pods":     6010,
		"the faster pods have the fuller batches": 6147,
		"a few odd samples hide a slowdown":       8025,
		"a full batch hides most of a slowdown":   9007,
	} {
		if v := judge(t, generateFleet(seed, gpu.Hardware{}), gpu.Hardware{}); v.ratio() > usualRatio {
			t.Errorf("%s: %s take %.2f times as long as under spillover: full\nfleet %s\nfull  %s", name, v.class, v.ratio(), v.fleet, v.full)
		}
	}
}

// The hardware reads slowly, so only the calls that have not finished show in time that one region has become six times slower.
func TestUsersLeaveASlowRegionOnSteppedHardware(t *testing.T) {
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	const seed = 31029
	hardware := generateHardware(seed)
	drill, fleet := generateFleet(seed, hardware), outcomes{}
	for range 4 {
		fleet.addRun(t, drill, engine.Rhumb{}, engine.Variant{Hardware: hardware})
		drill.Seed += 1 << 32
	}
	if s := fleet.all(); s.failed > 0 {
		t.Errorf("requests fail: %s", s)
	}
}

// The fast region has half as many pods, and so the larger batches. Those hide that the other region is 1.8 times slower.
func TestFastRegionDoesNotForwardToASlowOne(t *testing.T) {
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	const seed, fast = 52072, "aws/ap-northeast-1"
	hardware := generateHardware(seed)
	fleet := outcomes{}.addRun(t, generateFleet(seed, hardware), engine.Rhumb{}, engine.Variant{Hardware: hardware})
	for _, kind := range []string{"chats", "calls"} {
		if s := summarize(fleet[class{fast, kind}]); 20*s.forwarded >= s.count {
			t.Errorf("a twentieth of the fast region's %s or more leave it: %s", kind, s)
		}
	}
}

func TestWaitsEvenOutWhenAllRegionsAreOverloaded(t *testing.T) {
	fleet, full := runSeeds(t, "fleet-overload", engine.Rhumb{}, 2).all(), runSeeds(t, "fleet-overload", onlyWhenFull, 2).all()
	if fleet.firstP95 > 1.1*full.firstP95 || fleet.failed > full.failed {
		t.Errorf("requests wait longer than under spillover: full\nfleet %s\nfull  %s", fleet, full)
	}
}

func TestUnstreamedCallsLeaveASlowRegion(t *testing.T) {
	if fleet := runSeeds(t, "slow-calls", engine.Rhumb{}, 1).all(); 20*fleet.failed >= fleet.count {
		t.Errorf("a twentieth of the calls or more fail: %s", fleet)
	}
}
