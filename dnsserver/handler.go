package dnsserver

import (
	"encoding/binary"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/cookie"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/dnsserver/rrl"
	"github.com/rhumb-lb/rhumb/dnsserver/tap"
)

// transport is how a query came.
type transport uint8

const (
	overUDP transport = iota
	overTCP
	overTLS    // RFC 7858
	overHTTPS  // RFC 8484
	transports // how many there are
)

func (t transport) String() string {
	return [transports]string{"udp", "tcp", "tls", "https"}[t]
}

// handler turns one message into its reply. It has no sockets and no state
// but the zone, signatures, and what clients were sent of late, so that a fuzzer, a
// test and both transports drive the same code; it is safe for concurrent use.
type handler struct {
	zone     atomic.Pointer[zone]
	epoch    atomic.Uint64 // rises after anything changed that replies show, but for the Answerer's answers
	renewal  atomic.Int64  // when it rises because signatures do, in Unix seconds
	answerer Answerer
	cookies  atomic.Pointer[cookie.Secrets]
	limiter  *rrl.Limiter
	updates  atomic.Pointer[Updates]
	tap      *tap.Tap // nil if nobody is told
	now      func() time.Time
	payload  uint16 // largest UDP reply
	nsid     string
	log      *slog.Logger
	metrics  *metrics
	panics   panics
	signer   *dnssec.Signer
	unsigned sync.Once // says why nothing is signed
}

// outcome is what a query comes to, before it is a message.
type outcome struct {
	drop   dropReason // dropNot: reply
	rcode  int
	auth   bool // AA: the data is ours to give
	cut    bool // TC: the client is to ask by TCP
	answer []dns.RR
	ns     []dns.RR
	extra  []dns.RR // nice to have: left out first, without TC
	extras extras

	// signs is the zone that signs the reply, once it is sure to go out; nil if none does.
	signs *zone
	// own and routed say what the name has: records of the zone, and those that the Answerer
	// decides on. wild is set for a name that exists by a wildcard only.
	own          *node
	routed, wild bool
	// until is when signatures in the reply are renewed or keys change, zero for a reply that
	// has none. One that is over when it is given must not be copied.
	until time.Time
}

// handle returns the reply to wire, or nil for silence, and counts it. buf is
// scratch that the reply may use: the caller owns both, and wire and reply
// are its own again once it has sent the reply.
//
// A panic on the way costs this one query a SERVFAIL and nothing else.
func (h *handler) handle(buf, wire []byte, source netip.Addr, via transport) (reply []byte) {
	return h.handleWith(nil, buf, wire, source, via)
}

// handleWith is handle for a goroutine with locals, which is given copies of replies that were
// packed before, if there are some.
func (h *handler) handleWith(own *locals, buf, wire []byte, source netip.Addr, via transport) []byte {
	reply := h.respond(own, buf, wire, source, via)
	if h.tap != nil {
		h.tap.Say(h.now(), [transports]tap.Transport{tap.UDP, tap.TCP, tap.TLS, tap.HTTPS}[via], source, wire, reply)
	}
	return reply
}

// respond makes the reply.
func (h *handler) respond(own *locals, buf, wire []byte, source netip.Addr, via transport) (reply []byte) {
	q := query{locals: own}
	defer func() {
		if fault := recover(); fault != nil {
			h.metrics.panics.Inc()
			h.panics.log(h.log, fault)
			if reply = q.failure(buf, wire); reply != nil {
				h.metrics.answered(via, q.qtype, dns.RcodeServerFailure)
			}
		}
	}()
	if len(wire) < headerSize {
		h.metrics.drop(via, dropShort)
		return nil
	}
	bits := binary.BigEndian.Uint16(wire[2:])
	if bits&bitQR != 0 {
		h.metrics.drop(via, dropResponse) // never answered: two servers would do so for ever
		return nil
	}
	if opcode(bits) != dns.OpcodeQuery {
		rcode := dns.RcodeNotImplemented
		if opcode(bits) == dns.OpcodeUpdate {
			if reply := h.update(wire); reply != nil {
				return reply
			}
			rcode = dns.RcodeRefused
		}
		h.metrics.answered(via, dns.TypeNone, rcode)
		return headerOnly(buf, wire, rcode)
	}
	malformed := q.parse(wire)
	if q.keyed = q.keyed && malformed == nil && len(h.updates.Load().Keys) > 0; q.keyed {
		return h.keyed(buf, wire, &q, source, via)
	}
	if malformed == nil && own != nil && via == overUDP {
		if reply := h.copied(buf, wire, &q, source); reply != nil {
			verdict := h.judge(int(binary.BigEndian.Uint16(reply[6:])), &q, source)
			if verdict == rrl.Send {
				own.count(h.metrics.reply(via, q.qtype, dns.RcodeSuccess))
				return reply
			}
			q.spell()
			var handout []byte
			if q.edns.cookie != nil {
				handout = own.cookie
			}
			return h.reply(buf, wire, &q, h.instead(verdict, handout), via)
		}
	}
	return h.packed(buf, wire, &q, malformed, source, via)
}

