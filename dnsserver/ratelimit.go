package dnsserver

import (
	"net/netip"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/cookie"
	"github.com/rhumb-lb/rhumb/dnsserver/rrl"
)

// checkRate applies response rate limiting to a UDP reply with the given number of answer records.
// Clients with a valid server cookie are exempt, because their address is not spoofed.
func (h *handler) checkRate(answers int, q *query, source netip.Addr) rrl.Verdict {
	if q.cookieState == cookie.Proven {
		return rrl.Send
	}
	kind := rrl.Other
	if answers > 0 {
		kind = rrl.Data
	}
	return h.limiter.Judge(source, kind, h.clock(q))
}

// limitedOutcome returns the substitute for a rate-limited reply: a drop, BADCOOKIE with a fresh cookie if
// the client supports cookies (RFC 7873 section 5.2.3), or an empty reply with TC set.
func (h *handler) limitedOutcome(verdict rrl.Verdict, replyCookie []byte) outcome {
	switch {
	case verdict == rrl.Drop:
		h.metrics.limited.WithLabelValues("nothing").Inc()
		return outcome{drop: dropRate}
	case replyCookie != nil:
		h.metrics.limited.WithLabelValues("cookie").Inc()
		return outcome{rcode: dns.RcodeBadCookie, options: replyOptions{cookie: replyCookie}}
	default:
		h.metrics.limited.WithLabelValues("truncated").Inc()
		return outcome{truncated: true}
	}
}
