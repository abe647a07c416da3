package dnsserver

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/update"
)

// reply packs and counts what a query comes to.
func (h *handler) reply(buf, wire []byte, q *query, out outcome, via transport) []byte {
	if out.drop != dropNot {
		h.metrics.drop(via, out.drop)
		return nil
	}
	limit := dns.MaxMsgSize
	if via == overUDP {
		limit = q.edns.limit(h.payload)
	}
	if q.keyed {
		limit -= update.Room
	}
	h.metrics.packs[via].Inc()
	reply, truncated, err := h.pack(buf, q, out, limit)
	if err != nil {
		h.metrics.packErrors.Inc()
		out.rcode, truncated = dns.RcodeServerFailure, false
		reply = q.failure(buf, wire)
	}
	h.metrics.answered(via, q.qtype, out.rcode)
	if truncated {
		h.metrics.truncated(via)
	}
	return reply
}

// pack makes the reply message in buf (or in new memory, if it is too small),
// at most limit octets. What does not fit is left out by whole record sets
// (RFC 2181 section 9): first the additional ones, which nobody needs; leaving
// out more sets TC. Question and OPT always stay.
func (h *handler) pack(buf []byte, q *query, out outcome, limit int) (reply []byte, truncated bool, err error) {
	msg := dns.Msg{
		MsgHdr: dns.MsgHdr{
			Id:               q.id,
			Response:         true,
			Authoritative:    out.auth,
			Truncated:        out.cut,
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
		opt = []dns.RR{q.edns.reply(h.payload, h.nsid, out.extras)}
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
			extra = shed(extra)
		case len(msg.Ns) > 0:
			msg.Ns, msg.Truncated = shed(msg.Ns), true
		case len(msg.Answer) > 0:
			msg.Answer, msg.Truncated = shed(msg.Answer), true
		default:
			return nil, false, fmt.Errorf("reply is %d octets even without records, exceeding the limit of %d", len(reply), limit)
		}
	}
}

// shed returns the records without the last set: those at the end that share
// owner and type, and the signatures that follow them.
func shed(rrs []dns.RR) []dns.RR {
	last := rrs[len(rrs)-1]
	end := len(rrs)
	for end > 0 && rrs[end-1].Header().Name == last.Header().Name && covered(rrs[end-1]) == covered(last) {
		end--
	}
	return rrs[:end]
}

// covered is the type of the set that a record belongs to.
func covered(rr dns.RR) uint16 {
	if sig, ok := rr.(*dns.RRSIG); ok {
		return sig.TypeCovered
	}
	return rr.Header().Rrtype
}

// headerOnly returns the reply to an opcode that is not served: the header,
// with the opcode and no flag of the query.
func headerOnly(buf, wire []byte, rcode int) []byte {
	var header [headerSize]byte
	copy(header[:2], wire)
	bits := binary.BigEndian.Uint16(wire[2:])
	binary.BigEndian.PutUint16(header[2:], bitQR|uint16(opcode(bits))<<11|uint16(rcode))
	return append(buf[:0], header[:]...)
}
