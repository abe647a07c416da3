package dnsserver

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/update"
)

// reply packs an outcome and updates the metrics. It returns nil for a dropped query.
func (h *handler) reply(buf, wire []byte, q *query, out outcome, via transport) []byte {
	if out.drop != dropNone {
		h.metrics.drop(via, out.drop)
		return nil
	}
	limit := dns.MaxMsgSize
	if via == overUDP {
		limit = q.edns.limit(h.payload)
	}
	if q.hasTSIG {
		limit -= update.Room
	}
	h.metrics.packs[via].Inc()
	reply, truncated, err := h.pack(buf, q, out, limit)
	if err != nil {
		h.metrics.packErrors.Inc()
		out.rcode, truncated = dns.RcodeServerFailure, false
		reply = q.servfail(buf, wire)
	}
	h.metrics.answered(via, q.qtype, out.rcode)
	if truncated {
		h.metrics.truncation.WithLabelValues(via.String()).Inc()
	}
	return reply
}

// pack encodes a reply of at most limit octets into buf, allocating if buf is too small. It removes
// whole record sets until the reply fits (RFC 2181 section 9). Additional records go first;
// removing any others sets TC. The question and OPT record are always kept.
func (h *handler) pack(buf []byte, q *query, out outcome, limit int) (reply []byte, truncated bool, err error) {
	msg := dns.Msg{
		MsgHdr: dns.MsgHdr{
			Id:               q.id,
			Response:         true,
			Authoritative:    out.auth,
			Truncated:        out.truncated,
			RecursionDesired: q.bits&bitRD != 0,
			CheckingDisabled: q.bits&bitCD != 0, // RFC 4035 section 3.1.6
			Rcode:            out.rcode,
		},
		Compress: true,
		Answer:   out.answer,
		Ns:       out.ns,
	}
	if q.question != nil {
		msg.Question = []dns.Question{{Name: q.name, Qtype: q.qtype, Qclass: q.qclass}}
	}
	var opt []dns.RR
	if q.edns.present {
		opt = []dns.RR{q.edns.reply(h.payload, h.nsid, out.options)}
	}
	extra := out.extra
	for {
		msg.Extra = opt
		if len(extra) > 0 {
			msg.Extra = slices.Concat(extra, opt)
		}
		reply, err = msg.PackBuffer(buf)
		if err != nil {
			return nil, false, fmt.Errorf("pack reply: %w", err)
		}
		if len(reply) <= limit {
			return reply, msg.Truncated, nil
		}
		switch {
		case len(extra) > 0:
			// A resolver may be unable to follow a referral without its glue (RFC 9471).
			extra, msg.Truncated = dropLastSet(extra), msg.Truncated || out.referral
		case len(msg.Ns) > 0:
			msg.Ns, msg.Truncated = dropLastSet(msg.Ns), true
		case len(msg.Answer) > 0:
			msg.Answer, msg.Truncated = dropLastSet(msg.Answer), true
		default:
			return nil, false, fmt.Errorf("reply is %d octets even without records, exceeding the limit of %d", len(reply), limit)
		}
	}
}

// dropLastSet returns rrs without its last record set and that set's signatures.
func dropLastSet(rrs []dns.RR) []dns.RR {
	last := rrs[len(rrs)-1]
	end := len(rrs)
	for end > 0 && rrs[end-1].Header().Name == last.Header().Name && covered(rrs[end-1]) == covered(last) {
		end--
	}
	return rrs[:end]
}

// covered returns the type of rr or, for an RRSIG, the type that it covers.
func covered(rr dns.RR) uint16 {
	if sig, ok := rr.(*dns.RRSIG); ok {
		return sig.TypeCovered
	}
	return rr.Header().Rrtype
}

// headerOnly returns a bare header with the query's ID and opcode and the given rcode.
func headerOnly(buf, wire []byte, rcode int) []byte {
	var header [headerSize]byte
	copy(header[:2], wire)
	bits := binary.BigEndian.Uint16(wire[2:])
	binary.BigEndian.PutUint16(header[2:], bitQR|uint16(opcode(bits))<<11|uint16(rcode))
	return append(buf[:0], header[:]...)
}
