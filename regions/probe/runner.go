package probe

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/regions"
)

// jitter is the maximum fraction by which a probe interval is shortened. It
// desynchronizes pods within a few seconds. Probes are never delayed, so
// detection time bounds still hold.
const jitter = 0.1

// Runner probes pods and tracks their states. Each pod and model has its own
// goroutine with one probe at a time, so a slow pod does not delay the others.
type Runner struct {
	options   Options
	prober    Prober
	metrics   *metrics
	probeSem  chan struct{} // limits concurrent probes
	canarySem chan struct{} // limits concurrent canaries
	added     chan struct{} // signals new entries in fresh; capacity 1

	mu      sync.Mutex // guards the fields below; acquire before watch.mu
	watches map[regions.Seat]*watch
	fresh   []*watch // not yet started
}

// watch holds the probe loop's state for one model on one pod.
type watch struct {
	key   regions.Seat
	wake  chan struct{} // signals that the state may have changed; capacity 1
	ended chan struct{}

	mu      sync.Mutex // guards the fields below and serializes OnChange
	pod     regions.Pod
	state   State
	seen    bool
	stopped bool
	served  prometheus.Counter // the series that every request updates; nil before the first
}

// NewRunner returns a runner that uses prober. Probing starts with
// [Runner.Run].
func NewRunner(o Options, prober Prober) *Runner {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.OnChange == nil {
		o.OnChange = func(regions.PodID, regions.ModelName, regions.PodState, regions.PodState, string) {}
	}
	if o.OnSuspect == nil {
		o.OnSuspect = func(regions.PodID, regions.ModelName, bool) {}
	}
	if o.Concurrency <= 0 {
		o.Concurrency = DefaultOptions().Concurrency
	}
	if o.Timeout <= 0 {
		o.Timeout = DefaultOptions().Timeout
	}
	if o.PortsTimeout <= 0 {
		o.PortsTimeout = DefaultOptions().PortsTimeout
	}
	if o.CanaryConcurrency <= 0 {
		o.CanaryConcurrency = DefaultOptions().CanaryConcurrency
	}
	if o.CanaryTimeout <= 0 {
		o.CanaryTimeout = DefaultOptions().CanaryTimeout
	}
	return &Runner{
		options: o, prober: prober, metrics: newMetrics(o.Registry),
		probeSem:  make(chan struct{}, o.Concurrency),
		canarySem: make(chan struct{}, o.CanaryConcurrency),
		added:     make(chan struct{}, 1),
		watches:   map[regions.Seat]*watch{},
	}
}

// Run probes pods until ctx is canceled, waits for running probes and returns
// nil. Call it only once.
func (r *Runner) Run(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	for {
		r.mu.Lock()
		fresh := r.fresh
		r.fresh = nil
		r.mu.Unlock()
		for _, w := range fresh {
			all.Go(func() { r.watch(ctx, w) })
			if r.options.Canary != nil && r.options.Policy.Canary > 0 {
				all.Go(func() { r.runCanaries(ctx, w) })
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-r.added:
		}
	}
}

// SetPods replaces the pod set. State is kept while a pod's ID, address and model stay the same; a
// known ID at a new address is a new pod. Pass the new set to the component that handles OnChange
// before calling SetPods.
func (r *Runner) SetPods(pods []regions.Pod) {
	r.mu.Lock()
	defer r.mu.Unlock()
	wanted := make(map[regions.Seat]bool, len(r.watches))
	for _, pod := range pods {
		for _, m := range pod.Models {
			k := regions.Seat{Pod: pod.ID, Model: m.Name}
			wanted[k] = true
			if w := r.watches[k]; w != nil && w.updateIfSame(pod) {
				continue
			} else if w != nil {
				w.end()
			}
			w := &watch{key: k, pod: pod, wake: make(chan struct{}, 1), ended: make(chan struct{})}
			r.watches[k] = w
			r.fresh = append(r.fresh, w)
		}
	}
	for k, w := range r.watches {
		if !wanted[k] {
			w.end()
			delete(r.watches, k)
			r.metrics.forget(k.Pod, k.Model)
		}
	}
	notify(r.added)
}

// Observe records a client request's observation of a pod: a connection that
// was refused, closed or timed out, or a request that was lost, aborted or
// served. Do not report error responses or slow requests. Unknown pods are
// ignored.
func (r *Runner) Observe(obs regions.Observation) {
	r.mu.Lock()
	w := r.watches[regions.Seat{Pod: obs.Pod, Model: obs.Model}]
	r.mu.Unlock()
	if w == nil {
		return
	}
	r.apply(w, obs)
	if obs.Sight != regions.SawServed { // the common case, which never makes a probe due
		notify(w.wake)
	}
}

// watch probes one pod and model whenever it is due.
func (r *Runner) watch(ctx context.Context, w *watch) {
	var probed time.Time
	early := 0.0
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.ended:
			return
		case <-w.wake:
		case <-timer.C:
		}
		pod, state := w.snapshot()
		due := r.options.Policy.Due(state, probed)
		if !probed.IsZero() {
			due = due.Add(-time.Duration(early * float64(due.Sub(probed))))
		}
		if wait := time.Until(due); wait > 0 {
			timer.Reset(wait)
			continue
		}
		select {
		case <-ctx.Done():
			return
		case <-w.ended:
			return
		case r.probeSem <- struct{}{}:
		}
		probed, early = time.Now(), rand.Float64()*jitter
		obs := r.probe(ctx, pod, w.key.Model)
		<-r.probeSem
		if ctx.Err() != nil {
			return // the result reflects the agent's shutdown, not the pod's health
		}
		r.apply(w, obs)
		timer.Reset(0)
	}
}

