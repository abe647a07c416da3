package probe

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

const (
	// jitter is the maximum fraction by which a probe interval is shortened. It
	// desynchronizes pods within a few seconds. Probes are never delayed, so
	// detection time bounds still hold.
	jitter = 0.1

	// askedSpacing is the least time from one round to the next that [Runner.Check] starts. Clients can cause such
	// calls at will.
	askedSpacing = 100 * time.Millisecond
)

// Runner probes pods and tracks their states. Each pod has its own goroutine, which checks all its models in one
// round at a time, so a slow pod does not delay the others.
type Runner struct {
	options   Options
	metrics   *metrics
	canarySem chan struct{} // limits concurrent canaries
	added     chan struct{} // signals new entries in fresh; capacity 1

	mu      sync.Mutex // guards the fields below; acquire before watch.mu
	watches map[core.PodID]*watch
	fresh   []func(context.Context) // loops not yet started
}

// NewRunner returns a runner. Probing starts with [Runner.Run].
func NewRunner(o Options) *Runner {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.OnChange == nil {
		o.OnChange = func(core.PodID, core.ModelName, core.PodState, core.PodState, string) {}
	}
	if o.OnChecks == nil {
		o.OnChecks = func(core.PodID, core.ModelName, verdict.Checks) {}
	}
	if o.OnSuspect == nil {
		o.OnSuspect = func(core.PodID, core.ModelName, bool) {}
	}
	d := DefaultOptions()
	o.CanaryConcurrency = cmp.Or(max(0, o.CanaryConcurrency), d.CanaryConcurrency)
	o.CanaryTimeout = cmp.Or(max(0, o.CanaryTimeout), d.CanaryTimeout)
	return &Runner{
		options: o, metrics: newMetrics(o.Registry),
		canarySem: make(chan struct{}, o.CanaryConcurrency),
		added:     make(chan struct{}, 1),
		watches:   map[core.PodID]*watch{},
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
		for _, loop := range fresh {
			all.Go(func() { loop(ctx) })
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
func (r *Runner) SetPods(pods []core.Pod) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.watches
	r.watches = make(map[core.PodID]*watch, len(pods))
	for _, pod := range pods {
		if r.watches[pod.ID] != nil {
			continue // duplicate ID, which discovery rejects; keep the first
		}
		w := old[pod.ID]
		if w != nil && w.sameServer(&pod) {
			delete(old, pod.ID)
		} else {
			w = newWatch(pod.ID)
			r.fresh = append(r.fresh, func(ctx context.Context) { r.watch(ctx, w) })
		}
		r.watches[pod.ID] = w
		r.setPodLocked(w, pod)
	}
	for _, w := range old {
		r.setPodLocked(w, core.Pod{})
		close(w.ended)
	}
	wakeup.Notify(r.added)
}

// setPodLocked updates a watch, and starts or ends what belongs to the models that it gains or loses.
func (r *Runner) setPodLocked(w *watch, pod core.Pod) {
	added, removed := w.setPod(pod)
	for _, m := range removed {
		r.metrics.forget(w.id, m.name)
	}
	if r.options.Canary == nil || r.options.Policy.Canary <= 0 {
		return
	}
	for _, m := range added {
		r.fresh = append(r.fresh, func(ctx context.Context) { r.runCanaries(ctx, w, m) })
	}
}

func (r *Runner) find(id core.PodID) *watch {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.watches[id]
}

// Observe records a client request's observation of a pod: a connection that
// was refused, closed or timed out, or a request that was lost, aborted or
// served. Do not report error responses or slow requests. Unknown pods are
// ignored.
func (r *Runner) Observe(obs core.Observation) {
	w := r.find(obs.Pod)
	if w == nil {
		return
	}
	r.apply(w, w.backend(obs.Model), obs)
	if obs.Kind != core.SawServed { // the common case, which never makes a probe due
		wakeup.Notify(w.wake)
	}
}

// Check starts a round of checks on a pod, and returns when its results have been reported, the pod is removed or ctx
// is done. Concurrent calls share a round. A round that is already running does not count.
func (r *Runner) Check(ctx context.Context, pod core.PodID) {
	w := r.find(pod)
	if w == nil {
		return
	}
	select {
	case <-w.askForRound():
	case <-w.ended:
	case <-ctx.Done():
	}
}

// watch runs a pod's rounds whenever they are due.
func (r *Runner) watch(ctx context.Context, w *watch) {
	var followers sync.WaitGroup
	defer followers.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	roundEnded := make([]chan struct{}, len(r.options.After))
	for i, work := range r.options.After {
		roundEnded[i] = make(chan struct{}, 1)
		followers.Go(func() { follow(ctx, roundEnded[i], w.id, work) })
	}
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
		if wait := time.Until(w.due(r.options.Policy, probed, early)); wait > 0 {
			timer.Reset(wait)
			continue
		}
		wait := r.postponement(w, probed, early)
		if wait <= 0 {
			probed, early = time.Now(), rand.Float64()*jitter
			r.round(ctx, w, probed)
			wait = time.Until(w.due(r.options.Policy, probed, early))
		}
		for _, c := range roundEnded {
			wakeup.Notify(c)
		}
		timer.Reset(wait)
	}
}

// follow calls work after each signal until ctx is done.
func follow(ctx context.Context, signal <-chan struct{}, pod core.PodID, work func(context.Context, core.PodID)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-signal:
			work(ctx, pod)
		}
	}
}

