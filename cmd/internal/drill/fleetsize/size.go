// Package fleetsize answers by simulation whether a fleet survives the loss of a region, and how many pods it needs for
// that. [Sizer.Judge] gives the verdict on a drill as it is written. [Sizer.Size], which implements the flag --size,
// searches for the fewest pods that survive the loss of any one region. Both combine simulations with the capacity check of
// package regionloss, which is also behind the dashboard's What if page.
//
// # Terms
//
//   - A drill describes a fleet, its load, a timeline of faults and expectations such as a bound on latency. An exported
//     drill also has the recorded peak of a real fleet's traffic.
//   - A run is one simulation of a drill with one random seed. A run holds if it meets all the expectations.
//   - A size is a number of pods for each region. The present pods are those in the drill, and the needed pods are the
//     smallest size that holds. A trial tests one size against the loss of each region.
//   - A result is close if the same loss holds with one seed and fails with another.
//   - A pod's throughput is the number of requests that it completes per second when full. A region's strength is its pods'
//     capacity. A serving region has pods for the model and is not drained.
//   - The capacity check compares the load with the throughput and caches that remain after a loss, without a simulation.
//   - A load's fill gives its rate as a share of the pods' slots. A trace is a load that replays recorded requests.
//   - A use is something that clients need, such as a model, an adapter or a geography. A single copy is a use that only
//     one region can serve. The operator may accept its loss.
//   - Pods are unproven if they were never seen to be full, so that they may carry more. A verdict is unproven if the
//     evidence shows neither survival nor failure.
//   - An answer is the report for the user, with a verdict on each model. A game day runs a drill on the real fleet.
//
// Regions are identified by their index in the drill, and slices of pods are indexed in the same way.
//
// # Reading order
//
//  1. model.go: how a drill is split into one drill for each model.
//  2. loss.go: the drill and the capacity check for one loss, and how pods are divided among regions.
//  3. size.go: the search for the needed pods.
//  4. judge.go: how runs become a verdict.
//  5. copies.go and prove.go: single copies, and advice for an unproven verdict.
package fleetsize

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/campaign"
	"github.com/rhumb-lb/rhumb/simulations/report"
)

// maxPods is the most pods that a drill allows in one region.
const maxPods = 1000

// Sizer judges and sizes drills by running simulations of them.
type Sizer struct {
	// Options applies to every simulation. Its fields Drills and Policies are ignored.
	Options campaign.Options
	// Tried is called with a line of text for each size that was tried, which says whether that size held.
	Tried func(string)
}

// Can returns an error if [Sizer.Size] cannot size the drill d. The error says how to change the drill.
func Can(d *simulations.Drill) error {
	all, err := modelsOf(d)
	for _, m := range all {
		hasBound := slices.ContainsFunc(m.drill.Want, func(e simulations.Expectation) bool { return e.TTFTp50.Op+e.TTFTp99.Op+e.Recovered.Op != "" })
		switch {
		case len(m.serving) < 2:
		case !slices.ContainsFunc(d.Timeline, isLoss):
			return errors.New("timeline: --size needs the loss of a region; add one, like {at: 30s, do: lose-region, region: " + m.regionName(0) + "}")
		case !hasBound:
			return fmt.Errorf("want: --size needs a bound on the latency of %s; add one, like {from: 60s, ttft_p99: <2s}", m.name)
		case slices.ContainsFunc(m.drill.Load, func(l simulations.Load) bool { return l.Fill > 0 }):
			return fmt.Errorf("load: the trace of %s has a fill, which grows with the pods; remove it, or set rate", m.name)
		}
	}
	return err
}

// Size finds, for each model of d, the fewest pods with which the model meets the drill's expectations after the loss of
// any one region. Beside the answer, it returns each model's worst run with the present pods, and its worst run with the
// needed pods if those differ. [Can] must have accepted the drill.
func (s *Sizer) Size(ctx context.Context, d *simulations.Drill, now time.Time) (*drillverdict.Answer, []report.Run, error) {
	all, err := modelsOf(d)
	if err != nil {
		return nil, nil, err
	}
	out := newAnswer(d, worstLoss, now)
	out.Assumptions = append(out.Assumptions,
		fmt.Sprintf("a size must pass each loss in %d random runs, with a tenth of its throughput and caches to spare and no new pods", max(1, s.Options.Seeds)))
	if slices.ContainsFunc(d.Want, func(e simulations.Expectation) bool { return e.Region != "" }) {
		out.Assumptions = append(out.Assumptions, "expectations that name a region are ignored")
	}
	var runs []report.Run
	for _, m := range all {
		f, err := s.sizeModel(ctx, m)
		if err == nil {
			err = s.conclude(ctx, out, m, f)
		}
		if err != nil {
			return nil, nil, err
		}
		runs = append(runs, f.runs...)
	}
	addCopies(out, d)
	return out, runs, nil
}

