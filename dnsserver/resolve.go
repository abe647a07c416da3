package dnsserver

import (
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// resolve looks up the query in the zone's static records, then in the Answerer.
func (h *handler) resolve(z *zone, q *query, client Client) outcome {
	if owner, n := z.redirection(q.canonical); n != nil {
		return z.answerRedirection(owner, n, q)
	}
	static := z.nodes[q.canonical]
	if z.keys != nil && q.canonical == z.name {
		if set := z.keys.Set(h.now(), q.qtype); set != nil {
			return outcome{answer: withQueryName(set, q), static: static, routed: true}
		}
	}
	if static != nil && (static.staticOnly || (q.qtype != dns.TypeANY && static.sets[q.qtype] != nil)) {
		return z.answerStatic(static, q)
	}
	answer, scope, result := h.lookup(q, client)
	switch result {
	case Found:
		if answer == nil {
			return outcome{rcode: dns.RcodeServerFailure}
		}
		out := outcome{answer: answer.records(z, q.name, q.qtype), options: replyOptions{scope: scope}}
		if q.qtype == dns.TypeSRV && len(out.answer) > 0 {
			out.extra = answer.addresses(z)
		}
		if q.qtype == dns.TypeANY {
			out = z.answerAny(static, answer, scope, q)
		}
		out.static, out.routed = static, true
		if answer.Stale {
			out.options.hasEDE, out.options.ede = true, dns.ExtendedErrorCodeStaleAnswer
		}
		return out
	case Empty:
		return z.answerStatic(static, q)
	case NotFound:
		if static == nil {
			return h.resolveWildcard(z, q, client)
		}
		return z.answerStatic(static, q)
	case Unready:
		return outcome{drop: dropUnready}
	case Unsure:
		if q.qtype != dns.TypeANY && !slices.Contains(routedTypes, q.qtype) {
			return h.resolveUnrouted(z, q, client)
		}
	}
	return outcome{rcode: dns.RcodeServerFailure, options: replyOptions{hasEDE: true, ede: dns.ExtendedErrorCodeNotReady}}
}

// resolveUnrouted answers for a name that the Answerer is unsure of, and a type that no Answerer serves. Certificate
// authorities take SERVFAIL for CAA as a refusal. The reply denies neither the name nor its routed types.
func (h *handler) resolveUnrouted(z *zone, q *query, client Client) outcome {
	if static := z.nodes[q.canonical]; static != nil {
		return outcome{static: static, routed: true}
	}
	// A wildcard's CNAME is withheld, because resolvers would apply it to the routed types too.
	if out := h.resolveWildcard(z, q, client); len(out.answer) > 0 && out.static.sets[dns.TypeCNAME] == nil {
		return out
	}
	return outcome{routed: true, wildcard: true} // as under a wildcard, clients can invent such names
}

// answerStatic answers from a node's static records. A nil node produces NODATA.
func (z *zone) answerStatic(n *node, q *query) outcome {
	if n == nil {
		return outcome{}
	}
	set := n.sets[q.qtype]
	if q.qtype == dns.TypeANY {
		set = n.anySet()
	}
	if alias := n.sets[dns.TypeCNAME]; alias != nil {
		// Let the resolver follow the CNAME: the target's records may depend on the client, while
		// the alias does not.
		set = alias
	}
	out := outcome{answer: withQueryName(set, q), static: n}
	if q.qtype == dns.TypeNS {
		out.extra = z.glue(set)
	}
	return out
}

// answerAny answers an ANY query with a single record set (RFC 8482 section 4.1), preferring addresses.
func (z *zone) answerAny(static *node, answer *Answer, scope uint8, q *query) outcome {
	for _, rtype := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeTXT, dns.TypeSRV} {
		if set := answer.records(z, q.name, rtype); set != nil {
			return outcome{answer: set, options: replyOptions{scope: scope}}
		}
	}
	return z.answerStatic(static, q)
}

// anySet returns the record set with the lowest type number, so that the choice is deterministic.
func (n *node) anySet() []dns.RR {
	lowest := uint16(0)
	for rtype := range n.sets {
		if lowest == 0 || rtype < lowest {
			lowest = rtype
		}
	}
	return n.sets[lowest]
}

// resolveWildcard answers a name that does not exist: from a wildcard at its closest
// encloser (RFC 4592 section 3.3.1), or by NXDOMAIN.
func (h *handler) resolveWildcard(z *zone, q *query, client Client) outcome {
	if !z.wildcard {
		return outcome{rcode: dns.RcodeNameError}
	}
	for at := parent(q.canonical); z.contains(at); at = parent(at) {
		if z.nodes[at] != nil {
			if n := z.nodes["*."+at]; n != nil {
				out := z.answerStatic(n, q)
				out.wildcard = true
				return out
			}
			break
		}
		// An ancestor that the Answerer serves is the closest encloser, so the search ends there. No
		// wildcard can exist directly below it: adding a static wildcard creates a node for each of its
		// ancestors, and this name has no node.
		if _, _, result := h.answerer.Lookup(at, client); result == Found || result == Empty {
			break
		}
	}
	return outcome{rcode: dns.RcodeNameError}
}

// withQueryName returns set with the query name as its owner. It copies the records only if the owner
// differs, as it does for wildcards and mixed-case queries.
func withQueryName(set []dns.RR, q *query) []dns.RR {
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
		if n := z.nodes[strings.ToLower(ns.Ns)]; n != nil {
			glue = append(glue, slices.Concat(n.sets[dns.TypeA], n.sets[dns.TypeAAAA])...)
		}
	}
	return glue
}
