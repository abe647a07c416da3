package dnsserver

import (
	"slices"

	"github.com/miekg/dns"
)

// resolve finds the records of the name and type: the zone's own first, then
// the Answerer's.
func (h *handler) resolve(z *zone, q *query, client Client) outcome {
	own := z.nodes[q.canonical]
	if z.keys != nil && q.canonical == z.name {
		if set := z.keys.Set(h.now(), q.qtype); set != nil {
			return outcome{answer: owned(set, q), own: own, routed: true}
		}
	}
	if own != nil && (own.closed || (q.qtype != dns.TypeANY && own.sets[q.qtype] != nil)) {
		return z.own(own, q)
	}
	answer, scope, result := h.lookup(q, client)
	switch result {
	case Found:
		if answer == nil {
			return outcome{rcode: dns.RcodeServerFailure}
		}
		out := outcome{answer: answer.records(z, q.name, q.qtype), extras: extras{scope: scope}}
		if q.qtype == dns.TypeSRV && len(out.answer) > 0 {
			out.extra = answer.addresses(z)
		}
		if q.qtype == dns.TypeANY {
			out = z.any(own, answer, scope, q)
		}
		out.own, out.routed = own, true
		if answer.Stale {
			out.extras.hasEDE, out.extras.ede = true, dns.ExtendedErrorCodeStaleAnswer
		}
		return out
	case Empty:
		return z.own(own, q)
	case NotFound:
		if own == nil {
			return h.wild(z, q, client)
		}
		return z.own(own, q)
	case Unready:
		return outcome{drop: dropUnready}
	}
	return outcome{rcode: dns.RcodeServerFailure, extras: extras{hasEDE: true, ede: dns.ExtendedErrorCodeNotReady}}
}

// own answers from a node of the zone, which may be nil: a name without data.
func (z *zone) own(n *node, q *query) outcome {
	if n == nil {
		return outcome{}
	}
	set := n.sets[q.qtype]
	if q.qtype == dns.TypeANY {
		set = n.anySet()
	}
	if alias := n.sets[dns.TypeCNAME]; alias != nil {
		// The resolver follows it by itself; what it leads to may depend on
		// the client, and the alias does not.
		set = alias
	}
	out := outcome{answer: owned(set, q), own: n}
	if q.qtype == dns.TypeNS {
		out.extra = z.glue(set)
	}
	return out
}

// any answers ANY with one record set (RFC 8482 section 4.1), addresses for
// choice.
func (z *zone) any(own *node, answer *Answer, scope uint8, q *query) outcome {
	for _, rtype := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeTXT, dns.TypeSRV} {
		if set := answer.records(z, q.name, rtype); set != nil {
			return outcome{answer: set, extras: extras{scope: scope}}
		}
	}
	return z.own(own, q)
}

// anySet returns one set of the node, the same each time: that of the lowest
// type.
func (n *node) anySet() []dns.RR {
	lowest := uint16(0)
	for rtype := range n.sets {
		if lowest == 0 || rtype < lowest {
			lowest = rtype
		}
	}
	return n.sets[lowest]
}

// wild answers a name that does not exist: from a wildcard at its closest
// encloser (RFC 4592 section 3.3.1), or by NXDOMAIN.
func (h *handler) wild(z *zone, q *query, client Client) outcome {
	if !z.wildcard {
		return outcome{rcode: dns.RcodeNameError}
	}
	for at := parent(q.canonical); z.contains(at); at = parent(at) {
		if z.nodes[at] != nil {
			if n := z.nodes["*."+at]; n != nil {
				out := z.own(n, q)
				out.wild = true
				return out
			}
			break
		}
		// An encloser that only the Answerer knows has no wildcard below it:
		// static names bring nodes for all their ancestors.
		if _, _, result := h.answerer.Lookup(at, client); result == Found || result == Empty {
			break
		}
	}
	return outcome{rcode: dns.RcodeNameError}
}

// owned returns a set of the zone under the name as it was asked: the same
// records where that is how they are stored, copies otherwise (wildcards and
// queries in mixed case).
func owned(set []dns.RR, q *query) []dns.RR {
	if len(set) == 0 || set[0].Header().Name == q.name {
		return set
	}
	copies := make([]dns.RR, len(set))
	for i, rr := range set {
		copies[i] = dns.Copy(rr)
		copies[i].Header().Name = q.name
	}
	return copies
}

// glue returns the addresses of the name servers in a set.
func (z *zone) glue(set []dns.RR) []dns.RR {
	var glue []dns.RR
	for _, rr := range set {
		ns, ok := rr.(*dns.NS)
		if !ok {
			continue
		}
		if n := z.nodes[ns.Ns]; n != nil {
			glue = append(glue, slices.Concat(n.sets[dns.TypeA], n.sets[dns.TypeAAAA])...)
		}
	}
	return glue
}
