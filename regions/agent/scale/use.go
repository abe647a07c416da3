package scale

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// An autoscaler samples the demand, so it misses the requests between its polls, and would remove the last pod of a model that is
// in use. Demand therefore stays above zero for a time after each request.
const (
	// InUseFor is how long a model is in use after its last request. It spans the ordinary intervals of polls and scrapes.
	InUseFor = 5 * time.Minute

	// inUseDemand is the least demand for a model in use, in slots and in pods. It is the smallest quantity that Kubernetes
	// does not round to zero, so the sum over a region's agents asks for no second pod.
	inUseDemand core.MilliSlots = 1
)

// use records when a model last had a request.
type use struct {
	arrivals uint64
	until    time.Time // the end of the use; zero once that has passed
}

// next returns the record at now. arrivals is the model's count of requests, and isBusy says that one has not ended.
func (u use) next(now time.Time, arrivals uint64, isBusy bool) use {
	switch hasArrivals := arrivals > 0 && arrivals != u.arrivals; { // the count begins again if the model was removed
	case hasArrivals || isBusy:
		return use{arrivals, now.Add(InUseFor)}
	case now.Before(u.until):
		return use{arrivals, u.until}
	default:
		return use{arrivals: arrivals}
	}
}

// least returns the lower bound of the model's demand.
func (m *Model) least() core.MilliSlots {
	if m.use.until.IsZero() && !m.mayBeInUse {
		return 0
	}
	return inUseDemand
}

// noteUse records which models are in use. f.Models must be parallel to statuses, and previous may be nil.
//
// A new agent cannot know when the last request was, so at first it takes every model with a working pod to be in use. That keeps
// pods, but starts none. A model that is no longer listed stays in f while it is in use, since only its demand brings a pod back.
func (f *Facts) noteUse(statuses []core.ModelStatus, previous *Facts, unwanted []core.ModelName) {
	f.started = f.At
	before := map[core.ModelName]use{}
	if previous != nil {
		f.started = previous.started
		for i := range previous.Models {
			before[previous.Models[i].Name] = previous.Models[i].use
		}
	}
	isNew := f.At.Sub(f.started) < InUseFor
	for i := range statuses {
		m := &f.Models[i]
		m.use = before[m.Name].next(f.At, statuses[i].Arrivals, m.requestsHere(0) > 0 || m.SpilledOut > 0)
		m.mayBeInUse = isNew && statuses[i].Pods.Taking() > 0
		delete(before, m.Name)
	}
	for name, u := range before {
		if f.At.Before(u.until) && !slices.Contains(unwanted, name) {
			f.Models = append(f.Models, Model{Name: name, use: u})
		}
	}
}
