package proxy

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/rhumb-lb/rhumb/regions"
)

// inFlight tracks the running attempts per pod and model.
type inFlight struct {
	mu  sync.Mutex
	at  map[regions.Seat]map[*attempt]struct{}
	out map[regions.Seat]bool // pods out of rotation
}

func (f *inFlight) begin(a *attempt) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := a.podModel()
	if f.at == nil {
		f.at, f.out = map[regions.Seat]map[*attempt]struct{}{}, map[regions.Seat]bool{}
	}
	if f.at[s] == nil {
		f.at[s] = map[*attempt]struct{}{}
	}
	f.at[s][a] = struct{}{}
	if f.out[s] {
		a.watchdog.Abandon(true)
	}
}

func (f *inFlight) end(a *attempt) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := a.podModel()
	delete(f.at[s], a)
}

// list returns the running attempts of each pod and model that has any.
func (f *inFlight) list() map[regions.Seat][]*attempt {
	f.mu.Lock()
	defer f.mu.Unlock()
	running := map[regions.Seat][]*attempt{}
	for at, attempts := range f.at {
		if len(attempts) > 0 {
			running[at] = slices.Collect(maps.Keys(attempts))
		}
	}
	return running
}

// PodOut records whether a pod is out of rotation for a model. Requests that
// stall on such a pod move to another pod if they can be retried or resumed.
// Requests that make progress stay.
func (p *Proxy) PodOut(pod regions.PodID, model regions.ModelName, out bool) {
	f, s := &p.inFlight, regions.Seat{Pod: pod, Model: model}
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
		holdCauses(f.at[s])
	} else {
		delete(f.out, s)
	}
	for a := range f.at[s] {
		a.watchdog.Abandon(out)
	}
}

// Keep retains the out-of-rotation marks that [Proxy.PodOut] set for the given pods, and deletes the rest.
func (p *Proxy) Keep(pods []regions.Pod) {
	there := map[regions.PodID]bool{}
	for _, pod := range pods {
		there[pod.ID] = true
	}
	p.inFlight.mu.Lock()
	defer p.inFlight.mu.Unlock()
	maps.DeleteFunc(p.inFlight.at, func(_ regions.Seat, running map[*attempt]struct{}) bool { return len(running) == 0 })
	maps.DeleteFunc(p.inFlight.out, func(s regions.Seat, _ bool) bool { return !there[s.Pod] })
}

// idleStreams tracks idle gRPC streams so that shutdown can cancel them.
type idleStreams struct {
	mu   sync.Mutex
	over bool
	ends map[*stream]context.CancelCauseFunc
}

// begin registers a stream's cancel function and returns a function that unregisters it.
func (r *idleStreams) begin(s *stream, end context.CancelCauseFunc) (done func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.over {
		end(errShuttingDown)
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

func (r *idleStreams) dismiss() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.over = true
	for _, end := range r.ends {
		end(errShuttingDown)
	}
}