// packed packs the reply to a query of its own.
func (h *handler) packed(buf, wire []byte, q *query, malformed error, source netip.Addr, via transport) []byte {
	out := h.decide(q, malformed, source)
	if via == overUDP && out.drop == dropNot {
		if verdict := h.judge(len(out.answer), q, source); verdict != rrl.Send {
			out = h.instead(verdict, out.extras.cookie)
		}
	}
	return h.reply(buf, wire, q, h.sign(q, out), via)
}

// decide says what a query comes to, which parsing may have found malformed. The order is
// that of RFC 8906's expectations: form, EDNS version, class, zone, type, name.
func (h *handler) decide(q *query, malformed error, source netip.Addr) outcome {
	q.spell()
	if malformed != nil {
		return outcome{rcode: dns.RcodeFormatError}
	}
	if q.edns.version != 0 {
		return outcome{rcode: dns.RcodeBadVers}
	}
	if q.edns.cookie == nil {
		return h.decideQuestion(q, source)
	}
	secrets, now := *h.cookies.Load(), h.now()
	q.sender = secrets.Check(q.edns.cookie, source, now)
	out := outcome{}
	switch {
	case q.question != nil:
		out = h.decideQuestion(q, source)
	case q.sender != cookie.Proven && len(q.edns.cookie) > cookie.ClientSize:
		out.rcode = dns.RcodeBadCookie // RFC 7873 section 5.4
	}
	out.extras.cookie = secrets.Append(nil, q.edns.cookie, source, now)
	return out
}

// decideQuestion says what a well-formed question comes to.
func (h *handler) decideQuestion(q *query, source netip.Addr) outcome {
	if q.qclass != dns.ClassINET {
		return outcome{rcode: dns.RcodeRefused}
	}
	z := h.zone.Load()
	if !z.contains(q.canonical) {
		return outcome{rcode: dns.RcodeRefused, extras: extras{hasEDE: true, ede: dns.ExtendedErrorCodeNotAuthoritative}}
	}
	out := h.decideInZone(z, q, source)
	// We use client subnets for this zone, so every reply from it says for
	// which clients it holds (RFC 7871 section 7.2.1).
	out.extras.ecs = true
	return out
}

// decideInZone settles the types that are no data, and asks for the others.
func (h *handler) decideInZone(z *zone, q *query, source netip.Addr) outcome {
	switch q.qtype {
	case dns.TypeAXFR, dns.TypeIXFR:
		return outcome{rcode: dns.RcodeRefused}
	case dns.TypeNXNAME:
		// Never a type to ask for (RFC 9824 section 3.5).
		return outcome{rcode: dns.RcodeFormatError, extras: extras{hasEDE: true, ede: dns.ExtendedErrorCodeInvalidQueryType}}
	}
	out := h.resolve(z, q, clientOf(q, source))
	if out.rcode == dns.RcodeSuccess || out.rcode == dns.RcodeNameError {
		out.auth = true
		if len(out.answer) == 0 {
			out.ns = []dns.RR{z.denial(q.name)}
			out.extras.scope = 0 // resolvers keep a denial for all clients anyway (RFC 7871 section 7.4)
		}
		if z.keys != nil && q.edns.do {
			out.signs = z
		}
	}
	return out
}

// clientOf returns whom the answer is for: the client that the resolver
// names, else the resolver itself.
func clientOf(q *query, source netip.Addr) Client {
	lane := 0
	if q.locals != nil {
		lane = q.locals.lane
	}
	if q.edns.hasECS && q.edns.ecs.client.IsValid() {
		return Client{Prefix: q.edns.ecs.client, Lane: lane}
	}
	source = source.Unmap().WithZone("")
	return Client{Prefix: netip.PrefixFrom(source, source.BitLen()), Sender: true, Lane: lane}
}
