package fleetdrill

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/regions/usage"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// minSample is the fewest requests from which token lengths are estimated.
const minSample = 10

// load is one model's item in the drill's load.
type load struct {
	model string
	fill  float64
	gpu   string
	shape string // the keys that describe the requests, if they are known
}

// String formats the load as a YAML mapping.
func (l *load) String() string {
	return fmt.Sprintf("{model: %q, fill: %.3f%s}", l.model, max(0.001, l.fill), l.shape)
}

// loads returns the models that had requests in the last hour, by name. Aliases and adapters have none of their own, so
// their pods are not counted twice.
func (w *writer) loads() map[string]*load {
	all := map[string]*load{}
	for _, m := range w.Overview.Models {
		var pods, slots float64
		for _, r := range w.Overview.Regions {
			for _, have := range r.Models {
				if have.Name == m.Model && have.Pods > 0 {
					pods, slots = pods+float64(have.Pods), slots+float64(have.Pods*slotsPerPod(have))
				}
			}
		}
		if pods == 0 {
			w.warn("model %s is left out, because it has no pod in rotation", m.Model)
			continue
		}
		busy := cmp.Or(busiestMinute(w.Histories[m.Model]), m.Load)
		if busy > slots {
			w.warn("model %s had %.0f requests at once for %.0f slots, but a drill can only fill them", m.Model, busy, slots)
		}
		all[m.Model] = &load{model: m.Model, fill: min(1, busy/slots), gpu: simulations.GPUs[0]}
		all[m.Model].fit(w.Requests[m.Model], min(busy, slots)/pods)
	}
	isIdle := func(l *load) bool { return l.fill == 0 && l.shape == "" }
	allIdle := !slices.ContainsFunc(slices.Collect(maps.Values(all)), func(l *load) bool { return !isIdle(l) })
	for _, name := range slices.Sorted(maps.Keys(all)) {
		switch l := all[name]; {
		case allIdle:
			l.fill = 0.5
			w.warn("the fleet was idle for the last hour, so the drill fills half of the slots of %s", name)
		case isIdle(l):
			delete(all, name)
			w.warn("model %s is left out, because it is an alias or adapter, or was idle for the last hour", name)
		case l.shape == "":
			w.warn("too few requests for %s have token counts, so it has the default lengths and GPU", name)
		}
	}
	return all
}

// busiestMinute returns the highest mean over a minute of the requests that ran or waited in all regions.
func busiestMinute(histories []adminapi.History) (most float64) {
	totals := map[int64]float64{} // by the Unix time of a sample
	for _, h := range histories {
		for _, p := range h.Points {
			totals[p.Time.Unix()] += float64(p.InFlight + p.Queued)
		}
	}
	times := slices.Sorted(maps.Keys(totals))
	for i, first := range times {
		minute := times[i:]
		end, _ := slices.BinarySearch(minute, first+60)
		sum := 0.0
		for _, at := range minute[:end] {
			sum += totals[at]
		}
		if most = max(most, sum/float64(end)); end == len(minute) {
			break // later periods are shorter than a minute
		}
	}
	return most
}

// fit sets the lengths of the requests from a sample, and the GPU on which they take most nearly as long when a pod
// runs batch of them at once.
func (l *load) fit(sample []usage.Request, batch float64) {
	sample = slices.DeleteFunc(slices.Clone(sample), func(r usage.Request) bool { return r.Outcome != usage.Served || r.Total() == 0 })
	if len(sample) < minSample {
		return
	}
	prompt := lognormal(sample, func(r *usage.Request) int64 { return r.Input })
	answer := lognormal(sample, func(r *usage.Request) int64 { return r.Output })
	micros := lognormal(sample, func(r *usage.Request) int64 { return time.Duration(r.Took - r.Queue).Microseconds() })
	streams := 0.0
	for _, r := range sample {
		if r.Streamed {
			streams++
		}
	}
	l.shape = fmt.Sprintf(", prompt: {median: %.0f, sigma: %.2f}, answer: {median: %.0f, sigma: %.2f}, streams: %.2f",
		min(prompt.Median, 1e6), prompt.Sigma, min(answer.Median, 1e6), answer.Sigma, streams/float64(len(sample)))
	nearest := math.Inf(1)
	for _, name := range simulations.GPUs {
		kind, _ := gpu.ByName(name) // the name is from the list of kinds
		simulated := kind.Residence(prompt.Median, answer.Median, max(1, batch))
		if off := math.Abs(math.Log(float64(simulated.Microseconds()) / micros.Median)); off < nearest {
			l.gpu, nearest = name, off
		}
	}
}

// lognormal fits a lognormal distribution to a value of the requests. Values below 1 count as 1.
func lognormal(sample []usage.Request, value func(*usage.Request) int64) simulations.Lengths {
	var sum, squares float64
	for i := range sample {
		log := math.Log(float64(max(1, value(&sample[i]))))
		sum, squares = sum+log, squares+log*log
	}
	n := float64(len(sample))
	return simulations.Lengths{Median: math.Exp(sum / n), Sigma: min(4, math.Sqrt(max(0, squares/n-sum*sum/n/n)))}
}
