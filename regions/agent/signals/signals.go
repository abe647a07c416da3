// Package signals collects load and capacity data from pods: scraped metrics,
// load reports in response headers, model fingerprints and slot counts. The
// data informs balancing, operators and autoscalers.
package signals

import (
	"context"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
)

const (
	// countsTTL is how long in-flight counts are cached. They only distinguish
	// busy from idle pods, and fetching them takes the pool's lock.
	countsTTL = 500 * time.Millisecond

	// reportInterval rate-limits load reports per pod and model, which could
	// otherwise come with every response.
	reportInterval = 100 * time.Millisecond

	// retryReports is how often a pod that has never sent a load report is asked for one.
	retryReports = time.Minute
)

// Signals scrapes pods and stores the results.
type Signals struct {
	options   Options
	asker     Asker
	metrics   *metrics
	scrapeSem chan struct{} // limits concurrent scrapes

	mu      sync.Mutex // guards the fields below; acquire before watch.mu
	watches map[core.PodID]*watch

	countMu sync.Mutex
	counts  map[core.PodID]int // guarded by countMu
	counted time.Time          // guarded by countMu
}

// New returns a Signals that queries pods through asker. It has no schedule of its own: call
// [Signals.Refresh] for each pod at least every [Options.Busy].
func New(o Options, asker Asker) *Signals {
	o.complete()
	s := &Signals{
		options: o, asker: asker, scrapeSem: make(chan struct{}, o.Concurrency),
		watches: map[core.PodID]*watch{},
	}
	s.metrics = newMetrics(s)
	if o.Registry != nil {
		o.Registry.MustRegister(s.metrics)
	}
	return s
}

// SetPods replaces the pod set. State is kept while a pod's ID and address stay
// the same, and scraped data while its metrics address does too. Call SetPods
// before [Signals.Changed] can be called for the new pods.
func (s *Signals) SetPods(pods []core.Pod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := make(map[core.PodID]*watch, len(pods))
	for _, pod := range pods {
		if next[pod.ID] != nil {
			continue // duplicate ID, which discovery rejects; keep the first
		}
		w := s.watches[pod.ID]
		if w == nil || !w.updateIfSame(pod) {
			w = newWatch(pod)
		}
		next[pod.ID] = w
	}
	for id, old := range s.watches {
		if next[id] != old {
			old.end()
		}
	}
	s.watches = next
}

// Changed records a health state change. The model's fingerprint is due
// when the pod enters rotation. It is cleared when the pod leaves, because the
// pod may return with a different version.
func (s *Signals) Changed(pod core.PodID, model core.ModelName, to core.PodState) {
	w := s.find(pod)
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.models[model]
	if m == nil {
		return
	}
	takes := to.Takes()
	if takes == m.taking {
		return
	}
	m.taking, m.fetched = takes, time.Time{}
	if !takes && m.fingerprint != (core.Fingerprint{}) {
		m.last, m.fingerprint = m.fingerprint, core.Fingerprint{}
		s.publishLocked(w, model, m, s.options.Now())
	}
}

// Heard records a load report from a response header; see [triton.ParseLoad].
// Malformed reports are counted and ignored.
func (s *Signals) Heard(pod core.PodID, model core.ModelName, header string, now time.Time) {
	w := s.find(pod)
	if w == nil {
		return
	}
	load, err := triton.ParseLoad(header)
	if err != nil {
		s.metrics.unread.Inc()
		s.options.Logger.Debug("failed to parse pod load report", "pod", pod, "model", model, "error", err)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.models[model]
	if w.stopped || m == nil || load.KV < 0 {
		return
	}
	m.kvUsage, m.kvReported, w.reportsKV = load.KV, now, true
	if now.Sub(m.published) >= reportInterval {
		// The load report updates only the KV cache utilization. The request counts in f are from
		// the last scrape, so mark them as unreported; otherwise they would get the report's newer
		// timestamp.
		f := w.factsLocked(model, m)
		f.Waiting, f.Active, m.published = -1, -1, now
		s.options.OnFacts(w.pod.ID, model, f)
	}
}

// WantsReport reports whether the next request to a pod should ask for a load report. If it returns
// true, it records the report as requested. Reports are requested sparingly, because Triton
// serializes all of its metrics for each one, and logs errors if the metrics lack TensorRT-LLM's KV
// cache gauges.
func (s *Signals) WantsReport(pod core.PodID, model core.ModelName) bool {
	w := s.find(pod)
	if w == nil {
		return false
	}
	now := s.options.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.models[model]
	if m == nil || !w.pod.HTTP.IsValid() {
		return false
	}
	able := !m.kvReported.IsZero() || w.hasKV
	since := now.Sub(m.reportRequested)
	wanted := able && since >= reportInterval || w.at.IsZero() && since >= retryReports
	if wanted {
		m.reportRequested = now
	}
	return wanted
}

func (s *Signals) find(pod core.PodID) *watch {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.watches[pod]
}

// publishLocked calls OnFacts for a model. The caller holds w.mu.
func (s *Signals) publishLocked(w *watch, name core.ModelName, m *model, now time.Time) {
	m.published = now
	s.options.OnFacts(w.pod.ID, name, w.factsLocked(name, m))
}

// busy reports whether this agent has requests on a pod.
func (s *Signals) busy(id core.PodID) bool {
	if s.options.InFlight == nil {
		return true
	}
	s.countMu.Lock()
	defer s.countMu.Unlock()
	if now := s.options.Now(); s.counts == nil || now.Sub(s.counted) >= countsTTL {
		s.counts, s.counted = s.options.InFlight(), now
	}
	return s.counts[id] > 0
}

// Refresh fetches the metrics and fingerprints of a pod that are due. Calls for one pod take turns, so that
// one does what a canceled one has left.
func (s *Signals) Refresh(ctx context.Context, pod core.PodID) {
	w := s.find(pod)
	if w == nil {
		return
	}
	select {
	case <-ctx.Done():
		return
	case w.turn <- struct{}{}:
	}
	defer func() { <-w.turn }()
	select {
	case <-ctx.Done():
		return
	case <-w.ended:
		return
	case s.scrapeSem <- struct{}{}:
	}
	defer func() { <-s.scrapeSem }()
	s.scrape(ctx, w)
	s.refreshFingerprints(ctx, w)
	s.updateSlots(w)
}