// probe runs one readiness probe.
func (r *Runner) probe(ctx context.Context, pod regions.Pod, model regions.ModelName) regions.Observation {
	began := time.Now()
	obs := probeWithin(ctx, r.options.Timeout, r.prober, pod, model)
	if obs.Sight == regions.SawReady && r.options.Ports != nil {
		obs = probeWithin(ctx, r.options.PortsTimeout, r.options.Ports, pod, model)
	}
	obs.Pod, obs.Model, obs.Took = pod.ID, model, time.Since(began)
	r.metrics.seconds.WithLabelValues(string(model)).Observe(obs.Took.Seconds())
	return obs
}

func probeWithin(ctx context.Context, timeout time.Duration, p Prober, pod regions.Pod, model regions.ModelName) regions.Observation {
	ctx, cancel := withAdaptiveTimeout(ctx, timeout)
	defer cancel()
	obs := p.Probe(ctx, pod, model)
	if obs.Sight == 0 && errors.Is(context.Cause(ctx), errTimeout) {
		obs.Sight = regions.SawTimeout
	}
	return obs
}

// apply records an observation from a probe or a request.
func (r *Runner) apply(w *watch, obs regions.Observation) {
	r.step(w, obs, r.options.Policy.Step, func(obs regions.Observation) {
		if obs.Sight != regions.SawServed {
			r.metrics.observed(obs).Inc()
			return
		}
		if w.served == nil {
			w.served = r.metrics.observed(obs)
		}
		w.served.Inc()
	})
}

// step advances w's state with the given transition function and reports any
// change.
func (r *Runner) step(w *watch, obs regions.Observation, by func(State, regions.Observation, time.Time) State, count func(regions.Observation)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped {
		return
	}
	count(obs)
	if obs.Sight == 0 {
		r.options.Logger.Debug("probe was inconclusive", "pod", w.key.Pod, "model", w.key.Model)
		return
	}
	old := w.state
	w.state = by(old, obs, time.Now())
	from, to, why := old.Pod(), w.state.Pod(), w.state.Why()
	if suspect := w.state.Suspect(); suspect != old.Suspect() {
		defer r.options.OnSuspect(w.key.Pod, w.key.Model, suspect) // after OnChange, so that a dead pod never looks healthy
	}
	first := !w.seen
	w.seen = true
	if from == to && !first {
		return
	}
	if from != to {
		r.metrics.changed(w.key.Pod, w.key.Model, to)
	}
	was := from.String()
	if first {
		was = "new"
	}
	r.options.Logger.Info("pod state changed", "pod", w.key.Pod, "model", w.key.Model, "from", was, "to", to, "why", why)
	r.options.OnChange(w.key.Pod, w.key.Model, from, to, why)
}

// snapshot returns the current pod and state.
func (w *watch) snapshot() (regions.Pod, State) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pod, w.state
}

// updateIfSame replaces w.pod and returns true if pod is the same server as w.pod.
func (w *watch) updateIfSame(pod regions.Pod) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.pod.SameServer(&pod) {
		return false
	}
	w.pod = pod
	return true
}

// end stops the watch and its callbacks.
func (w *watch) end() {
	w.mu.Lock()
	w.stopped = true
	w.mu.Unlock()
	close(w.ended)
}

// notify signals c without blocking.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
