package fuzz

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// settles reports whether the drill runs long enough after its last fault to converge.
func (w *watcher) settles() bool {
	return w.drill.For >= lastFaultEnd(w.drill)+convergeTime(w.drill)+finalWindow
}

// hasHeadroom reports whether each model's request rate is below the given fraction of what its
// undrained regions can serve at the end of the drill. It compares throughput rather than slots,
// because GPUs differ in speed.
func (w *watcher) hasHeadroom(share float64) bool {
	for i := range w.drill.Load {
		l := &w.drill.Load[i]
		arrivalRate, err := engine.Rate(w.drill, l)
		if l.Shape != "constant" || l.Geography != "" || err != nil {
			return false
		}
		if arrivalRate >= share*w.finalThroughput(l) {
			return false
		}
	}
	return true
}

// finalThroughput returns the fleet's throughput for a load after all of the drill's scaling events.
func (w *watcher) finalThroughput(l *simulations.Load) float64 {
	return throughput(w.drill, l, func(r *simulations.Region, m simulations.Model) float64 {
		n := m.Pods
		for _, f := range w.drill.Timeline {
			if f.Do == simulations.Scale && f.Region == r.Name && f.Model == m.Name {
				n, _ = strconv.Atoi(f.To) // already validated
			}
		}
		return float64(n)
	})
}

// converged checks the Converged invariant at the end of a run.
func (w *watcher) converged(r *simulations.Result) {
	if !w.settles() {
		return
	}
	w.checkHealthStates()
	if w.hasHeadroom(0.8) {
		w.checkServed(r)
	}
}

// maxLoss is the packet loss, in thousandths, above which the directors' health states and the
// regions' traffic shares are not checked.
const maxLoss = 30

// checkHealthStates verifies that every director has the correct state for every region.
func (w *watcher) checkHealthStates() {
	if w.drill.World.Network.Loss > maxLoss {
		return
	}
	for i, p := range w.plans.last {
		if p.Table == nil || w.world.Life(i) != p.Life {
			w.fail(Converged, "director %d is not running", i)
			continue
		}
		for _, spec := range w.drill.World.Regions {
			want := director.Ready
			if spec.Drained {
				want = director.Draining
			}
			place := p.Table.Place(spec.Name)
			if place == nil {
				w.fail(Converged, "director %d has no entry for region %s", i, spec.Name)
			} else if place.Verdict.State != want {
				w.fail(Converged, "region %s is %s according to director %d, want %s: %s",
					spec.Name, place.Verdict.State, i, want, place.Verdict.Reason)
			}
		}
	}
}

// checkServed verifies that no request fails in the final window and that traffic matches the plan.
// Failures are tolerated if spillover is off and clients cannot be expected to follow the plan (see
// clientsFollowPlan), since a region can then be overloaded.
func (w *watcher) checkServed(r *simulations.Result) {
	failed := w.saturation.avoidable
	requests := 0
	by := make([]int, len(r.Regions))
	for _, s := range r.Seconds[int((w.drill.For-finalWindow)/time.Second):] {
		requests += s.Requests
		for i, n := range s.Served {
			by[i] += n
		}
	}
	// Allow a few failures under packet loss: a connection times out if two SYNs in a row are lost,
	// which has a probability of loss squared. The allowance is five times the expected number,
	// plus one.
	allowed := 0
	if loss := float64(w.drill.World.Network.Loss) / float64(core.Whole); loss > 0 {
		allowed = 1 + int(5*loss*loss*float64(requests))
	}
	if failed > allowed && (w.drill.World.Forward || w.clientsFollowPlan()) {
		w.fail(Converged, "%d of %d requests failed in the last %s while slots were free, want at most %d",
			failed, requests, finalWindow, allowed)
	}
	if len(w.drill.Load) == 1 && w.clientsFollowPlan() {
		w.checkShares(r, by, requests)
	}
}

// clientsFollowPlan reports whether traffic can be expected to match the plan. That takes many
// clients that look up regions often and get answers specific to their own network.
func (w *watcher) clientsFollowPlan() bool {
	c := &w.drill.Clients
	if c.SDK.Reuse > 10*time.Second || c.Prefixes < 1000 || w.drill.World.Network.Loss > maxLoss {
		return false
	}
	for _, r := range c.Resolvers {
		if c.SDK.By == "dns" && (!r.ECS || r.Floor > w.drill.World.TTL) {
			return false
		}
	}
	return true
}

// checkShares compares each region's actual traffic share with its planned share.
func (w *watcher) checkShares(r *simulations.Result, by []int, requests int) {
	all := 0.0
	for _, x := range w.plans.sums {
		all += x
	}
	if requests < 100 || all == 0 {
		return
	}
	var text []string
	bad := false
	for i, id := range r.Regions {
		got, want := float64(by[i])/float64(requests), w.plans.sums[id]/all
		slack := 0.2 + 3/math.Sqrt(float64(requests))
		bad = bad || got < want-slack || got > want+slack
		text = append(text, fmt.Sprintf("%s served %.2f (planned %.2f)", id, got, want))
	}
	if bad {
		w.fail(Converged, "traffic shares differ from the plan: %s", strings.Join(text, ", "))
	}
}
