package proxy

import (
	"context"
	"maps"
	"sync"

	"github.com/rhumb-lb/rhumb/regions"
)

// flights are the attempts under way at each pod.
type flights struct {
	mu  sync.Mutex
	at  map[regions.Seat]map[*attempt]struct{}
	out map[regions.Seat]bool // pods that are out
}

func (f *flights) begin(a *attempt) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := a.seat()
	if f.at == nil {
		f.at, f.out = map[regions.Seat]map[*attempt]struct{}{}, map[regions.Seat]bool{}
	}
	if f.at[s] == nil {
		f.at[s] = map[*attempt]struct{}{}
	}
	f.at[s][a] = struct{}{}
	if f.out[s] {
		a.vigil.Abandon(true)
	}
}

func (f *flights) end(a *attempt) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := a.seat()
	delete(f.at[s], a)
	if len(f.at[s]) == 0 {
		delete(f.at, s)
	}
}

// PodOut says whether a pod is out for a model: it does not answer any more. Requests
// on it that can go on elsewhere do so once it has been silent for a while; those that
// still move stay.
func (p *Proxy) PodOut(pod regions.PodID, model regions.ModelName, out bool) {
	f, s := &p.flights, regions.Seat{Pod: pod, Model: model}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.at == nil {
		f.at, f.out = map[regions.Seat]map[*attempt]struct{}{}, map[regions.Seat]bool{}
	}
	if f.out[s] == out {
		return
	}
	if out {
		f.out[s] = true
	} else {
		delete(f.out, s)
	}
	for a := range f.at[s] {
		a.vigil.Abandon(out)
	}
}

// Keep forgets pods that are out and not among those that there are.
func (p *Proxy) Keep(pods []regions.Pod) {
	there := map[regions.PodID]bool{}
	for _, pod := range pods {
		there[pod.ID] = true
	}
	p.flights.mu.Lock()
	defer p.flights.mu.Unlock()
	maps.DeleteFunc(p.flights.out, func(s regions.Seat, _ bool) bool { return !there[s.Pod] })
}

// resting are the streams of calls that wait for their client.
type resting struct {
	mu   sync.Mutex
	over bool
	ends map[*stream]context.CancelCauseFunc
}

// begin takes in one, which end ends; done takes it out.
func (r *resting) begin(s *stream, end context.CancelCauseFunc) (done func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.over {
		end(errDismissed)
	}
	if r.ends == nil {
		r.ends = map[*stream]context.CancelCauseFunc{}
	}
	r.ends[s] = end
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.ends, s)
	}
}

func (r *resting) dismiss() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.over = true
	for _, end := range r.ends {
		end(errDismissed)
	}
}
