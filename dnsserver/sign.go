package dnsserver

import (
	"errors"
	"maps"
	"slices"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
)

// sign returns an authoritative reply with the signatures of its record sets, and for a denial
// with its proof (RFC 9824). Where a signature can't be had, the reply is SERVFAIL: without it a
// resolver would take the answer for forged. Other replies stay as they are.
func (h *handler) sign(q *query, out outcome) outcome {
	z := out.signs
	if z == nil {
		return out
	}
	reply := h.signer.Reply(z.keys, h.now())
	missing := out.rcode == dns.RcodeNameError
	passing := missing || out.wild // anybody can think of more such names
	prove := func() []dns.RR {
		return reply.Sign([]dns.RR{dnssec.Deny(q.name, z.types(&out), q.qtype, z.denial(q.name).Hdr.Ttl)}, passing)
	}
	switch {
	case q.qtype == dns.TypeNSEC || q.qtype == dns.TypeRRSIG:
		// Every proof says that the name has both. Of signatures one is enough (RFC 8482 section 7).
		out.answer = prove()
		out.rcode, out.ns, out.extra = dns.RcodeSuccess, nil, nil
		if q.qtype == dns.TypeRRSIG && len(out.answer) > 0 {
			out.answer = out.answer[1:]
		}
	case len(out.answer) == 0:
		out.ns = append(reply.Sign(out.ns, false), prove()...)
		if out.extras.co = missing && q.edns.co; !out.extras.co {
			out.rcode = dns.RcodeSuccess // what the proof says
		}
	default:
		// Additional records, which nobody needs, would double the reply with their signatures:
		// somebody else may have to receive it.
		// What nobody may keep is made for who asks, and anybody can ask for ever new clients.
		passing = passing || out.answer[0].Header().Ttl == 0
		out.answer, out.extra = reply.Sign(out.answer, passing), nil
	}
	var err error
	if out.until, err = reply.Done(); err != nil {
		if errors.Is(err, dnssec.ErrClock) {
			h.unsigned.Do(func() { h.log.Error("cannot sign answers; correct the system clock", "error", err, "now", h.now()) })
		}
		failed := extras{cookie: out.extras.cookie, ecs: out.extras.ecs, hasEDE: true, ede: dns.ExtendedErrorCodeNotReady}
		return outcome{rcode: dns.RcodeServerFailure, extras: failed}
	}
	return out
}

// routedTypes are all that the Answerer's names can have, now or later, here or for a client
// elsewhere. A proof that one type is missing leaves out none of the others.
var routedTypes = []uint16{dns.TypeA, dns.TypeTXT, dns.TypeAAAA, dns.TypeSRV, dns.TypeSVCB, dns.TypeHTTPS}

// types are all that the name of a reply can ever have.
func (z *zone) types(out *outcome) []uint16 {
	if out.rcode == dns.RcodeNameError {
		return []uint16{dns.TypeNXNAME}
	}
	var types []uint16
	if out.own != nil {
		types = slices.AppendSeq(types, maps.Keys(out.own.sets))
	}
	if out.routed {
		types = append(types, routedTypes...)
	}
	if out.own == z.nodes[z.name] {
		types = append(types, dns.TypeDNSKEY, dns.TypeCDS, dns.TypeCDNSKEY)
	}
	return types
}
