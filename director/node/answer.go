package node

import (
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/acme"
	"github.com/rhumb-lb/rhumb/director/node/answers"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// firstSync is how long a director that has no region status yet withholds answers, so that resolvers try another
// director. After that time it serves the configured names.
const firstSync = 10 * time.Second

// answerer serves DNS lookups and redirect decisions from the current routing state.
type answerer struct {
	zone    string // absolute, lower case
	started time.Time
	now     func() time.Time
	state   *atomic.Pointer[routingState]
	decided demandCounter
	name    string                     // the director's name, shown in the _why TXT record
	texts   func(name string) []string // looks up ACME challenge records
	// onDecision, if set, is called for each decision whose ID is returned to a client.
	onDecision func(w *routingState, host string, d *director.Decision)
}

// Generation implements dnsserver.Answerer.
func (a *answerer) Generation() uint64 { return a.state.Load().gen + director.Turn(a.now()) }

// Prefetch is called by the DNS server before it looks up a batch of clients.
func (a *answerer) Prefetch(clients []netip.Addr) { a.state.Load().geo.Prefetch(clients) }

// Lookup implements dnsserver.Answerer.
func (a *answerer) Lookup(name string, client dnsserver.Client) (*dnsserver.Answer, uint8, dnsserver.Result) {
	w := a.state.Load()
	rel := strings.TrimSuffix(strings.TrimSuffix(name, a.zone), ".")
	certificate := strings.HasPrefix(rel, acme.Label)
	if certificate {
		if texts := a.texts(rel); len(texts) > 0 {
			// A certificate for a name and its wildcard needs two records, usually added one after the other. The
			// short TTL keeps a cached first record from hiding the second.
			return &dnsserver.Answer{TXT: texts, Apart: true, TTL: time.Second}, 0, dnsserver.Found
		}
	}
	t, ok := w.find(rel)
	switch {
	case !w.synced && a.now().Sub(a.started) < firstSync:
		return nil, 0, dnsserver.Unready
	// A director cannot tell whether a challenge reached only its peers. After SERVFAIL, resolvers ask them.
	case certificate && w.contact.hasPeers:
		return nil, 0, dnsserver.Unsure
	// The policy may create or restrict any name but those of regions and redirectors.
	case w.settings.awaitsPolicy && t.fixed == nil && !certificate:
		return nil, 0, dnsserver.Unsure
	// An unknown name may belong to a region that has not reported yet, so it does not get NXDOMAIN. ACME names are
	// exempt, because regions need their certificates before they can start.
	case !ok && !w.complete && !certificate:
		return nil, 0, dnsserver.Unsure
	case !ok:
		return nil, 0, dnsserver.NotFound
	case t.emptyNonTerminal:
		return nil, 0, dnsserver.Empty
	case t.route && w.settings.awaitsRoute: // resolvers would cache an empty answer
		return nil, 0, dnsserver.Unsure
	case t.fixed != nil:
		return t.fixed, 0, dnsserver.Found
	}
	subnet := client.Prefix
	resolverScope, byResolver := w.locatesByResolver(t.host, client)
	if byResolver {
		client.Prefix, client.Sender = netip.PrefixFrom(client.Source, client.Source.BitLen()), true
	}
	turn := uint64(0)
	if client.Sender {
		turn = director.Turn(a.now())
	}
	var answer *dnsserver.Answer
	var scope int
	if t.why {
		answer, scope, ok = a.why(w, t.target, client.Prefix.Addr(), turn)
	} else {
		answer, scope, ok = t.service.Answer(answers.Client{Addr: client.Prefix.Addr(), Turn: turn, Lane: client.Lane, SRV: t.srv})
	}
	if !ok {
		return nil, 0, dnsserver.Unsure // configured, but no region has reported the model
	}
	if byResolver {
		scope = resolverScope
	}
	return answer, scopeIn(subnet, scope), dnsserver.Found
}

// locatesByResolver reports whether the resolver's address should stand in for the query's client subnet. That is the
// case if the resolver has a known location, while the subnet has neither a location (as is usual for a private subnet)
// nor an operator's pin to a region. scope is the prefix length of the block around the subnet to which the same result
// applies.
func (w *routingState) locatesByResolver(host string, client dnsserver.Client) (scope int, ok bool) {
	addr := client.Prefix.Addr()
	if client.Sender || w.geo.Cell(addr) != core.UnknownCell || w.geo.Cell(client.Source) == core.UnknownCell {
		return 0, false
	}
	where := w.geo.Locate(addr)
	pin, block := override.PinOf(w.table.At(host).Pins(), where.Unit, where.Scope)
	return block.Bits(), pin == nil
}

// demandCounter counts a cell's routing decisions as demand.
type demandCounter func(model core.ModelName, cell core.CellID, times int64)

// count adds decisions to the model's demand and, if host is not empty, to the host's.
func (d demandCounter) count(host string, m core.ModelName, cell core.CellID, times int64) {
	d(m, cell, times)
	if host != "" {
		d((&director.Host{Label: host}).Key(), cell, times)
	}
}

// scopeIn converts an EDNS Client Subnet scope length to the query's address family.
// IPv4-mapped clients are routed as IPv4.
func scopeIn(client netip.Prefix, bits int) uint8 {
	if client.Addr().Is4In6() {
		bits += 96
	}
	return uint8(bits)
}

// why returns the TXT record that explains the client's decision. It is diagnostic, so its TTL is 0.
func (a *answerer) why(w *routingState, t target, client netip.Addr, turn uint64) (answer *dnsserver.Answer, scope int, ok bool) {
	where := w.geo.Locate(client)
	where.Turn = turn
	d, ok := director.Decide(w.table.At(t.host), t.model, where)
	if !ok {
		return nil, 0, false
	}
	a.recordDecision(w, t.host, &d)
	c, selected := d.Candidates[0], string(d.Candidates[0].Region)
	if d.Halved {
		selected += "," + string(d.Candidates[1].Region)
	}
	return &dnsserver.Answer{TXT: []string{
		"decision=" + d.ID,
		"director=" + a.name,
		"client=" + d.Client.Unit.String(),
		"cell=" + string(d.Client.Cell),
		"region=" + selected,
		fmt.Sprintf("rtt=%v", c.RTT.Duration().Round(time.Millisecond)),
		"reason=" + c.Reason,
	}}, d.Client.Unit.Bits(), true
}

func (a *answerer) recordDecision(w *routingState, host string, d *director.Decision) {
	if a.onDecision != nil {
		a.onDecision(w, host, d)
	}
}

// canonical returns zone in lower case with a trailing dot, as the DNS server passes names.
func canonical(zone string) string {
	return strings.ToLower(strings.TrimSuffix(zone, ".")) + "."
}
