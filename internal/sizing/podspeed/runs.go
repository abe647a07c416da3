package podspeed

import (
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Run is the time that a served request ran on its pod.
type Run struct {
	Ended          time.Time
	Prompt, Answer float64 // tokens
	Cached         float64 // tokens of Prompt, if the engine reports them
	First, Rest    float64 // seconds until the first token, and after it
	// Among is the mean number of requests that the pod ran meanwhile, with this one. FirstAmong covers only First.
	Among, FirstAmong float64
}

// visit is a request's last attempt on a pod.
type visit struct {
	request           *usage.Request
	start, first, end time.Time
}

// Runs finds how the latest requests of one model in one region ran. slots is the most that a pod runs at once, or 0
// if unknown. load is the mean number on a pod, which applies if the records cover too short a time to show it.
func Runs(latest []usage.Request, slots int, load float64) []Run {
	byPod := map[string][]visit{}
	var ends []time.Time
	var stays []time.Duration
	for i := range latest {
		if v, ok := visitOf(&latest[i]); ok {
			byPod[v.request.Pod] = append(byPod[v.request.Pod], v)
			ends = append(ends, v.end)
			stays = append(stays, v.end.Sub(v.start))
		}
	}
	if len(ends) == 0 {
		return nil
	}
	// Requests that ended before the records begin, or that still run, are missing as neighbors.
	slices.Sort(stays)
	from := slices.MinFunc(ends, time.Time.Compare)
	until := slices.MaxFunc(ends, time.Time.Compare).Add(-stays[len(stays)*9/10])
	var counted, assumed []Run
	for _, pod := range slices.Sorted(maps.Keys(byPod)) {
		visits := byPod[pod]
		skipWaiting(visits, slots)
		for _, v := range visits {
			if !v.isWhole() {
				continue
			}
			if v.start.Before(from) || v.end.After(until) {
				assumed = append(assumed, v.run(load, load))
			} else {
				counted = append(counted, v.run(overlap(visits, v.start, v.end), overlap(visits, v.start, v.first)))
			}
		}
	}
	const many = 30 * MinSample
	if len(counted) < MinSample && len(assumed) >= many {
		return assumed
	}
	return counted
}

func visitOf(r *usage.Request) (v visit, found bool) {
	arrived := r.Time.Add(-time.Duration(r.Took))
	for _, s := range r.Steps {
		if s.Pod == "" || s.Pod != r.Pod {
			continue
		}
		end := arrived.Add(time.Duration(s.Start + s.Took))
		if s.Kind == "first-output" {
			v = visit{request: r, start: arrived.Add(time.Duration(s.Start)), first: end}
		}
		v.end = end
	}
	return v, v.request != nil
}

// skipWaiting sorts a pod's visits, and starts each when a slot became free for it.
func skipWaiting(visits []visit, slots int) {
	slices.SortFunc(visits, func(a, b visit) int { return a.start.Compare(b.start) })
	var ends []time.Time // of the earlier visits, in order
	for i := range visits {
		v := &visits[i]
		if slots > 0 && len(ends) >= slots {
			if freed := ends[len(ends)-slots]; freed.After(v.start) {
				v.start = freed
			}
		}
		at, _ := slices.BinarySearchFunc(ends, v.end, time.Time.Compare)
		ends = slices.Insert(ends, at, v.end)
	}
}

// isWhole reports whether the visit produced the whole response, and its start is known.
func (v visit) isWhole() bool {
	return v.request.Outcome == usage.Served && v.request.Resumes == 0 && v.start.Before(v.first)
}

func (v visit) run(among, firstAmong float64) Run {
	r := Run{
		Ended: v.end, Prompt: float64(v.request.Input), Cached: float64(v.request.Cached), Answer: float64(max(1, v.request.Output)),
		First: v.first.Sub(v.start).Seconds(), Among: max(1, among), FirstAmong: max(1, firstAmong),
	}
	whole := v.end.Sub(v.start).Seconds()
	if !v.request.Streamed || r.Answer == 1 {
		r.First = whole / r.Answer
	}
	r.Rest = whole - r.First
	return r
}

// overlap returns the mean number of visits during a period.
func overlap(visits []visit, from, until time.Time) float64 {
	var sum time.Duration
	length := until.Sub(from)
	for _, v := range visits {
		sum += max(0, min(length, v.end.Sub(from))-max(0, v.start.Sub(from)))
	}
	return float64(sum) / float64(max(1, length))
}
