// Package fleetsize answers by simulation whether a fleet survives the loss of a region, and with how many pods.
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

// maxPods is the most that a drill allows in a region.
const maxPods = 1000

// Sizer runs the simulations.
type Sizer struct {
	// Options applies to every run. Its drills and policies are ignored.
	Options campaign.Options
	// Tried receives a line for each size that was tried.
	Tried func(string)
}

// Can returns an error if a drill cannot be sized.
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

// Size finds the pods with which each model meets the drill's expectations after the loss of any one region. It also
// returns the worst run with the present pods, and with the needed ones. The drill must pass [Can].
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

// finding is what simulations show about a model's present pods.
type finding struct {
	missed  string // the expectation that a run has missed, if any
	lost    int    // the region whose loss is the worst, or noRegion
	isClose bool   // the same loss held with another seed
	// needed is nil if it is unknown. hopeless then says why, if a search was made.
	needed   []int
	hopeless string
	runs     []report.Run
}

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
	f := finding{missed: present.missed, lost: present.lost, isClose: present.isClose, runs: []report.Run{present.worst}}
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

// search returns the trial of the fewest pods that hold, or the last one if it gives up. It begins with the fewest whose
// throughput suffices, takes growing steps until a size holds, and then bisects.
func (s *Sizer) search(ctx context.Context, m *model, limits []int, present trial) (trial, error) {
	const hopeless = 8 // times the pods that are present, or whose throughput suffices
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

// growthToCarry returns the multiple of the load for which the needed pods must have the throughput. If the present pods are too
// close to call, every loss must leave clearly more. Otherwise a size that is just as close could hold by chance.
func (m *model) growthToCarry(present *trial) float64 {
	const clearlyMore, mostPercent = 1.05, 10_000
	if !present.isClose {
		return 1
	}
	percent := sort.Search(mostPercent, func(percent int) bool { return m.isShortAt(float64(percent)/100, present.pods, present.lost) })
	if percent <= 100 {
		return 1
	}
	return clearlyMore * float64(percent) / 100
}

// trial is the result of losing each region with some pods.
type trial struct {
	pods    []int
	failure string // empty if every run held
	missed  string // the expectation that a run has missed
	lost    int    // the region of the failure, or else the strongest
	isClose bool   // that loss held with another seed
	worst   report.Run
}

// lossesOf returns the regions in the order in which their losses are to be tried: the worst verdict first, then the strongest.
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

// try loses each region until a run fails.
func (s *Sizer) try(ctx context.Context, m *model, pods []int) (trial, error) {
	t := trial{pods: pods}
	losses := m.lossesOf(pods)
	for _, t.lost = range losses {
		seeds := s.Options.Seeds
		if t.failure = m.shortage(pods, t.lost); t.failure != "" {
			seeds = 1 // only for the report's charts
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

func (t *trial) note(m *model, runs []report.Run) {
	for _, r := range runs {
		if missed := drillverdict.Missed(r.Result, string(m.name)); missed != "" {
			t.worst = r
			t.isClose = m.heldInAny(runs)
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
