package dnsserver

import (
	"net/netip"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/cookie"
	"github.com/rhumb-lb/rhumb/dnsserver/rrl"
)

// judge counts a reply with so many answers to a source by UDP, and says whether it may go there. A
// client that is known to be where it says has no limit.
func (h *handler) judge(answers int, q *query, source netip.Addr) rrl.Verdict {
	if q.sender == cookie.Proven {
		return rrl.Send
	}
	kind := rrl.Other
	if answers > 0 {
		kind = rrl.Data
	}
	return h.limiter.Judge(source, kind, h.clock(q))
}

// instead is what goes in place of a reply that may not: an error that hands out the cookie, where
// the client knows of them (RFC 7873 section 5.2.3), else the word to ask by TCP, or nothing.
func (h *handler) instead(verdict rrl.Verdict, handout []byte) outcome {
	switch {
	case verdict == rrl.Drop:
		h.metrics.limited.WithLabelValues("nothing").Inc()
		return outcome{drop: dropRate}
	case handout != nil:
		h.metrics.limited.WithLabelValues("cookie").Inc()
		return outcome{rcode: dns.RcodeBadCookie, extras: extras{cookie: handout}}
	default:
		h.metrics.limited.WithLabelValues("truncated").Inc()
		return outcome{cut: true}
	}
}
