package director

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// headroomRig has the regions a, b and c, with 60, 30 and 10 requests from their nearest clients.
type headroomRig struct {
	*world
	Headroom
	now  time.Time
	lost core.RegionID
}

func pods(n int, inFlight uint32) core.ModelStatus {
	status := model("llama", 10*n, inFlight, 0)
	status.Pods.Ready = uint16(n)
	return status
}

func newHeadroomRig() *headroomRig {
	w := newWorld().region("a", 0, pods(8, 60)).region("b", 6, pods(7, 30)).region("c", 9, pods(7, 10))
	w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c0": 60_000, "c6": 30_000, "c9": 10_000}}
	return &headroomRig{world: w, now: epoch}
}

func (r *headroomRig) set(id core.RegionID, status core.ModelStatus) { r.status(id).Models[0] = status }

// run plans every ten seconds for a time, and at least once.
func (r *headroomRig) run(d time.Duration) {
	for end := r.now.Add(d); !r.now.After(end); r.now = r.now.Add(10 * time.Second) {
		for _, id := range []core.RegionID{"a", "b", "c"} {
			if id != r.lost {
				r.heard(id, r.now)
			}
		}
		in := r.inputs()
		r.Observe(r.plan(r.now), in)
	}
}

func (r *headroomRig) want(t *testing.T, when string, slots ...float64) {
	t.Helper()
	rows := []core.SpillRow{{Source: "a", Model: "llama"}, {Source: "b", Model: "llama"}, {Source: "c", Model: "llama"}}
	r.Fill(rows)
	var got []float64
	for _, row := range rows {
		if row.HasFailover {
			got = append(got, math.Round(float64(row.Failover)/1000))
		}
	}
	if !slices.Equal(got, slots) {
		t.Errorf("%s: the regions need %v slots, want %v", when, got, slots)
	}
}

func (r *headroomRig) wantShortfall(t *testing.T, slots int) {
	t.Helper()
	if got := r.Shortfall("llama"); got != core.Slots(slots) {
		t.Errorf("the shortfall is %d thousandths of a slot, want %d slots", got, slots)
	}
}

func TestHeadroomFollowsLoadButNotPods(t *testing.T) {
	r := newHeadroomRig()
	r.run(0)
	r.want(t, "at first", 60, 50, 50)
	r.wantShortfall(t, 0)
	r.set("b", pods(20, 30))
	r.run(time.Hour)
	r.want(t, "with more pods in b", 60, 50, 50)
	for _, id := range []core.RegionID{"a", "b", "c"} {
		r.set(id, pods(8, 0))
	}
	r.run(0)
	r.want(t, "ten seconds without load", 43, 36, 36)
	r.run(5 * time.Minute)
	rows := []core.SpillRow{{Source: "a", Model: "llama"}}
	if r.Fill(rows); rows[0].Failover != 0 || !rows[0].HasFailover {
		t.Errorf("five minutes without load: got %+v, want exactly zero", rows[0])
	}
}

func TestHeadroomRespectsOnly(t *testing.T) {
	r := newHeadroomRig()
	r.in.Hosts = []Host{{Label: "west", Model: "llama", Only: []core.RegionID{"a", "b"}}}
	r.in.Demand.Hosts = map[string]int64{"west": 900_000}
	r.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"/west": {"c0": 60_000, "c6": 30_000}, "llama": {"c9": 10_000}}
	r.run(0)
	r.want(t, "with 90 requests restricted to a and b", 90, 90, 10)
	r.wantShortfall(t, 20)
}

func TestHeadroomMakesUpForARegionThatDoesNotGrow(t *testing.T) {
	r := newHeadroomRig()
	r.set("a", pods(10, 60))
	r.set("c", pods(2, 10))
	r.run(headroomGrace - time.Minute)
	r.want(t, "while c may still be starting pods", 60, 50, 50)
	r.wantShortfall(t, 10)
	r.run(5 * time.Minute)
	r.want(t, "afterwards", 80, 80, 50)
	r.set("c", pods(6, 10))
	r.run(5 * time.Minute)
	r.want(t, "once c has grown", 60, 50, 50)
}

func TestHeadroomAfterALoss(t *testing.T) {
	r := newHeadroomRig()
	r.run(time.Minute)
	r.lost = "c"
	r.set("b", pods(7, 40))
	r.run(headroomGrace - time.Minute)
	r.want(t, "during a short outage", 60, 50, 50)
	r.run(5 * time.Minute)
	r.want(t, "during a long outage", 100, 100, 50)
	r.Headroom = Headroom{}
	r.run(0)
	r.want(t, "on a director that starts during it", 100, 100, 50)
}

func TestHeadroomAfterADrain(t *testing.T) {
	r := newHeadroomRig()
	r.status("c").Draining = true
	r.set("b", pods(7, 40))
	r.set("c", pods(7, 0))
	r.run(headroomGrace - time.Minute)
	r.want(t, "during a short drain", 60, 50, 50)
	r.run(5 * time.Minute)
	r.want(t, "during a long drain", 100, 100, 0)
}

func TestHeadroomIgnoresABacklog(t *testing.T) {
	r := newHeadroomRig()
	stalled := pods(1, 10)
	stalled.Queued = 5000
	r.set("c", stalled)
	r.run(0)
	r.want(t, "with a long queue in c", 60, 50, 50)
}

func TestHeadroomOfSlowPods(t *testing.T) {
	r := newHeadroomRig()
	r.set("c", pods(7, 20))
	for id, took := range map[core.RegionID]time.Duration{"a": 5 * time.Second, "b": 5 * time.Second, "c": 10 * time.Second} {
		r.status(id).Models[0].Residence = core.MicrosOf(took)
	}
	r.run(0)
	r.want(t, "when requests take twice as long in c", 60, 50, 100)
}

func TestShortfallRestsOnProvenCapacity(t *testing.T) {
	for isUnproven, want := range map[bool]int{true: 0, false: 20} {
		r := newHeadroomRig()
		small := pods(2, 10)
		small.Proven = core.Slots(10)
		small.Unproven = isUnproven
		r.set("a", pods(10, 60))
		r.set("c", small)
		r.run(0)
		r.wantShortfall(t, want)
	}
}

func TestHeadroomIncludesConversations(t *testing.T) {
	r := newHeadroomRig()
	tokensAfter := func(contexts uint64) uint64 {
		for _, id := range []core.RegionID{"a", "b", "c"} {
			status := pods(8, 1)
			status.CacheTokens = 8_000_000
			status.ContextTokens = contexts
			r.set(id, status)
		}
		r.run(10 * time.Minute)
		rows := []core.SpillRow{{Source: "b", Model: "llama"}}
		r.Fill(rows)
		return rows[0].FailoverContexts
	}
	if busy, idle := tokensAfter(4_000_000), tokensAfter(0); busy != 6_000_000 || idle != 0 {
		t.Errorf("the region needs %d tokens with conversations, and %d after them; want half of all, and none", busy, idle)
	}
}
