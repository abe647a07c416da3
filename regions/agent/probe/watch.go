package probe

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// watch holds the state of one pod's rounds.
type watch struct {
	id    core.PodID
	wake  chan struct{} // signals that a round may be due; capacity 1
	ended chan struct{}

	mu       sync.Mutex // guards the fields below and all backends, and serializes the callbacks
	pod      core.Pod
	backends map[core.ModelName]*backend // replaced, never modified
	grew     bool                        // a model was added since the last round began
	awaited  chan struct{}               // closed by the next round to begin; nil if there is no waiter
}

// backend holds the state of one model on a pod.
type backend struct {
	name    core.ModelName
	ended   chan struct{}
	state   State
	seen    bool
	stopped bool
	served  prometheus.Counter // the series that every request updates; nil before the first
	ready   prometheus.Counter // likewise for every round
}

func newWatch(id core.PodID) *watch {
	return &watch{id: id, wake: make(chan struct{}, 1), ended: make(chan struct{})}
}

func (w *watch) sameServer(pod *core.Pod) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pod.SameServer(pod)
}

// setPod stores pod and returns the models that it gained and lost. The lost ones get no more callbacks.
func (w *watch) setPod(pod core.Pod) (added, removed []*backend) {
	w.mu.Lock()
	defer w.mu.Unlock()
	backends := make(map[core.ModelName]*backend, len(pod.Models))
	for _, spec := range pod.Models {
		m := w.backends[spec.Name]
		if m == nil {
			m = &backend{name: spec.Name, ended: make(chan struct{})}
			added = append(added, m)
		}
		backends[spec.Name] = m
	}
	for name, m := range w.backends {
		if backends[name] == nil {
			m.stopped = true
			close(m.ended)
			removed = append(removed, m)
		}
	}
	w.pod, w.backends = pod, backends
	if len(added) > 0 {
		w.grew = true
		wakeup.Notify(w.wake)
	}
	return added, removed
}

// backend returns a model's backend, or nil.
func (w *watch) backend(name core.ModelName) *backend {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.backends[name]
}

// snapshot returns the current pod and a model's state.
func (w *watch) snapshot(m *backend) (core.Pod, State) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pod, m.state
}

// askForRound returns a channel that is closed when a round that has not begun yet has ended.
func (w *watch) askForRound() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.awaited == nil {
		w.awaited = make(chan struct{})
		wakeup.Notify(w.wake)
	}
	return w.awaited
}

// due returns when the next round should begin: as soon as any model needs it. probed is the start of the previous
// round, and early the fraction by which to shorten the interval.
func (w *watch) due(p Policy, probed time.Time, early float64) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if probed.IsZero() || w.grew {
		return time.Time{}
	}
	wait := p.Every
	if len(w.backends) > 0 {
		wait = max(p.Every, p.EveryOut)
	}
	for _, m := range w.backends {
		wait = min(wait, p.Due(m.state, probed).Sub(probed))
	}
	wait -= time.Duration(early * float64(wait))
	if w.awaited != nil {
		wait = min(wait, askedSpacing)
	}
	return probed.Add(wait)
}

// isRoutine reports whether only the passing of time calls for the next round: all models are ready and above
// suspicion, and nobody waits for the result.
func (w *watch) isRoutine() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.backends {
		if m.state.Pod() != core.PodReady || m.state.Suspect() {
			return false
		}
	}
	return len(w.backends) > 0 && w.awaited == nil
}

// beginRound returns the pod, its backends and the channel to close after the round, if any.
func (w *watch) beginRound() (core.Pod, map[core.ModelName]*backend, chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	awaited := w.awaited
	w.awaited, w.grew = nil, false
	return w.pod, w.backends, awaited
}
