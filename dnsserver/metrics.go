package dnsserver

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
)

// dropReason is why a message is not answered.
type dropReason string

const (
	dropNone     dropReason = ""
	dropShort    dropReason = "short"    // shorter than a header
	dropLong     dropReason = "long"     // longer than maxTCPQuery
	dropResponse dropReason = "response" // the message is itself a response
	dropUnready  dropReason = "unready"  // the Answerer returned Unready
	dropSource   dropReason = "source"   // source has port 0 or is not an IP address
	dropSend     dropReason = "send"     // the reply could not be sent
	dropLate     dropReason = "late"     // queued for longer than maxQueueDelay
	dropRate     dropReason = "rate"     // over Options.Rate
	dropProxy    dropReason = "proxy"    // sent by a proxy without a valid PROXY header
	dropBusy     dropReason = "busy"     // too many concurrent updates
)

// Reasons for closing a TCP connection.
const (
	closedDone    = "done"         // by the client, or the server stopped
	closedIdle    = "idle"         // no query for Limits.TCPIdle
	closedSlow    = "slow"         // query not complete within Limits.TCPMessage
	closedWrite   = "write"        // reply not written within Limits.TCPWrite
	closedTotal   = "limit_total"  // evicted while idle, or refused, at Limits.TCPConns
	closedSource  = "limit_source" // over Limits.TCPConnsPerSource
	closedProxy   = "proxy"        // missing or invalid PROXY header
	closedUnready = "unready"      // a query was dropped; closing keeps the client from waiting
)

// qtypeLabels lists the query types that have their own label value. The rest are counted as
// "other", which bounds the number of series.
var qtypeLabels = map[uint16]string{
	dns.TypeNone: "none",
	dns.TypeA:    "A", dns.TypeAAAA: "AAAA", dns.TypeTXT: "TXT", dns.TypeSOA: "SOA", dns.TypeNS: "NS",
	dns.TypeHTTPS: "HTTPS", dns.TypeSVCB: "SVCB", dns.TypeCNAME: "CNAME", dns.TypeMX: "MX", dns.TypeCAA: "CAA",
	dns.TypeSRV: "SRV", dns.TypePTR: "PTR", dns.TypeDS: "DS", dns.TypeDNSKEY: "DNSKEY",
	dns.TypeANY: "ANY", dns.TypeAXFR: "AXFR", dns.TypeIXFR: "IXFR",
}

// rcodeLabels covers every response code that the server returns to a query.
var rcodeLabels = map[int]string{
	dns.RcodeSuccess: "NOERROR", dns.RcodeFormatError: "FORMERR", dns.RcodeServerFailure: "SERVFAIL",
	dns.RcodeNameError: "NXDOMAIN", dns.RcodeNotImplemented: "NOTIMP", dns.RcodeRefused: "REFUSED",
	dns.RcodeBadVers: "BADVERS", dns.RcodeBadCookie: "BADCOOKIE", dns.RcodeYXDomain: "YXDOMAIN",
}

// numTypes and numRcodes exceed every key in qtypeLabels and rcodeLabels.
const (
	numTypes  = 258
	numRcodes = dns.RcodeBadCookie + 1
)

// metrics holds the server's collectors. All labels have low cardinality.
type metrics struct {
	queries *prometheus.CounterVec
	// replies caches the individual counters of the queries vector, indexed by transport, query type
	// and response code. Looking a counter up by its labels would cost as much as building a reply. All
	// query types from numTypes upward share the last index.
	replies    [transports][numTypes + 1][numRcodes]atomic.Pointer[prometheus.Counter]
	packs      [transports]prometheus.Counter
	packed     *prometheus.CounterVec
	places     *prometheus.CounterVec
	dropped    *prometheus.CounterVec
	truncation *prometheus.CounterVec
	limited    *prometheus.CounterVec
	updates    *prometheus.CounterVec
	duration   [transports]prometheus.Observer
	durations  *prometheus.HistogramVec
	panics     prometheus.Counter
	packErrors prometheus.Counter
	tapDropped prometheus.Counter
	sockets    *prometheus.CounterVec
	conns      prometheus.Gauge
	closed     *prometheus.CounterVec
	signatures *dnssec.Metrics
}

