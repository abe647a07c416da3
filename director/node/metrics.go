package node

import (
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/whatif"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
)

// metrics are the director's metrics. Their cardinality is bounded, because region and model label values come only
// from authenticated fleet members.
type metrics struct {
	plans    prometheus.Counter
	built    prometheus.Gauge
	moved    prometheus.Gauge
	broken   prometheus.Counter
	cutOff   prometheus.Gauge
	verdict  *prometheus.GaugeVec
	planned  func(*director.Table, director.Latency)
	spilling prometheus.Counter
	unsaved  prometheus.Counter
	probes   *prometheus.CounterVec

	risks riskGauges
}

// riskGauges export what the worst loss of one region would do to each model.
type riskGauges struct {
	shortfall, unproven *prometheus.GaugeVec
	models              []core.ModelName
}

func (g *riskGauges) set(t *director.Table, risks map[core.ModelName]whatif.Risk) {
	if models := t.Models(); !slices.Equal(models, g.models) { // drop the series of removed models
		g.models = models
		g.shortfall.Reset()
		g.unproven.Reset()
	}
	for _, m := range g.models {
		var unproven float64
		if risks[m].IsUnproven {
			unproven = 1
		}
		g.shortfall.WithLabelValues(string(m)).Set(risks[m].Shortfall)
		g.unproven.WithLabelValues(string(m)).Set(unproven)
	}
}

