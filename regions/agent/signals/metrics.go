package signals

import (
	"fmt"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// metrics exports pod readings at collection time. A removed or unresponsive
// pod has no series, rather than a false zero.
type metrics struct {
	signals *Signals
	busy, memory, age, pending, wait,
	waiting, active, kv, slots, info *prometheus.Desc
	failed, unread prometheus.Counter
}

func newMetrics(s *Signals) *metrics {
	pod, model := []string{"pod"}, []string{"pod", "model"}
	return &metrics{
		signals: s,
		busy: prometheus.NewDesc("rhumb_pod_gpu_utilization_ratio",
			"Mean utilization of a pod's GPUs, from 0 to 1, as Triton reports it.", pod, nil),
		memory: prometheus.NewDesc("rhumb_pod_gpu_memory_used_ratio",
			"Fraction of a pod's total GPU memory in use, from 0 to 1, as Triton reports it.", pod, nil),
		age: prometheus.NewDesc("rhumb_pod_metrics_age_seconds",
			"Time since a pod's metrics were last scraped successfully.", pod, nil),
		pending: prometheus.NewDesc("rhumb_pod_pending_requests",
			"Requests in a pod's Triton queue. Excludes those queued inside a backend such as vLLM.", model, nil),
		wait: prometheus.NewDesc("rhumb_pod_queue_wait_seconds",
			"Mean time in a pod's Triton queue of the requests served between the last two scrapes.", model, nil),
		waiting: prometheus.NewDesc("rhumb_pod_waiting_requests",
			"Requests from all senders waiting inside a pod, as reported by its backend or Triton's queue.", model, nil),
		active: prometheus.NewDesc("rhumb_pod_active_requests",
			"Requests from all senders active in a pod, as reported by its backend.", model, nil),
		kv: prometheus.NewDesc("rhumb_pod_kv_cache_utilization_ratio",
			"Fraction of a pod's KV cache in use, from its metrics or the load reports in its response headers.", model, nil),
		slots: prometheus.NewDesc("rhumb_pod_slots",
			"Sequences that a pod can run concurrently, by source of the number: reported, configured, learned or assumed.", []string{"pod", "model", "source"}, nil),
		info: prometheus.NewDesc("rhumb_pod_model_info",
			"Version and configuration hash of a model loaded on a pod. Always 1.", []string{"pod", "model", "version", "config"}, nil),
		failed: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rhumb_pod_scrape_failures_total",
			Help: "Failed scrapes of pod metrics.",
		}),
		unread: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rhumb_pod_load_report_failures_total",
			Help: "Load reports in pod response headers that could not be parsed.",
		}),
	}
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.busy, m.memory, m.age, m.pending, m.wait, m.waiting, m.active, m.kv, m.slots, m.info} {
		out <- d
	}
	m.failed.Describe(out)
	m.unread.Describe(out)
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	m.failed.Collect(out)
	m.unread.Collect(out)
	for _, metric := range m.gauges() {
		out <- metric
	}
}

// gauges returns the readings of every pod.
func (m *metrics) gauges() (all []prometheus.Metric) {
	// Skip a series whose labels are not valid UTF-8 instead of failing the
	// scrape.
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		if metric, err := prometheus.NewConstMetric(d, prometheus.GaugeValue, value, labels...); err == nil {
			all = append(all, metric)
		}
	}
	s := m.signals
	s.mu.Lock()
	watches := s.watches // SetPods replaces the map, and never changes it
	s.mu.Unlock()
	now := s.options.Now()
	for id, w := range watches {
		pod := string(id)
		w.mu.Lock()
		age := max(0, now.Sub(w.at))
		if !w.at.IsZero() {
			gauge(m.age, age.Seconds(), pod)
		}
		if age <= staleAfter && w.page.GPUs > 0 {
			gauge(m.busy, w.page.Utilization, pod)
		}
		if age <= staleAfter && w.page.MemoryTotal > 0 {
			gauge(m.memory, min(1, float64(w.page.MemoryUsed)/float64(w.page.MemoryTotal)), pod)
		}
		for name, model := range w.models {
			m.collectModel(gauge, pod, string(name), new(s.readingLocked(w, name, model, now)))
		}
		w.mu.Unlock()
	}
	return all
}

// collectModel exports one reading. Slots and fingerprint never go stale.
func (m *metrics) collectModel(gauge func(*prometheus.Desc, float64, ...string), pod, name string, r *Reading) {
	f := &r.Facts
	gauge(m.slots, float64(r.Slots), pod, name, r.SlotsSource())
	if f.Fingerprint != (core.Fingerprint{}) {
		gauge(m.info, 1, pod, name, strconv.FormatUint(uint64(f.Fingerprint.Version), 10), fmt.Sprintf("%016x", f.Fingerprint.ConfigHash))
	}
	if r.Pending >= 0 {
		gauge(m.pending, float64(r.Pending), pod, name)
	}
	if r.Wait >= 0 {
		gauge(m.wait, r.Wait.Duration().Seconds(), pod, name)
	}
	if r.Full >= 0 {
		gauge(m.kv, float64(r.Full)/float64(core.Whole), pod, name)
	}
	if m.signals.options.Now().Sub(f.At) > staleAfter { // also true if the pod has never reported
		return
	}
	if f.Waiting >= 0 {
		gauge(m.waiting, float64(f.Waiting), pod, name)
	}
	if f.Active >= 0 {
		gauge(m.active, float64(f.Active), pod, name)
	}
}
