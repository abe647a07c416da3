package gateway

import (
	"cmp"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
	"github.com/rhumb-lb/rhumb/regions/tenants/accounts"
)

// otherModel is the label for unknown models, so that clients cannot create label values.
const otherModel = "_other"

type metrics struct {
	requests *prometheus.CounterVec   // route, model, key, code
	duration *prometheus.HistogramVec // route, model
	calls    *prometheus.CounterVec   // route, model, code
	limited  *prometheus.CounterVec   // reason
	declined *prometheus.CounterVec   // model
	// fallbacks counts requests that went to a fallback model or passed over a target, by the name that they asked for.
	fallbacks *prometheus.CounterVec
	// badSpillTokens counts requests with an invalid spillover token.
	badSpillTokens prometheus.Counter
	tokens         *prometheus.CounterVec // key, model, type, source
	skipped        prometheus.Counter
	unsettled      prometheus.Counter

	ended  *metricseries.Cache[endLabels, endSeries]
	counts *metricseries.Cache[tokenLabels, [3]prometheus.Counter] // input, cached, output

	mu        sync.Mutex
	tokenKeys map[string]bool // the values of the key label in tokens; guarded by mu
}

// newMetrics creates the metrics and registers them if reg is not nil.
func newMetrics(reg *prometheus.Registry) *metrics {
	factory := promauto.With(cmp.Or(reg, prometheus.NewRegistry()))
	m := &metrics{
		tokenKeys: map[string]bool{},
		requests: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_gateway_requests_total",
			Help: "Requests by route, model, API key and status. model is empty for routes without a model, and key for unauthenticated requests.",
		}, []string{"route", "model", "key", "code"}),
		calls: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_gateway_grpc_calls_total",
			Help: "gRPC calls by route, model and status (none if the call was aborted). They are also counted in rhumb_gateway_requests_total.",
		}, []string{"route", "model", "code"}),
		duration: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name: "rhumb_gateway_request_duration_seconds",
			Help: "Time from receiving a request's headers to the end of its response.",
			// The buckets range from a health check to a long generation.
			Buckets:                         []float64{.005, .025, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 180, 600},
			NativeHistogramBucketFactor:     1.1,
			NativeHistogramMaxBucketNumber:  160,
			NativeHistogramMinResetDuration: time.Hour,
		}, []string{"route", "model"}),
	}
	m.limited = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_gateway_limited_total",
		Help: "Requests refused under the fleet-wide limits of their API key or team, by reason: limit-requests, limit-streams, limit-tokens, " +
			"limit-daily-tokens, limit-monthly, limit-reserved, no-price or unknown-team.",
	}, []string{"reason"})
	m.fallbacks = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_gateway_fallbacks_total",
		Help: "Requests sent to a fallback model, or to another target of a split because theirs had no pods, by the model name that the client used.",
	}, []string{"model"})
	m.declined = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_gateway_spillover_declined_total",
		Help: "Spillover requests returned to their region because no pod could take them. They are not failures, and rhumb_gateway_requests_total and rhumb_proxy_requests_total omit them.",
	}, []string{"model"})
	m.badSpillTokens = factory.NewCounter(prometheus.CounterOpts{
		Name: "rhumb_gateway_strangers_total",
		Help: "Spillover requests rejected because their token was invalid, expired or reused.",
	})
	m.tokens = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_gateway_tokens_total",
		Help: "Tokens by API key, model, type (input, cached or output) and source (engine or estimate). Cached tokens are also counted as input. " +
			"Only the agent that accepted the client counts a request.",
	}, []string{"key", "model", "type", "source"})
	m.skipped = factory.NewCounter(prometheus.CounterOpts{
		Name: "rhumb_gateway_records_skipped_total",
		Help: "Refused requests that got no record because too many were refused in the same second.",
	})
	m.unsettled = factory.NewCounter(prometheus.CounterOpts{
		Name: "rhumb_usage_background_lost_total",
		Help: "Background responses whose token counts could not be fetched from their pod. They are billed by an estimate, which may lack their output.",
	})
	m.ended = metricseries.NewCache(func(l endLabels) endSeries {
		return endSeries{m.requests.WithLabelValues(l.route, l.model, l.key, strconv.Itoa(l.status)), m.duration.WithLabelValues(l.route, l.model)}
	})
	m.counts = metricseries.NewCache(func(l tokenLabels) (counters [3]prometheus.Counter) {
		for i, kind := range [...]string{"input", "cached", "output"} {
			counters[i] = m.tokens.WithLabelValues(l.key, l.model, kind, l.source)
		}
		return counters
	})
	return m
}

type endLabels struct {
	route, model, key string
	status            int
}

type endSeries struct {
	requests prometheus.Counter
	duration prometheus.Observer
}

type tokenLabels struct{ key, model, source string }

// maxTokenKeys bounds the keys that have their own series of tokens, up to six for each model.
// Further keys share the label otherKey.
const (
	maxTokenKeys = 1000
	otherKey     = "_other"
)

// tokenKey returns the key label for the token counters.
func (m *metrics) tokenKey(key string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.tokenKeys) < maxTokenKeys {
		m.tokenKeys[key] = true
	} else if !m.tokenKeys[key] {
		return otherKey
	}
	return key
}

func (m *metrics) countTokens(key, model string, t usage.Tokens) {
	key = m.tokenKey(key)
	source := "engine"
	if t.Estimated {
		source = "estimate"
	}
	if t.CachedEstimated {
		m.counts.Get(tokenLabels{key, model, "estimate"})[1].Add(float64(t.Cached))
		t.Cached = 0
	}
	counters := m.counts.Get(tokenLabels{key, model, source})
	for i, n := range [...]int64{t.Input, t.Cached, t.Output} {
		counters[i].Add(float64(n))
	}
}

func (m *metrics) observe(route, model, key string, status int, took time.Duration) {
	s := m.ended.Get(endLabels{route, model, key, status})
	s.requests.Inc()
	s.duration.Observe(took.Seconds())
}

// maxBudgetKeys bounds the keys in budgetUsed.
const maxBudgetKeys = 100

var budgetUsed = prometheus.NewDesc("rhumb_budget_used_ratio",
	"Share of a monthly limit (budget or tokens_per_month) that the fleet has used, for each team and for the 100 fullest keys. kind is team or key.",
	[]string{"kind", "name", "limit"}, nil)

// budgetMetrics reads the monthly limits at each scrape, so that they fall to zero when the month ends.
type budgetMetrics struct{ g *Gateway }

func (budgetMetrics) Describe(to chan<- *prometheus.Desc) { to <- budgetUsed }

func (m budgetMetrics) Collect(to chan<- prometheus.Metric) {
	g := m.g
	ratios := map[[3]string]float64{}
	add := func(kind, name string, limits []usage.Limit) {
		for _, l := range limits {
			labels := [...]string{kind, name, l.Name}
			ratios[labels] = max(ratios[labels], float64(l.Used)/float64(l.Limit))
		}
	}
	for name, team := range g.policy.Load().book.Teams {
		add("team", name, g.accounts.UsedThisMonth(g.opts.Now(), accounts.Account{Name: name, IsTeam: true, Limits: team.Limits}))
	}
	for _, k := range (usage.Filter{Limit: maxBudgetKeys}).SelectKeys(g.keyLimits("", nil, g.accounts.UsedThisMonth)) {
		add("key", keyring.LabelOf(k.Key), k.Limits)
	}
	for labels, ratio := range ratios {
		to <- prometheus.MustNewConstMetric(budgetUsed, prometheus.GaugeValue, ratio, labels[:]...)
	}
}
