package proxy

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// otherModel is the label for unknown models, so that clients cannot create label values.
const otherModel = "_other"

type metrics struct {
	counts   requestCounts
	requests *prometheus.CounterVec   // model, end
	ttft     *prometheus.HistogramVec // model
	inFlight *prometheus.GaugeVec     // model
	replays  *prometheus.CounterVec   // model
	spilled  *prometheus.CounterVec   // model, direction
	resumes  *prometheus.CounterVec   // model, result
	moves    *prometheus.CounterVec   // model, result
	errors   *prometheus.CounterVec   // model

	streamTTFT   *prometheus.HistogramVec // model
	spilledBytes *prometheus.CounterVec   // model, peer, direction

	models *metricseries.Cache[core.ModelName, *modelSeries]
}

// modelSeries holds the series of one model that most requests update, to save looking up their labels.
// Each series is created on first use.
type modelSeries struct {
	inFlight         prometheus.Gauge
	served           func() prometheus.Counter
	ttft, streamTTFT func() prometheus.Observer

	firstToken, firstByte overload.Mean // of streams and of other responses; see recordWait
}

// series returns the series of the request's model, which must be known to exist.
func (x *exchange) series() *modelSeries {
	if x.modelSeries == nil {
		x.modelSeries = x.proxy.metrics.models.Get(x.req.Model)
	}
	return x.modelSeries
}

func (m *metrics) newModelSeries(model core.ModelName) *modelSeries {
	label := string(model)
	return &modelSeries{
		inFlight:   m.inFlight.WithLabelValues(label),
		served:     sync.OnceValue(func() prometheus.Counter { return m.requests.WithLabelValues(label, core.EndServed.String()) }),
		ttft:       sync.OnceValue(func() prometheus.Observer { return m.ttft.WithLabelValues(label) }),
		streamTTFT: sync.OnceValue(func() prometheus.Observer { return m.streamTTFT.WithLabelValues(label) }),
	}
}

// newMetrics creates the metrics and registers them if reg is not nil.
func newMetrics(reg *prometheus.Registry) *metrics {
	factory := promauto.With(cmp.Or(reg, prometheus.NewRegistry()))
	m := &metrics{
		requests: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_proxy_requests_total",
			Help: "Proxied requests by model and outcome.",
		}, []string{"model", "end"}),
		ttft: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name: "rhumb_proxy_ttft_seconds",
			Help: "Time from a request being read to the first token of a stream or the first byte of another response, including retries.",
			// The buckets range from a fast embedding to a prompt behind a long
			// queue.
			Buckets:                         []float64{.01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 180, 600},
			NativeHistogramBucketFactor:     1.1,
			NativeHistogramMaxBucketNumber:  160,
			NativeHistogramMinResetDuration: time.Hour,
		}, []string{"model"}),
		inFlight: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "rhumb_proxy_in_flight",
			Help: "Requests in flight on a local pod or in a peer region.",
		}, []string{"model"}),
		replays: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_proxy_replays_total",
			Help: "Retries of requests that failed before any of the response reached the client.",
		}, []string{"model"}),
		spilled: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_proxy_spilled_total",
			Help: "Spillover requests sent to another region (out) or received from one (in).",
		}, []string{"model", "direction"}),
	}
	m.spilledBytes = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_proxy_spilled_bytes_total",
		Help: "Bytes of request bodies sent to another region, and of response bodies received from it, without headers. " +
			"Only the region that spills a request over counts its bytes, and it counts a response when that ends.",
	}, []string{"model", "peer", "direction"})
	m.resumes = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_proxy_resumes_total",
		Help: "Streams whose pod failed, by result: resumed, or the reason they were not.",
	}, []string{"model", "result"})
	m.moves = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_proxy_moves_total",
		Help: "Requests on pods that were about to be stopped, by result: moved, or why they were still there at the deadline.",
	}, []string{"model", "result"})
	m.errors = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_proxy_told_errors_total",
		Help: "Errors that pods reported inside the body of a response with a success status.",
	}, []string{"model"})
	m.streamTTFT = factory.NewHistogramVec(prometheus.HistogramOpts{
		Name: "rhumb_proxy_stream_ttft_seconds",
		Help: "Time from a request being read to the first token of its stream, including queueing and retries. " +
			"It excludes responses that are not streamed, whose first byte comes only after the last token.",
		Buckets: []float64{.025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 180, 600},
	}, []string{"model"})
	m.models = metricseries.NewCache(m.newModelSeries)
	metricseries.SweeperOf(reg).Track(m.requests, m.ttft, m.inFlight, m.replays, m.spilled, m.spilledBytes, m.resumes, m.moves, m.errors, m.streamTTFT)
	return m
}

// forget frees what the proxy keeps for removed models. A request holds on to its modelSeries, so it never lowers
// another gauge than it has raised.
func (p *Proxy) forget(ended metricseries.Ended) {
	p.metrics.models.Forget(ended.Model)
	p.metrics.counts.forget(ended.Model)
	p.inFlight.forget(ended.Model)
	p.local.Forget(ended.Model)
}

// observeTTFT records the time to the first output of a response. isToken is true if that output is
// the first token of a stream.
func (s *modelSeries) observeTTFT(ttft time.Duration, isToken bool) {
	s.ttft().Observe(ttft.Seconds())
	if isToken {
		s.streamTTFT().Observe(ttft.Seconds())
	}
}

// countEnd counts a finished request. Only known models get their own label.
func (x *exchange) countEnd() {
	if x.search.Resorted() {
		return // the exchange with the provider counts
	}
	x.account.Declined = x.declined()
	if x.account.Declined || x.account.IsCheck {
		return
	}
	if x.end == core.EndNotStarted && x.failure.client { // the client left the queue, to which a refusal had returned it
		x.end = core.EndClientGone
	}
	m := x.proxy.metrics
	if !x.known && !x.proxy.local.Pool.HasModel(x.req.Model) && !x.isForwarded() {
		m.requests.WithLabelValues(otherModel, x.end.String()).Inc()
		return
	}
	if x.end == core.EndServed {
		x.series().served().Inc()
	} else {
		m.requests.WithLabelValues(string(x.req.Model), x.end.String()).Inc()
	}
	x.countFailure()
}

// countInBandErrors counts n errors that a pod reported inside a successful
// response.
func (m *metrics) countInBandErrors(model core.ModelName, n int) {
	if n > 0 {
		m.errors.WithLabelValues(string(model)).Add(float64(n))
	}
}

// resumed counts a stream that lost its pod. err is the reason that the stream
// was not resumed, or nil if it was.
func (m *metrics) resumed(model core.ModelName, err error) {
	result := "resumed"
	var refused *resume.RefusalError
	switch {
	case err == nil:
	case errors.As(err, &refused):
		result = string(refused.Reason)
	case errors.Is(err, errNoFingerprint):
		result = "no-fingerprint"
	case errors.Is(err, errNoResume):
		result = "off"
	default:
		result = "spent"
	}
	m.resumes.WithLabelValues(string(model), result).Inc()
}