func newMetrics(r *prometheus.Registry) *metrics {
	factory := promauto.With(r)
	m := &metrics{
		plans: factory.NewCounter(prometheus.CounterOpts{Name: "rhumb_director_plans_total", Help: "Routing plans computed."}),
		built: factory.NewGauge(prometheus.GaugeOpts{
			Name: "rhumb_director_geo_built_timestamp_seconds", Help: "Build time of the GeoIP database, in seconds since the Unix epoch."}),
		moved: factory.NewGauge(prometheus.GaugeOpts{
			Name: "rhumb_director_moved_networks", Help: "Client networks routed by measured RTT instead of their GeoIP location."}),
		broken: factory.NewCounter(prometheus.CounterOpts{
			Name: "rhumb_director_plans_failed_total", Help: "Planning attempts that failed, leaving the previous plan in use."}),
		cutOff: factory.NewGauge(prometheus.GaugeOpts{
			Name: "rhumb_director_cut_off", Help: "1 while the director reaches no region and answers from its last view of the fleet."}),
		verdict: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "rhumb_director_region_state", Help: "Health of a region: 1 for its current state, 0 for the others."}, []string{"region", "state"}),
		unsaved: factory.NewCounter(prometheus.CounterOpts{
			Name: "rhumb_director_state_saves_failed_total", Help: "Failed writes of the state file, usage totals or journal, including decisions dropped from the journal."}),
		probes: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_director_probes_total", Help: "Probes of a region's endpoint, by reply: account (status signed by the region's agent), live (response to a probe that needed no status), stranger (any other response), silence (no response).",
		}, []string{"region", "reply"}),
		spilling: factory.NewCounter(prometheus.CounterOpts{
			Name: "rhumb_director_spill_rows_sent_total", Help: "Messages that told a region's agents which other regions may take their excess requests."}),
	}
	m.risks.shortfall = factory.NewGaugeVec(prometheus.GaugeOpts{
		Name: "rhumb_director_failover_shortfall_slots",
		Help: "Load of the recorded peak for which slots, throughput or caches would be lacking after the worst loss of one region, in slots. It leaves out load that only one region may serve, and is 0 while capacity is unproven.",
	}, []string{"model"})
	m.risks.unproven = factory.NewGaugeVec(prometheus.GaugeOpts{
		Name: "rhumb_director_failover_unproven",
		Help: "1 if the pods have not shown whether they have room for the recorded peak after the worst loss of one region.",
	}, []string{"model"})
	planned := factory.NewGaugeVec(prometheus.GaugeOpts{
		Name: "rhumb_director_planned_load_slots", Help: "Load that the plan expects in a region, in slots."}, []string{"region", "model"})
	capacity := factory.NewGaugeVec(prometheus.GaugeOpts{
		Name: "rhumb_director_capacity_slots", Help: "Usable capacity of a region in the plan, in slots."}, []string{"region", "model"})
	failing := factory.NewGaugeVec(prometheus.GaugeOpts{
		Name: "rhumb_director_failing_ratio",
		Help: "1 while a region's pods fail or stall requests for a model. It falls to 0 as they recover.",
	}, []string{"region", "model"})
	slowdown := factory.NewGaugeVec(prometheus.GaugeOpts{
		Name: "rhumb_director_slowdown_seconds",
		Help: "What plans add to a region's RTT because its first tokens or whole responses are slow for like requests.",
	}, []string{"region", "model"})
	ignoredRTTs := factory.NewGaugeVec(prometheus.GaugeOpts{
		Name: "rhumb_director_region_doubted",
		Help: "1 if a region's client RTTs are ignored as impossibly low, because a load balancer terminates client connections or the region's location is wrong.",
	}, []string{"region"})
	var lastKey string
	m.planned = func(t *director.Table, by director.Latency) {
		m.plans.Inc()
		if now := fmt.Sprintf("%q %q", regionNames(t), t.Models()); now != lastKey { // drop the series of removed regions and models
			lastKey = now
			m.verdict.Reset()
			planned.Reset()
			capacity.Reset()
			failing.Reset()
			slowdown.Reset()
			ignoredRTTs.Reset()
		}
		for i, p := range t.Regions {
			ignoredRTTs.WithLabelValues(string(p.ID)).Set(indicator(rttsIgnored(by, p.ID)))
			for s := director.Ready; s <= director.Lost; s++ {
				m.verdict.WithLabelValues(string(p.ID), s.String()).Set(indicator(p.Verdict.State == s))
			}
			for name, s := range t.Services {
				if name != core.Apex {
					planned.WithLabelValues(string(p.ID), string(name)).Set(float64(s.Supply[i].Planned) / 1000)
					capacity.WithLabelValues(string(p.ID), string(name)).Set(float64(s.Supply[i].Capacity) / 1000)
					failing.WithLabelValues(string(p.ID), string(name)).Set(fraction(s.Supply[i].Failing))
					slowdown.WithLabelValues(string(p.ID), string(name)).Set(s.Supply[i].Slowdown.Duration().Seconds())
				}
			}
		}
	}
	return m
}

// trackPlaces makes the sweeper delete the DNS counters of regions that have left the plan.
func (n *Node) trackPlaces(sweeper *metricseries.Sweeper, answers metricseries.Vec) {
	sweeper.Define("place", func(name string) bool { return n.loop.state.Load().table.Place(core.RegionID(name)) != nil })
	sweeper.Track(answers)
}

func indicator(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

var accessProblemsDesc = prometheus.NewDesc("rhumb_director_access_problems",
	"Warnings about API keys and model routes, by problem: keys or routes (live agents differ), uncovered (agents that cannot apply operators' changes), unsaved (members that cannot save them), conflict (concurrent changes).", []string{"problem"}, nil)

// accessMetrics exports the number of problems of each kind.
type accessMetrics struct {
	problems func() map[accessProblem][]string
}

// Describe implements [prometheus.Collector].
func (accessMetrics) Describe(out chan<- *prometheus.Desc) { out <- accessProblemsDesc }

// Collect implements [prometheus.Collector].
func (m accessMetrics) Collect(out chan<- prometheus.Metric) {
	found := m.problems()
	for _, p := range accessProblemKinds {
		out <- prometheus.MustNewConstMetric(accessProblemsDesc, prometheus.GaugeValue, float64(len(found[p])), string(p))
	}
}
