package signals

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
)

// watch holds the scrape state of one pod.
type watch struct {
	turn  chan struct{} // capacity 1: a refresh is running
	ended chan struct{}

	mu        sync.Mutex // guards the fields below and serializes OnFacts
	pod       core.Pod
	page      triton.Metrics
	engines   []core.ModelName // llmEngines of page
	hasKV     bool             // page has the KV cache gauges of a model
	at        time.Time        // last successful scrape; zero if none
	tried     time.Time        // last scrape attempt
	failing   bool
	reportsKV bool // a load report has had the KV cache utilization
	models    map[core.ModelName]*model
	stopped   bool
}

// model holds the data for one model on one pod.
type model struct {
	configured      int // slots set by the operator; 0 if none
	reported        int // slots reported by the pod; 0 if none
	layout          modelconfig.Layout
	layoutFails     bool
	taking          bool
	used            bool // it has had a request since its fingerprint was fetched
	fingerprint     core.Fingerprint
	last            core.Fingerprint // previous fingerprint, to detect a change
	fetched         time.Time        // last fingerprint fetch; zero to fetch immediately
	fetchFailures   int              // consecutive failed fetches, capped at 10
	kvUsage         core.Permille    // from the latest load report
	kvReported      time.Time        // time of that report; zero if none
	published       time.Time
	reportRequested time.Time   // when a load report was last requested
	queues          bool        // the model has been seen to use Triton's queue
	wait            core.Micros // mean queue time between the last two scrapes; -1 if unknown
}

// maxReported caps the counts that a pod reports. It is far above any real
// batch size.
const maxReported = 1 << 16

func newWatch(pod core.Pod) *watch {
	w := &watch{
		turn:   make(chan struct{}, 1),
		ended:  make(chan struct{}),
		models: map[core.ModelName]*model{},
	}
	w.setPodLocked(pod)
	return w
}

// updateIfSame replaces w.pod and returns true if pod is the same server as w.pod.
func (w *watch) updateIfSame(pod core.Pod) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.pod.SameServer(&pod) {
		return false
	}
	if w.pod.Metrics != pod.Metrics {
		w.page, w.at, w.tried, w.failing = triton.Metrics{}, time.Time{}, time.Time{}, false
		w.engines, w.hasKV = nil, false
		for _, m := range w.models {
			m.reported, m.queues, m.wait = 0, false, -1
		}
	}
	w.setPodLocked(pod)
	return true
}

// setPodLocked stores pod and syncs its models.
func (w *watch) setPodLocked(pod core.Pod) {
	w.pod = pod
	next := make(map[core.ModelName]*model, len(pod.Models))
	for _, spec := range pod.Models {
		m := w.models[spec.Name]
		if m == nil {
			m = &model{wait: -1}
		}
		m.configured = max(0, spec.Slots)
		next[spec.Name] = m
	}
	w.models = next
}

// end stops the watch and its callbacks.
func (w *watch) end() {
	w.mu.Lock()
	w.stopped = true
	w.mu.Unlock()
	close(w.ended)
}

// scrape reads the pod's metrics, if it has any and they are due.
func (s *Signals) scrape(ctx context.Context, w *watch) {
	w.mu.Lock()
	pod, tried, failing, reported := w.pod, w.tried, w.failing, w.reportsBusyLocked()
	w.mu.Unlock()
	now := s.options.Now()
	switch {
	case pod.Metrics == (netip.AddrPort{}):
		return
	case tried.IsZero():
	case now.Sub(tried) < s.options.Busy*8/10: // too early for anything but a fingerprint
		return
	case s.options.Pause != nil && now.Sub(tried) < s.options.Pause(pod.ID):
		return
	case now.Sub(tried) < s.options.Idle*9/10 && (failing || !reported && !s.busy(pod.ID)):
		return
	}
	s.readMetrics(ctx, w, pod.Metrics, now)
}

// ScrapeNow reads a pod's metrics ahead of the schedule, unless they are being read, fail, or need [Options.Pause].
func (s *Signals) ScrapeNow(ctx context.Context, pod core.PodID) {
	w := s.find(pod)
	if needsPause := s.options.Pause != nil && s.options.Pause(pod) > 0; w == nil || needsPause {
		return
	}
	select {
	case w.turn <- struct{}{}:
	default:
		return
	}
	defer func() { <-w.turn }()
	w.mu.Lock()
	at, failing := w.pod.Metrics, w.failing
	w.mu.Unlock()
	if at.IsValid() && !failing {
		s.readMetrics(ctx, w, at, s.options.Now())
	}
}

func (s *Signals) readMetrics(ctx context.Context, w *watch, at netip.AddrPort, now time.Time) {
	within, cancel := context.WithTimeout(ctx, s.options.Timeout)
	defer cancel()
	page, err := s.asker.Metrics(within, at)
	if ctx.Err() != nil {
		return // shutting down
	}
	s.applyScrape(w, at, page, err, now)
}

