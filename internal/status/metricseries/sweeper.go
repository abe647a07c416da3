package metricseries

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// Linger is how long the final values of a removed subject stay. Prometheus scrapes once a minute by default.
	Linger     = 65 * time.Second
	sweepEvery = 10 * time.Second
)

// The labels that several components share.
const (
	ModelLabel = "model" // a model, adapter or route
	KeyLabel   = "key"
)

// Vec is a metric with labels, such as a [prometheus.CounterVec].
type Vec interface {
	prometheus.Collector
	Delete(prometheus.Labels) bool
}

// subject is what a series is about, such as one model.
type subject struct{ label, name string }

// Ended holds the subjects whose series have just been deleted.
type Ended map[subject]bool

// Model reports whether a model, adapter or route has ended.
func (e Ended) Model(name core.ModelName) bool { return e[subject{ModelLabel, string(name)}] }

// Key reports whether an API key has ended.
func (e Ended) Key(name string) bool { return e[subject{KeyLabel, name}] }

// Sweeper deletes the series of subjects that no longer exist, once their counts have stood still and their gauges have
// been zero for [Linger]. It reads the metrics themselves, so requests do no work for it. It is safe for concurrent use.
type Sweeper struct {
	removed prometheus.Counter
	started atomic.Bool

	mu      sync.Mutex
	exists  map[string]func(name string) bool // by label
	vecs    []Vec
	onEnd   []func(Ended)
	orphans map[prometheus.Metric]orphan // as of the last sweep
}

// orphan is a series with a subject that no longer exists.
type orphan struct {
	vec     Vec
	labels  prometheus.Labels
	missing []subject
	count   float64   // of a counter or histogram
	inUse   bool      // it is a gauge, and not zero
	since   time.Time // when it was first seen like this
}

// Define says which values of a label exist. The empty value always does, as do all values of an undefined label.
func (s *Sweeper) Define(label string, exists func(name string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.exists[label] = exists
}

// Track adds metrics to sweep.
func (s *Sweeper) Track(vecs ...Vec) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.vecs = append(s.vecs, vecs...)
}

// OnEnd adds a function that frees what is kept for ended subjects, such as the entries of a [Cache].
func (s *Sweeper) OnEnd(forget func(Ended)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.onEnd = append(s.onEnd, forget)
}

// Run sweeps until ctx is done.
func (s *Sweeper) Run(ctx context.Context, now func() time.Time) error {
	s.started.Store(true)
	for wakeup.Sleep(ctx, sweepEvery) {
		s.Sweep(now())
	}
	return nil
}

// Sweep notes which subjects are gone, and ends those that are due.
func (s *Sweeper) Sweep(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.orphans = s.findOrphansLocked(now)
	ended := dueSubjects(s.orphans, now)
	if len(ended) == 0 {
		return
	}
	for _, o := range s.orphans {
		if slices.ContainsFunc(o.missing, func(of subject) bool { return ended[of] }) {
			o.vec.Delete(o.labels)
			s.removed.Inc()
		}
	}
	for _, forget := range s.onEnd { // last, or a cache could take up a series that is about to be deleted
		forget(ended)
	}
}

// dueSubjects returns the missing subjects all of whose series have been at rest for Linger.
func dueSubjects(orphans map[prometheus.Metric]orphan, now time.Time) Ended {
	due, lingering := Ended{}, map[subject]bool{}
	for _, o := range orphans {
		for _, of := range o.missing {
			due[of] = true
			if o.inUse || now.Sub(o.since) < Linger {
				lingering[of] = true
			}
		}
	}
	maps.DeleteFunc(due, func(of subject, _ bool) bool { return lingering[of] })
	return due
}

func (s *Sweeper) findOrphansLocked(now time.Time) map[prometheus.Metric]orphan {
	found := map[prometheus.Metric]orphan{}
	for _, vec := range s.vecs {
		for _, metric := range collect(vec) {
			o, isOrphan := s.readLocked(metric)
			if !isOrphan {
				continue
			}
			o.vec, o.since = vec, now
			if last, known := s.orphans[metric]; known && last.count == o.count && !last.inUse {
				o.since = last.since
			}
			found[metric] = o
		}
	}
	return found
}

func (s *Sweeper) readLocked(metric prometheus.Metric) (o orphan, isOrphan bool) {
	var m dto.Metric
	if metric.Write(&m) != nil {
		return o, false // scrapes report the error
	}
	for _, pair := range m.GetLabel() {
		of := subject{pair.GetName(), pair.GetValue()}
		if exists := s.exists[of.label]; exists != nil && of.name != "" && !exists(of.name) {
			o.missing = append(o.missing, of)
		}
	}
	if len(o.missing) == 0 {
		return o, false
	}
	o.labels = prometheus.Labels{}
	for _, pair := range m.GetLabel() {
		o.labels[pair.GetName()] = pair.GetValue()
	}
	o.count = m.GetCounter().GetValue() + float64(m.GetHistogram().GetSampleCount())
	o.inUse = m.GetGauge().GetValue() != 0
	return o, true
}

// collect returns all series of a metric at once, because no request can add one while they are being collected.
func collect(vec Vec) (all []prometheus.Metric) {
	metrics := make(chan prometheus.Metric, 256)
	go func() {
		defer close(metrics)
		vec.Collect(metrics)
	}()
	for metric := range metrics {
		all = append(all, metric)
	}
	return all
}