// round checks a pod once.
func (r *Runner) round(ctx context.Context, w *watch, began time.Time) {
	pod, backends, awaited := w.beginRound()
	r.options.Round(ctx, pod, func(model core.ModelName, observed core.ObservationKind) {
		if ctx.Err() != nil {
			return // the result reflects the agent's shutdown, not the pod's health
		}
		took := time.Since(began)
		r.metrics.seconds.WithLabelValues(string(model)).Observe(took.Seconds())
		r.apply(w, backends[model], core.Observation{Pod: w.id, Model: model, Kind: observed, Took: took})
	})
	if awaited != nil {
		close(awaited)
	}
}

// apply records an observation from a probe or a request. It does nothing if m is nil.
func (r *Runner) apply(w *watch, m *backend, obs core.Observation) {
	r.step(w, m, obs, r.options.Policy.Step, func(obs core.Observation) {
		var series *prometheus.Counter
		switch obs.Kind {
		case core.SawServed:
			series = &m.served
		case core.SawReady:
			series = &m.ready
		default:
			series = new(prometheus.Counter)
		}
		if *series == nil {
			*series = r.metrics.observed(obs)
		}
		(*series).Inc()
	})
}

// step advances m's state with the given transition function and reports any
// change.
func (r *Runner) step(w *watch, m *backend, obs core.Observation, by func(State, core.Observation, time.Time) State, count func(core.Observation)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if m == nil || m.stopped {
		return
	}
	count(obs)
	if obs.Kind == 0 {
		r.options.Logger.Debug("probe was inconclusive", "pod", w.id, "model", m.name)
		return
	}
	old, first := m.state, !m.seen
	m.state, m.seen = by(old, obs, time.Now()), true
	if suspect := m.state.Suspect(); suspect != old.Suspect() {
		defer r.options.OnSuspect(w.id, m.name, suspect) // last, so that a dead pod never looks healthy
	}
	if checks := m.state.Checks(); first || checks != old.Checks() {
		r.options.OnChecks(w.id, m.name, checks)
	}
	from, to, why := old.Pod(), m.state.Pod(), m.state.Why()
	if from == to && !first {
		return
	}
	if from != to {
		r.metrics.changes.WithLabelValues(string(m.name), string(w.id), to.String()).Inc()
	}
	was := from.String()
	if first {
		was = "new"
	}
	r.options.Logger.Info("pod state changed", "pod", w.id, "model", m.name, "from", was, "to", to, "why", why)
	r.options.OnChange(w.id, m.name, from, to, why)
}