// JudgeModel returns the verdict of [Sizer.Size] on the load of one model, without the search for the needed pods.
func (s *Sizer) JudgeModel(ctx context.Context, d *simulations.Drill, name string, now time.Time) (*drillverdict.Answer, error) {
	all, err := modelsOf(d)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(all, func(m *model) bool { return string(m.name) == name && len(m.serving) > 1 })
	if at < 0 || !slices.ContainsFunc(d.Timeline, isLoss) {
		return nil, fmt.Errorf("the drill has no load of %s in two regions", mark.Name(name))
	}
	present, err := s.try(ctx, all[at], all[at].present)
	if err != nil {
		return nil, err
	}
	out := newAnswer(d, worstLoss, now)
	return out, s.conclude(ctx, out, all[at], finding{missed: present.missed, lost: present.lost, held: present.held})
}

// finding is what simulations show about one model: whether its present pods hold, and how many pods it needs.
type finding struct {
	missed string  // describes the expectation that a run has missed; empty if all runs held
	lost   int     // the index of the region whose loss is the worst, or noRegion
	held   float64 // the share of the runs of the failed loss that held
	// needed is the number of pods that each region needs, or nil if that is unknown. If a search gave up, hopeless says why.
	needed   []int
	hopeless string
	runs     []report.Run
}

// sizeModel returns whether the model's present pods hold, and which pods it needs. It tries the present pods, and then
// searches for the needed pods. If the present pods hold, the search only removes pods. A model with fewer than two serving
// regions is not simulated.
func (s *Sizer) sizeModel(ctx context.Context, m *model) (finding, error) {
	switch len(m.serving) {
	case 0:
		return finding{lost: noRegion, missed: fmt.Sprintf("%s has no pods in a region that is in service", mark.Name(m.name))}, nil
	case 1:
		return finding{lost: m.serving[0]}, nil
	}
	present, err := s.try(ctx, m, m.present)
	if err != nil {
		return finding{}, err
	}
	f := finding{missed: present.missed, lost: present.lost, held: present.held, runs: []report.Run{present.worst}}
	limits := m.present
	if present.failure != "" {
		limits = slices.Repeat([]int{maxPods}, len(m.present))
	}
	least, err := s.search(ctx, m, limits, present)
	switch {
	case least.failure != "":
		f.hopeless = fmt.Sprintf("even %d pods are not enough: %s; check the drill's bounds", sum(least.pods), least.failure)
	case slices.Equal(least.pods, m.present):
		f.needed = least.pods
	default:
		f.needed = least.pods
		f.runs = append(f.runs, least.worst)
	}
	return f, err
}

// search returns the trial of the smallest size that holds, or the last trial if it gives up. limits is the most pods for
// each region, and present is the trial of the present pods. The search begins with the fewest pods that pass the capacity
// check, adds pods in growing steps until a size holds, and then bisects.
func (s *Sizer) search(ctx context.Context, m *model, limits []int, present trial) (trial, error) {
	const hopeless = 8 // give up at this multiple of the present pods, or of the starting size if that is larger
	most := 0
	for _, r := range m.serving {
		most += limits[r]
	}
	growth := m.growthToCarry(&present)
	low := sort.Search(most, func(total int) bool {
		pods := m.spread(total, limits)
		return total >= len(m.serving) && !slices.ContainsFunc(m.serving, func(lost int) bool { return m.isShortAt(growth, pods, lost) })
	})
	most = min(most, hopeless*max(low, sum(m.present)))
	var best trial
	for total, step := low, max(1, low/20); ; step *= 2 {
		t := present
		if pods := m.spread(total, limits); !slices.Equal(pods, m.present) {
			var err error
			if t, err = s.try(ctx, m, pods); err != nil {
				return t, err
			}
		}
		if t.failure == "" {
			best = t
		} else {
			low = total + 1
		}
		switch {
		case low > most:
			return t, nil
		case best.pods == nil:
			total = min(most, total+step)
		case low >= sum(best.pods):
			return best, nil
		default:
			total = (low + sum(best.pods)) / 2
		}
	}
}

