package director

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// speedOf returns the speed of pods whose requests take exactly that many milliseconds.
func speedOf(ms core.Micros) core.Speed {
	p := ms.Duration()
	return core.Speed{Paces: [...]time.Duration{p, p, p, p}, Took: ms * 1000}
}

// taking returns an idle model whose first tokens take that many milliseconds, and whose responses have no more.
func taking(ms core.Micros) core.ModelStatus {
	m := model("llama", 100, 5, 0)
	m.StartSpeed, m.Speed = speedOf(ms), speedOf(ms)
	return m
}

// finishing returns an idle model whose calls, which are not streamed, take that many milliseconds.
func finishing(ms core.Micros) core.ModelStatus {
	m := model("llama", 100, 5, 0)
	m.Speed = speedOf(ms)
	return m
}

func usually(m core.ModelStatus, ms core.Micros) core.ModelStatus {
	m.StartSpeed.Usual, m.Speed.Usual = ms*1000, ms*1000
	return m
}

func TestSlowdown(t *testing.T) {
	unknown, lateStart, unlike := taking(0), taking(150), finishing(32_000)
	lateStart.StartSpeed, unlike.Speed.Paces[1] = speedOf(900), 7*time.Millisecond
	for _, c := range []struct {
		name    string
		a, b, c core.ModelStatus
		want    core.Micros // of a, in milliseconds
	}{
		{"slower", taking(900), taking(150), taking(150), 750},
		{"slower than the only other", taking(900), taking(150), unknown, 750},
		{"late first tokens alone", lateStart, taking(150), unknown, 0},
		{"calls that their prompts may explain", unlike, finishing(4000), unknown, 0},
		{"busier", taking(180), taking(150), unknown, 0},
		{"between busier and slower", taking(570), taking(400), unknown, 85},
		{"one decoding step slower", taking(60), taking(15), unknown, 0},
		{"slower calls", finishing(32_000), finishing(4000), unknown, 2400},
		{"calls on older GPUs", finishing(8000), finishing(4000), unknown, 0},
		{"slower calls than before, beside idle regions", usually(finishing(32_000), 4000), unknown, unknown, 2400},
		{"slower than before, beside a region without streams", usually(taking(900), 150), finishing(4000), unknown, 750},
		{"slower than before, beside idle regions", usually(taking(900), 150), unknown, unknown, 750},
		{"slower than before, like all", usually(taking(900), 150), taking(900), unknown, 0},
		{"one region claims to be instant", taking(900), taking(1), taking(900), 100},
		{"two regions have slowed down, one by little", usually(taking(350), 125), taking(70), taking(350), 225},
		{"two regions have slowed down", usually(taking(900), 150), taking(150), taking(900), 750},
	} {
		table := newWorld().region("a", 0, c.a).region("b", 5, c.b).region("c", 9, c.c).plan(epoch)
		if got := table.Supply("a", "llama").Slowdown / 1000; got != c.want {
			t.Errorf("%s: the slowdown is %d ms, want %d", c.name, got, c.want)
		}
	}
}

func TestSlowRegionKeepsTrialsAndFarClients(t *testing.T) {
	table := newWorld().region("a", 0, taking(120)).region("b", 9, taking(55)).plan(epoch)
	for cell, want := range map[int]int{0: 256, 1: 256, 2: 4, 4: 4, 5: 0} { // a is 65 ms slower, and a step is 10 ms
		if got := share(table, "llama", cell, "a"); got != want {
			t.Errorf("cell %d: a has %d buckets, want %d", cell, got, want)
		}
	}
	d, _ := Decide(table, "llama", client(3, 0))
	if got := d.Candidates; !strings.Contains(got[0].Reason, "a, is slow, and counts as 65 ms farther") || got[1].Slowdown != 65_000 || got[1].TTFT != 120_000 {
		t.Errorf("candidates: %+v", got)
	}
}

func TestFastRegionTakesOnlyWhatFits(t *testing.T) {
	slow, fast := taking(900), taking(150)
	slow.InFlight, fast.InFlight = 60, 60
	table := newWorld().region("a", 0, slow).region("b", 9, fast).plan(epoch)
	if got := table.Supply("b", "llama"); got.Given > got.Target() || got.Given < core.Slots(80) {
		t.Errorf("the fast region gets %d milli-slots, want its target of %d", got.Given, got.Target())
	}
}

func TestOnlyLatencyPoliciesFollowSlowdowns(t *testing.T) {
	for kind, want := range map[policy.Kind]int{policy.Latency: 4, policy.Geoproximity: 256, policy.Geo: 256, policy.Failover: 256} {
		choices := []policy.Choice{{Region: "a"}, {Region: "b"}}
		if kind == policy.Geo {
			choices[0].Places = []string{"c0"}
		}
		tree, err := policy.Build([]policy.Policy{{Name: "p", Kind: kind, To: choices}}, "p")
		if err != nil {
			t.Fatal(err)
		}
		w := newWorld().region("a", 0, taking(900)).region("b", 9, taking(150))
		w.in.Hosts = []Host{{Label: "chat", Model: "llama", Policy: tree}}
		if got := share(w.plan(epoch).At("chat"), "llama", 0, "a"); got != want {
			t.Errorf("%s: the slow region has %d buckets, want %d", kind, got, want)
		}
	}
}

func TestApexFollowsItsModels(t *testing.T) {
	w := newWorld().region("a", 0, taking(900)).region("b", 9, taking(150))
	w.in.Demand.Mix = map[core.ModelName]int64{"llama": 100}
	if got := share(w.plan(epoch), core.Apex, 0, "a"); got != 4 {
		t.Errorf("the slow region has %d buckets of the apex, want 4", got)
	}
	w.status("a").Models[0] = failingModel(100, 5, core.Whole)
	if got := share(w.plan(epoch), core.Apex, 0, "a"); got != 0 {
		t.Errorf("the failing region has %d buckets of the apex, want 0", got)
	}
}
