package hunt

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// settles reports that a drill's end is long enough after its last fault.
func (w *watcher) settles() bool {
	return w.drill.For >= calm(w.drill)+quiet(w.drill)+judged
}

// roomy reports that in the end the load of each model is below a share of what its
// regions that are not drained can do. Slots don't say: of a slower GPU each request holds
// one for longer.
func (w *watcher) roomy(share float64) bool {
	for i := range w.drill.Load {
		l := &w.drill.Load[i]
		comes, err := engine.Rate(w.drill, l)
		if l.Shape != "constant" || err != nil {
			return false
		}
		left := 0.0
		for _, r := range w.drill.World.Regions {
			for _, m := range r.Models {
				if m.Name != l.Model || r.Drained {
					continue
				}
				each, err := engine.Pace(m, l)
				if err != nil {
					return false
				}
				left += float64(scaled(w.drill, r.Name, m)) * each
			}
		}
		if comes >= share*left {
			return false
		}
	}
	return true
}

// scaled is how many pods a region has in the end.
func scaled(d *simulations.Drill, id regions.ID, m simulations.Model) int {
	n := m.Pods
	for _, f := range d.Timeline {
		if f.Do == simulations.Scale && f.Region == id && f.Model == m.Name {
			n, _ = strconv.Atoi(f.To) // it was checked
		}
	}
	return n
}

// converged looks at a drill's end.
func (w *watcher) converged(r *simulations.Result) {
	if !w.settles() {
		return
	}
	w.agree()
	if w.roomy(0.8) {
		w.served(r)
	}
}

// lossy is the share of lost datagrams from which on directors can't be sure.
const lossy = 30

// agree wants all directors to judge all regions as they are.
func (w *watcher) agree() {
	if w.drill.World.Network.Loss > lossy {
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
				w.fail(Converged, "region %s is %s according to director %d: %s", spec.Name, place.Verdict.State, i, place.Verdict.Reason)
			}
		}
	}
}

// served wants no errors in the end, and clients where the plan wants them. Where gateways
// send nothing on and clients don't follow, a region may have more than it can do.
func (w *watcher) served(r *simulations.Result) {
	failed, requests := 0, 0
	by := make([]int, len(r.Regions))
	for _, s := range r.Seconds[int((w.drill.For-judged)/time.Second):] {
		failed += s.Errors
		requests += s.Requests
		for i, n := range s.Served {
			by[i] += n
		}
	}
	// Two SYNs that are lost in a row are longer than a client waits.
	allowed := 0
	if loss := float64(w.drill.World.Network.Loss) / float64(regions.Whole); loss > 0 {
		allowed = 1 + int(5*loss*loss*float64(requests))
	}
	if failed > allowed && (w.drill.World.Forward || w.follows()) {
		w.fail(Converged, "%d of %d requests failed in the last %s", failed, requests, judged)
	}
	if len(w.drill.Load) == 1 && w.follows() {
		w.placed(r, by, requests)
	}
}

// follows reports that clients ask often, and each for itself.
func (w *watcher) follows() bool {
	c := &w.drill.Clients
	if c.SDK.Reuse > 10*time.Second || c.Prefixes < 1000 || w.drill.World.Network.Loss > lossy {
		return false
	}
	for _, r := range c.Resolvers {
		if c.SDK.By == "dns" && (!r.ECS || r.Floor > w.drill.World.TTL) {
			return false
		}
	}
	return true
}

// placed compares the regions' part of the requests with their part in the plans.
func (w *watcher) placed(r *simulations.Result, by []int, requests int) {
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
