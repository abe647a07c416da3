package drillexport

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
	"github.com/rhumb-lb/rhumb/internal/sizing/requestrecords"
)

// Recorded returns a model's daily peak, or false if the fleet has none. A standalone gateway records none.
func (f *Fleet) Recorded(model string) (peaks.Model, bool) {
	if i := slices.IndexFunc(f.Peaks.Models, func(m peaks.Model) bool { return m.Name == model }); i >= 0 {
		return f.Peaks.Models[i], true
	}
	return peaks.Model{Name: model}, false
}

// measure returns a model's recorded peak, or else that of its last hour.
func (w *writer) measure(model string) peaks.Model {
	out, ok := w.Recorded(model)
	if ok {
		return out
	}
	latest := requestrecords.Inferences(w.Requests[model], model)
	out.Peak = busiestMinute(w.Histories[model].Points)
	out.Peak.Shape, _ = peaks.ShapeOf(latest)
	if out.Peak.Rate > 0 {
		w.warn("no daily peak of %s is recorded, so its load is that of the last hour, with all keys and the lengths of its latest requests", model)
	}
	for _, r := range w.Overview.Regions {
		for _, m := range r.Models {
			if m.Name != model || m.Pods == 0 {
				continue
			}
			// Without a director's record, slots may be an agent's guess, or include a batch that waits in the pod.
			pool := peaks.Pool{Region: r.ID, Pods: m.Pods, Slots: max(1, *cmp.Or(m.Proven, &m.Slots)/float64(m.Pods)), Unproven: m.Proven != nil}
			var history podspeed.History
			history.Add(w.Overview.Time, pool.Runs(latest, m.InFlight))
			if fit, ok := history.Fit(pool.Slots); ok && fit.Seen < pool.Slots {
				pool.Slots = fit.Seen
				pool.Unproven = true
			}
			pool.Fit(&history, out.Peak.Shape)
			out.Pools = append(out.Pools, pool)
		}
	}
	return out
}

// busiestMinute returns the highest mean rate over a minute.
func busiestMinute(points []adminapi.Point) (most peaks.Peak) {
	for i, first := range points {
		end, _ := slices.BinarySearchFunc(points, first.Time.Add(time.Minute), func(p adminapi.Point, t time.Time) int { return p.Time.Compare(t) })
		var rate float64
		for _, p := range points[i:end] {
			rate += float64(p.Rate) / float64(end-i)
		}
		if rate > most.Rate {
			most = peaks.Peak{At: points[end-1].Time, Rate: max(0.001, rate)}
		}
		if end == len(points) {
			break // later periods are shorter than a minute
		}
	}
	return most
}
