package dnsserver

import (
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
	dropNot      dropReason = ""
	dropShort    dropReason = "short"    // less than a header
	dropLong     dropReason = "long"     // over TCP, longer than any query
	dropResponse dropReason = "response" // QR=1
	dropUnready  dropReason = "unready"  // the Answerer has nothing to go by
	dropSource   dropReason = "source"   // from port 0 or no IP address: nowhere to send to
	dropSend     dropReason = "send"     // the reply could not be sent
	dropLate     dropReason = "late"     // it waited for longer than clients do
	dropRate     dropReason = "rate"     // over Options.Rate
	dropProxy    dropReason = "proxy"    // from a proxy that does not say for whom
	dropBusy     dropReason = "busy"     // an update, while others are being made
)

// Why a TCP connection ended.
const (
	closedDone    = "done"         // by the client, or the server stopped
	closedIdle    = "idle"         // no query for Limits.TCPIdle
	closedSlow    = "slow"         // a query not whole in Limits.TCPMessage
	closedWrite   = "write"        // a reply not taken in Limits.TCPWrite
	closedTotal   = "limit_total"  // over Limits.TCPConns: this one waited for a query, or all others had one
	closedSource  = "limit_source" // over Limits.TCPConnsPerSource
	closedProxy   = "proxy"        // a proxy does not say for whom it asks
	closedUnready = "unready"      // a query dropped: silence would hold the client
)

// qtypeLabels bounds the type label: any other type is "other".
var qtypeLabels = map[uint16]string{
	dns.TypeNone: "none",
	dns.TypeA:    "A", dns.TypeAAAA: "AAAA", dns.TypeTXT: "TXT", dns.TypeSOA: "SOA", dns.TypeNS: "NS",
	dns.TypeHTTPS: "HTTPS", dns.TypeSVCB: "SVCB", dns.TypeCNAME: "CNAME", dns.TypeMX: "MX", dns.TypeCAA: "CAA",
	dns.TypeSRV: "SRV", dns.TypePTR: "PTR", dns.TypeDS: "DS", dns.TypeDNSKEY: "DNSKEY",
	dns.TypeANY: "ANY", dns.TypeAXFR: "AXFR", dns.TypeIXFR: "IXFR",
}

// rcodeLabels are the codes that the server gives.
var rcodeLabels = map[int]string{
	dns.RcodeSuccess: "NOERROR", dns.RcodeFormatError: "FORMERR", dns.RcodeServerFailure: "SERVFAIL",
	dns.RcodeNameError: "NXDOMAIN", dns.RcodeNotImplemented: "NOTIMP", dns.RcodeRefused: "REFUSED",
	dns.RcodeBadVers: "BADVERS", dns.RcodeBadCookie: "BADCOOKIE",
}

// mostTypes and mostRcodes are above all numbers in the tables of labels.
const (
	mostTypes  = 258
	mostRcodes = dns.RcodeBadCookie + 1
)

// metrics are the server's counters. Labels have few values, all from here.
type metrics struct {
	queries *prometheus.CounterVec
	// replies are those of queries that were needed so far, by number: to find one by its
	// labels costs as much as a whole reply. The last type is any without a label.
	replies    [transports][mostTypes + 1][mostRcodes]atomic.Pointer[prometheus.Counter]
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
	untapped   prometheus.Counter
	sockets    *prometheus.CounterVec
	conns      prometheus.Gauge
	closed     *prometheus.CounterVec
	signatures *dnssec.Metrics
}

// newMetrics makes the metrics and registers them, if there is a registry.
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
			Help: "Time from reading a query to building its reply, by transport. A UDP batch is observed once, as its mean.",
			// 5 us (a reply from memory) to 20 ms (something is wrong).
			Buckets: prometheus.ExponentialBuckets(5e-6, 4, 7),
		}, []string{"transport"}),
		panics:     prometheus.NewCounter(prometheus.CounterOpts{Name: "rhumb_dns_panics_total", Help: "Panics recovered while answering a query."}),
		packErrors: prometheus.NewCounter(prometheus.CounterOpts{Name: "rhumb_dns_pack_errors_total", Help: "Replies that could not be packed and became SERVFAIL."}),
		untapped:   prometheus.NewCounter(prometheus.CounterOpts{Name: "rhumb_dns_tap_lost_total", Help: "Dnstap messages dropped before reaching the collector."}),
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
	return append(m.signatures.Collectors(), m.queries, m.packed, m.places, m.dropped, m.truncation, m.limited, m.updates, m.durations, m.panics, m.packErrors, m.untapped, m.sockets, m.conns, m.closed)
}

func (m *metrics) answered(via transport, qtype uint16, rcode int) {
	m.reply(via, qtype, rcode).Inc()
}

// reply is the counter of a kind of replies.
func (m *metrics) reply(via transport, qtype uint16, rcode int) prometheus.Counter {
	reply := &m.replies[via][min(qtype, mostTypes)][rcode]
	if reply.Load() == nil {
		label, ok := qtypeLabels[qtype]
		if !ok {
			label = "other"
		}
		counter := m.queries.WithLabelValues(via.String(), label, rcodeLabels[rcode])
		reply.Store(&counter)
	}
	return *reply.Load()
}

// decided counts an answer, whose counters hang on it: to find them costs more.
func (m *metrics) decided(a *Answer, subnet bool) {
	if a.Place == "" {
		return
	}
	at, label := &a.counters[0], "no"
	if subnet {
		at, label = &a.counters[1], "yes"
	}
	if at.Load() == nil {
		counter := m.places.WithLabelValues(a.Place, label)
		at.Store(&counter)
	}
	(*at.Load()).Inc()
}

func (m *metrics) drop(via transport, reason dropReason) {
	m.dropped.WithLabelValues(via.String(), string(reason)).Inc()
}

func (m *metrics) truncated(via transport) { m.truncation.WithLabelValues(via.String()).Inc() }

// took notes the mean time for messages that were read together, as one.
func (m *metrics) took(via transport, since time.Time, messages int) {
	m.duration[via].Observe(time.Since(since).Seconds() / float64(messages))
}