// applyScrape records the result of a scrape that began at now.
func (s *Signals) applyScrape(w *watch, at netip.AddrPort, page triton.Metrics, err error, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped || w.pod.Metrics != at {
		return
	}
	was := w.failing
	w.failing, w.tried = err != nil, now
	switch {
	case w.failing:
		s.metrics.failed.Inc()
		if !was {
			s.options.Logger.Warn("failed to scrape pod metrics", "pod", w.pod.ID, "error", err)
		}
		return
	case was:
		s.options.Logger.Info("pod metrics scrape recovered", "pod", w.pod.ID)
	}
	before, again := w.page, !w.at.IsZero()
	w.page, w.engines, w.at = page, llmEngines(page), now
	w.hasKV = slices.ContainsFunc(w.engines, func(name core.ModelName) bool { return page.Models[name].KV != nil })
	for name, m := range w.models {
		w.applyMetricsLocked(name, m)
		if wait, known := page.Models[name].Wait(before.Models[name]); known && again {
			m.wait = wait
		}
		s.publishLocked(w, name, m, now)
	}
}

// updateSlots applies [Options.ReportedSlots].
func (s *Signals) updateSlots(w *watch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped || s.options.ReportedSlots == nil {
		return
	}
	n := min(s.options.ReportedSlots(w.pod.ID), maxReported)
	for name, m := range w.models {
		if n > 0 && m.reported != n {
			m.reported = n
			s.publishLocked(w, name, m, s.options.Now())
		}
	}
}

// refreshFingerprints fetches the model fingerprints and layouts that are due.
func (s *Signals) refreshFingerprints(ctx context.Context, w *watch) {
	s.markUsed(w)
	now := s.options.Now()
	w.mu.Lock()
	at, id := w.pod.Addr(), w.pod.ID
	due := w.takeDueLocked(now, s.options.Renew)
	w.mu.Unlock()
	for i, name := range due {
		s.refreshLayout(ctx, w, at, name)
		within, cancel := context.WithTimeout(ctx, s.options.Timeout)
		got, err := s.asker.Fingerprint(within, at, name)
		cancel()
		if ctx.Err() != nil {
			w.leaveDue(due[i:])
			return
		}
		s.applyFingerprint(w, id, name, got, err, now)
	}
}

// markUsed applies [Options.InUse].
func (s *Signals) markUsed(w *watch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.options.InUse == nil || len(w.models) <= fewModels {
		return
	}
	for _, name := range s.options.InUse(w.pod.ID) {
		if m := w.models[name]; m != nil {
			m.used = true
		}
	}
}

// fewModels is how many of a KServe pod's models have their descriptions read in one refresh, at up to four requests each.
// A pod with more also has the idle ones renewed more rarely, so that it gets as many requests as one with fewModels.
const fewModels = 16

// takeDueLocked returns the models whose descriptions to read now, those in use first, and records the attempt.
func (w *watch) takeDueLocked(now time.Time, renew time.Duration) []core.ModelName {
	limit, renewIdle := len(w.models), renew
	if w.pod.HTTP.IsValid() && limit > fewModels {
		limit, renewIdle = fewModels, renew*time.Duration(len(w.models))/fewModels
	}
	var used, idle []core.ModelName
	for name, m := range w.models {
		switch isNew := m.fetched.IsZero(); {
		case !m.taking:
		case m.used && (isNew || now.Sub(m.fetched) >= renew):
			used = append(used, name)
		case len(idle) < limit && (isNew || now.Sub(m.fetched) >= renewIdle):
			idle = append(idle, name)
		}
	}
	due := slices.Concat(used, idle)
	due = due[:min(len(due), limit)]
	for _, name := range due {
		w.models[name].fetched = now
	}
	return due
}

// leaveDue makes fingerprints due again after their fetch was canceled. The caller's schedule for a pod ends when the
// pod's addresses change, and another continues with this watch.
func (w *watch) leaveDue(names []core.ModelName) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range names {
		if m := w.models[name]; m != nil {
			m.fetched = time.Time{}
		}
	}
}

// fingerprintRetry is the initial backoff after a failed fingerprint fetch. It
// is short because streams cannot be resumed without a fingerprint.
const fingerprintRetry = time.Second

// applyFingerprint records a fetched fingerprint. A changed one resets the
// reported slot count.
func (s *Signals) applyFingerprint(w *watch, id core.PodID, name core.ModelName, got core.Fingerprint, err error, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.models[name]
	if w.stopped || m == nil {
		return
	}
	if !m.fetched.Equal(now) {
		return // the pod left rotation during the fetch
	}
	if err != nil {
		if m.fetchFailures == 0 {
			s.options.Logger.Warn("failed to fingerprint model; this pod's streams may not be resumable", "pod", id, "model", name, "error", err)
		}
		m.fetched = now.Add(min(fingerprintRetry<<m.fetchFailures, s.options.Renew) - s.options.Renew)
		m.fetchFailures = min(m.fetchFailures+1, 10)
		return
	}
	m.fetchFailures, m.used = 0, false
	if got != m.fingerprint {
		m.last = cmp.Or(m.fingerprint, m.last)
		if m.last != (core.Fingerprint{}) && m.last != got {
			s.options.Logger.Info("model fingerprint changed: its version or configuration differs", "pod", id, "model", name, "from", m.last, "to", got)
			m.reported = 0
		}
		m.fingerprint = got
		s.publishLocked(w, name, m, now)
	}
}
