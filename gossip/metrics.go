package gossip

import (
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// metrics holds the rhumb_gossip_* collectors.
type metrics struct {
	records     *prometheus.CounterVec
	refused     *prometheus.CounterVec
	dropped     *prometheus.CounterVec
	sent        *prometheus.CounterVec
	bytes       *prometheus.CounterVec
	joins       *prometheus.CounterVec
	wants       *prometheus.CounterVec
	recordBytes *prometheus.CounterVec
	ages        prometheus.Histogram
	relayed     prometheus.Counter
	outranked   prometheus.Counter
}

func counter(name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
}

func newMetrics() *metrics {
	return &metrics{
		records:     counter("rhumb_gossip_records_total", "Records received, by kind and result (accepted, known, own, refused, ignored).", "kind", "result"),
		refused:     counter("rhumb_gossip_refused_total", "Records rejected, by reason (malformed, unknown-key, expired, forged, name, role, grant, replayed, too-many, ahead).", "reason"),
		dropped:     counter("rhumb_gossip_dropped_total", "Messages dropped because a queue was full or a send failed, by queue (inbox, states, records, relay, stream, packet, link).", "queue"),
		sent:        counter("rhumb_gossip_sent_total", "Records sent directly to a member, by kind and transport (way: packet, stream or link).", "kind", "way"),
		bytes:       counter("rhumb_gossip_bytes_total", "Bytes on the gossip sockets, by direction (sent, received, or refused by gossip.allow) and transport (way: packet or stream).", "direction", "way"),
		joins:       counter("rhumb_gossip_joins_total", "Attempts to join a member, by result (ok or failed).", "result"),
		wants:       counter("rhumb_gossip_wants_total", "Requests for missed statuses, by result: asked (outgoing), or answered, unanswered or refused (incoming).", "result"),
		recordBytes: counter("rhumb_gossip_record_bytes_total", "Bytes of signed records, by kind and direction (sent or received). Relayed and push/pull records are counted only by the receiver.", "kind", "direction"),
		ages: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "rhumb_gossip_status_reached_age_seconds",
			Help: "Age of an agent's status when the next one arrived. An agent measures only its own region.",
			// For scale: statuses normally arrive 0.5 s apart, an agent counts as silent after 2 s, and
			// a gap of a minute is an outage.
			Buckets: []float64{0.25, 0.5, 0.6, 0.8, 1, 1.2, 1.6, 2, 3, 5, 10, 30, 60},
		}),
		relayed: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rhumb_gossip_relayed_total",
			Help: "Records added to outgoing broadcast packets, including retransmissions.",
		}),
		outranked: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rhumb_gossip_outranked_total",
			Help: "Times this member received a record under its own name that was newer than any it had published. Either it restarted without its saved restart counter (epoch), or another process uses the same name.",
		}),
	}
}

func (m *metrics) countBytes(direction, way string, bytes int) {
	m.bytes.WithLabelValues(direction, way).Add(float64(bytes))
}

// register adds the node's collectors to r. It returns an error rather than panicking on
// duplicates.
func (n *Node) register(r *prometheus.Registry) error {
	m := n.metrics
	for _, c := range []prometheus.Collector{m.records, m.refused, m.dropped, m.sent, m.bytes, m.joins, m.wants, m.recordBytes, m.ages, m.relayed, m.outranked, (*collector)(n)} {
		if err := r.Register(c); err != nil {
			return fmt.Errorf("register gossip metrics: %w", err)
		}
	}
	return nil
}

