package onepool

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// A class is the users of one kind in one place.
type class struct {
	place core.CellID
	kind  string
}

func (c class) String() string { return fmt.Sprintf("%s at %s", c.kind, c.place) }

// An outcome is a request as its client saw it.
type outcome struct {
	simulations.Request
	seconds float64 // a failure costs the client's timeout on top of its duration
}

// outcomes holds the requests of each class that arrived after the warm-up.
type outcomes map[class][]outcome

// addRun adds the requests of a run.
func (o outcomes) addRun(t *testing.T, drill simulations.Drill, policy engine.Rhumb, variant engine.Variant) outcomes {
	t.Helper()
	var world *engine.World
	observer := engine.Observer{
		Begin: func(w *engine.World) { world = w },
		Ended: func(_ uint64, request simulations.Request) {
			took := world.Now() - request.Arrived
			if request.Failed {
				took += drill.Clients.SDK.First
			}
			if c := (class{request.Place, kindOf(request.Load)}); request.Arrived >= drill.Warm {
				o[c] = append(o[c], outcome{request, took.Seconds()})
			}
		},
	}
	if _, err := engine.WatchPaired(t.Context(), &drill, &policy, observer, variant); err != nil {
		t.Fatal(err)
	}
	return o
}

func (o outcomes) classes() []class {
	return slices.SortedFunc(maps.Keys(o), func(a, b class) int { return cmp.Or(cmp.Compare(a.place, b.place), cmp.Compare(a.kind, b.kind)) })
}

func (o outcomes) all() summary {
	return summarize(slices.Concat(slices.Collect(maps.Values(o))...))
}

// helps reports whether at least a twentieth of the requests that a region served came from other places.
func (o outcomes) helps(region int, place core.CellID) bool {
	served, guests := 0, 0
	for c, requests := range o {
		n := summarize(requests).servedBy[region]
		served += n
		if c.place != place {
			guests += n
		}
	}
	return guests > 0 && 20*guests >= served
}

// A summary describes some requests. Its times are in seconds.
type summary struct {
	count, failed, forwarded int
	servedBy                 map[int]int
	mean, p95, firstP95      float64
}

func summarize(requests []outcome) summary {
	s := summary{count: len(requests), servedBy: map[int]int{}}
	if s.count == 0 {
		return s
	}
	var durations, firsts []float64
	for _, r := range requests {
		durations, firsts = append(durations, r.seconds), append(firsts, r.First.Seconds())
		s.mean += r.seconds / float64(s.count)
		s.servedBy[r.Region]++
		if r.Failed {
			s.failed++
		}
		if r.Forwarded {
			s.forwarded++
		}
	}
	slices.Sort(durations)
	slices.Sort(firsts)
	s.p95, s.firstP95 = durations[s.count*95/100], firsts[s.count*95/100]
	return s
}

// over returns the ratio to the slower of two yardsticks, for the mean or the p95, whichever is greater.
func (s summary) over(a, b summary) float64 {
	return max(s.mean/max(a.mean, b.mean), s.p95/max(a.p95, b.p95))
}

func (s summary) String() string {
	return fmt.Sprintf("mean %.2f p95 %.2f first-p95 %.2f, %d requests, %d failed, %d forwarded, by region %v",
		s.mean, s.p95, s.firstP95, s.count, s.failed, s.forwarded, fmt.Sprint(s.servedBy)[len("map"):])
}

// arrivedBetween returns the requests that arrived in a period.
func arrivedBetween(requests []outcome, from, to time.Duration) []outcome {
	return slices.DeleteFunc(slices.Clone(requests), func(r outcome) bool { return r.Arrived < from || r.Arrived >= to })
}