// newMetrics creates the metrics and registers them if registry is not nil. It avoids promauto so
// that a duplicate registration is an error rather than a panic.
func newMetrics(registry *prometheus.Registry) (*metrics, error) {
	vec := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	m := &metrics{
		queries:    vec("rhumb_dns_queries_total", "Queries answered, by transport, type and response code.", "transport", "qtype", "rcode"),
		packed:     vec("rhumb_dns_packed_total", "Replies packed on the slow path, by transport. All other replies are copied from templates.", "transport"),
		places:     vec("rhumb_dns_answers_total", "Client-specific answers, by destination and by whether the query carried a client subnet.", "place", "subnet"),
		dropped:    vec("rhumb_dns_dropped_total", "Messages that were not answered, by transport and reason.", "transport", "reason"),
		truncation: vec("rhumb_dns_truncated_total", "Replies with the TC bit, by transport.", "transport"),
		updates:    vec("rhumb_dns_updates_total", "Dynamic updates (RFC 2136), by result.", "result"),
		limited:    vec("rhumb_dns_limited_total", "Replies suppressed by response rate limiting, by what was sent instead.", "instead"),
		durations: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "rhumb_dns_query_duration_seconds",
			Help: "Time from reading a query to building its reply, by transport. Each batch of UDP queries is one observation, of their mean time.",
			// The buckets range from 5 µs, the time for a cached reply, to 20 ms, which indicates
			// overload.
			Buckets: prometheus.ExponentialBuckets(5e-6, 4, 7),
		}, []string{"transport"}),
		panics:     prometheus.NewCounter(prometheus.CounterOpts{Name: "rhumb_dns_panics_total", Help: "Panics recovered while answering a query."}),
		packErrors: prometheus.NewCounter(prometheus.CounterOpts{Name: "rhumb_dns_pack_errors_total", Help: "Replies that could not be packed and became SERVFAIL."}),
		tapDropped: prometheus.NewCounter(prometheus.CounterOpts{Name: "rhumb_dns_tap_lost_total", Help: "Dnstap messages dropped before reaching the collector."}),
		sockets:    vec("rhumb_dns_socket_errors_total", "Errors on listening sockets, by transport.", "transport"),
		conns:      prometheus.NewGauge(prometheus.GaugeOpts{Name: "rhumb_dns_tcp_connections", Help: "Open TCP connections."}),
		closed:     vec("rhumb_dns_tcp_closed_total", "TCP connections closed, by reason.", "reason"),
		signatures: dnssec.NewMetrics(),
	}
	for via := range transports {
		m.duration[via], m.packs[via] = m.durations.WithLabelValues(via.String()), m.packed.WithLabelValues(via.String())
	}
	if registry == nil {
		return m, nil
	}
	for _, c := range m.all() {
		if err := registry.Register(c); err != nil {
			return nil, fmt.Errorf("register DNS metrics (one server per registry): %w", err)
		}
	}
	return m, nil
}

// all returns the collectors to register.
func (m *metrics) all() []prometheus.Collector {
	return append(m.signatures.Collectors(), m.queries, m.packed, m.places, m.dropped, m.truncation, m.limited, m.updates, m.durations, m.panics, m.packErrors, m.tapDropped, m.sockets, m.conns, m.closed)
}

func (m *metrics) answered(via transport, qtype uint16, rcode int) {
	m.replyCounter(via, qtype, rcode).Inc()
}

// replyCounter returns the query counter for a transport, type and response code.
func (m *metrics) replyCounter(via transport, qtype uint16, rcode int) prometheus.Counter {
	reply := &m.replies[via][min(qtype, numTypes)][rcode]
	if reply.Load() == nil {
		reply.Store(new(m.queries.WithLabelValues(via.String(), cmp.Or(qtypeLabels[qtype], "other"), rcodeLabels[rcode])))
	}
	return *reply.Load()
}

// countAnswer counts an answer by destination. The counter is cached in the Answer to avoid a lookup by
// label.
func (m *metrics) countAnswer(a *Answer, subnet bool) {
	if a.Place == "" {
		return
	}
	at, label := &a.counters[0], "no"
	if subnet {
		at, label = &a.counters[1], "yes"
	}
	if at.Load() == nil {
		at.Store(new(m.places.WithLabelValues(a.Place, label)))
	}
	(*at.Load()).Inc()
}

// AnswerCounts returns the counters of answers, so that the caller can delete those of a place that no longer exists.
// An [Answer] that was served before such a deletion is no longer counted.
func (s *Server) AnswerCounts() *prometheus.CounterVec { return s.metrics.places }

func (m *metrics) drop(via transport, reason dropReason) {
	m.dropped.WithLabelValues(via.String(), string(reason)).Inc()
}

// observeDuration records the mean handling time of a batch as a single observation.
func (m *metrics) observeDuration(via transport, since time.Time, messages int) {
	m.duration[via].Observe(time.Since(since).Seconds() / float64(messages))
}