var (
	ageDesc = prometheus.NewDesc("rhumb_gossip_status_age_seconds",
		"Age of a region's newest status. An agent reports only its own region.", []string{"region"}, nil)
	membersDesc = prometheus.NewDesc("rhumb_gossip_members",
		"Members by role and state (alive, left, dead, refused).", []string{"role", "state"}, nil)
	queueDesc = prometheus.NewDesc("rhumb_gossip_queue_length",
		"Gossip queue length: unprocessed messages (inbox, states, records), pending broadcasts (relay) or members with pending sends (stream).", []string{"queue"}, nil)
	viewsDesc = prometheus.NewDesc("rhumb_gossip_views",
		"Live peers by how their view of membership and overrides compares with this director's: agrees, differs, silent (no response) or new (not polled yet).", []string{"result"}, nil)
)

// collector computes gauges from the node's state at scrape time.
type collector Node

// Describe implements prometheus.Collector.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	ch <- ageDesc
	ch <- membersDesc
	ch <- queueDesc
	ch <- viewsDesc
}

// Collect implements prometheus.Collector. The region label is bounded because every region
// needs a fleet certificate.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	now := c.now()
	c.collectQueues(ch)
	if c.opts.role() == RoleDirector {
		count := map[Accord]int{Agrees: 0, Differs: 0, Silent: 0, Unasked: 0}
		for _, v := range (*Node)(c).Views() {
			count[v.Accord]++
		}
		for result, n := range count {
			ch <- prometheus.MustNewConstMetric(viewsDesc, prometheus.GaugeValue, float64(n), string(result))
		}
	}
	ages := map[core.RegionID]time.Duration{}
	for _, r := range c.store.snapshot().Reports {
		if !(*Node)(c).receivesHeartbeats(r.Status.Region) {
			continue
		}
		age := r.Age(now)
		if have, ok := ages[r.Status.Region]; !ok || age < have {
			ages[r.Status.Region] = age
		}
	}
	for region, age := range ages {
		ch <- prometheus.MustNewConstMetric(ageDesc, prometheus.GaugeValue, age.Seconds(), string(region))
	}
	type kind struct {
		role  Role
		state MemberState
	}
	count := map[kind]int{}
	for _, role := range []Role{RoleAgent, RoleDirector} {
		for _, state := range []MemberState{MemberAlive, MemberLeft, MemberDead, MemberRefused} {
			count[kind{role, state}] = 0
		}
	}
	for _, m := range c.members.all() {
		count[kind{m.Role, m.State}]++
	}
	for k, v := range count {
		ch <- prometheus.MustNewConstMetric(membersDesc, prometheus.GaugeValue, float64(v), string(k.role), string(k.state))
	}
}

// receivesHeartbeats reports whether a region's agents send every status to this member. An agent
// receives other regions' statuses only occasionally, so their age says nothing about health.
func (n *Node) receivesHeartbeats(from core.RegionID) bool {
	return n.opts.role() == RoleDirector || n.opts.region() == from
}

// observeAge records the age that a peer's status reached before being replaced.
func (n *Node) observeAge(of recordKey, region core.RegionID, age time.Duration) {
	if !n.isOwn(of.role, of.origin) && n.receivesHeartbeats(region) {
		n.metrics.ages.Observe(age.Seconds())
	}
}

func (c *collector) collectQueues(ch chan<- prometheus.Metric) {
	c.broadcasts.mu.Lock()
	relayed := c.broadcasts.queue.Len()
	c.broadcasts.mu.Unlock()
	for queue, n := range map[string]int{
		"inbox": len(c.inbox), "states": len(c.states), "records": len(c.records), "relay": relayed, "stream": c.sendQueues.waiting(),
	} {
		ch <- prometheus.MustNewConstMetric(queueDesc, prometheus.GaugeValue, float64(n), queue)
	}
}

// kindName returns the metric label for a kind. All unrecognized kinds map to "unknown".
func kindName(k wire.Kind) string {
	if name, ok := wire.Kind_name[int32(k)]; ok && k != wire.Kind_KIND_UNSPECIFIED {
		return strings.ToLower(name)
	}
	return "unknown"
}

func (i *receiver) count(kind wire.Kind, result string) {
	i.metrics.records.WithLabelValues(kindName(kind), result).Inc()
}