// growthToCarry returns the multiple of the load for which the needed pods must have enough throughput after any loss. It
// is 1 unless the trial of the present pods was close. In that case, the needed pods must have clearly more throughput than
// the present pods, because a size that is just as close could hold by chance.
func (m *model) growthToCarry(present *trial) float64 {
	const clearlyMore, mostPercent = 1.05, 10_000
	if present.held == 0 {
		return 1
	}
	percent := sort.Search(mostPercent, func(percent int) bool { return m.isShortAt(float64(percent)/100, present.pods, present.lost) })
	if percent <= 100 {
		return 1
	}
	return clearlyMore * float64(percent) / 100
}

// trial is the result of testing one size, pods, against the loss of each region in turn.
type trial struct {
	pods    []int
	failure string  // why the size fails; empty if it holds
	missed  string  // describes the expectation that a run has missed, if any
	lost    int     // the region whose loss failed or, if none did, the first that was tried
	held    float64 // the share of the runs of the failed loss that held
	worst   report.Run
}

// lossesOf returns the model's serving regions in the order in which their losses should be tried with the given pods. The
// loss with the worst result in the capacity check comes first, and among equal results that of the strongest region.
func (m *model) lossesOf(pods []int) []int {
	outcomes := make([]regionloss.Outcome, len(pods))
	for _, r := range m.serving {
		outcomes[r] = regionloss.Judge(m.caseOf(pods, r)).Load.Outcome
	}
	strength := func(r int) float64 { return float64(pods[r]) * m.pace[r] }
	return slices.SortedStableFunc(slices.Values(m.serving), func(a, b int) int {
		return cmp.Or(cmp.Compare(outcomes[b], outcomes[a]), cmp.Compare(strength(b), strength(a)))
	})
}

// try tests the size pods. It simulates the loss of each serving region in turn, and stops at the first loss that fails.
func (s *Sizer) try(ctx context.Context, m *model, pods []int) (trial, error) {
	t := trial{pods: pods}
	losses := m.lossesOf(pods)
	for _, t.lost = range losses {
		seeds := s.Options.Seeds
		if t.failure = m.shortage(pods, t.lost); t.failure != "" {
			seeds = 1 // the size has already failed, so the run is only for the report's charts
		}
		runs, err := s.run(ctx, m.losing(pods, t.lost), seeds)
		if err != nil {
			return t, err
		}
		t.note(m, runs)
		if t.failure != "" {
			break
		}
	}
	if t.failure == "" {
		t.lost = losses[0]
	}
	var counts []string
	for _, r := range m.serving {
		counts = append(counts, fmt.Sprintf("%d in %s", pods[r], m.regionName(r)))
	}
	s.Tried(fmt.Sprintf("%s with %s: %s", m.name, strings.Join(counts, ", "), cmp.Or(t.failure, "holds")))
	return t, nil
}

// note adds the runs of one loss to the trial. It records the first missed expectation, and keeps the worst run.
func (t *trial) note(m *model, runs []report.Run) {
	for _, r := range runs {
		if missed := drillverdict.Missed(r.Result, string(m.name)); missed != "" {
			t.worst = r
			t.held = m.shareHeld(runs)
			t.missed = fmt.Sprintf("without %s, %s", mark.Name(m.regionName(t.lost)), missed)
			t.failure = cmp.Or(t.failure, t.missed)
			return
		}
		if t.worst.Result == nil || r.Result.Totals.P99 > t.worst.Result.Totals.P99 {
			t.worst = r
		}
	}
}

func (s *Sizer) run(ctx context.Context, d *simulations.Drill, seeds int) ([]report.Run, error) {
	o := s.Options
	o.Drills = []*simulations.Drill{d}
	o.Policies = nil
	o.Seeds = seeds
	return campaign.Run(ctx, o)
}
