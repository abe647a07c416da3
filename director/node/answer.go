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
	"github.com/rhumb-lb/rhumb/regions"
)

// firstSync is how long a director that knows nothing yet stays silent, so that
// resolvers ask another one, before it answers what its configuration says.
const firstSync = 10 * time.Second

// answerer answers the name server from the current world.
type answerer struct {
	zone    string // absolute, lower case
	started time.Time
	now     func() time.Time
	world   *atomic.Pointer[world]
	decided decided
	name    string                     // of this director, for _why
	texts   func(name string) []string // records for certificates
	// told is told of decisions whose ID the asker learns; nil if nobody is.
	told func(w *world, host string, d *director.Decision)
}

// Generation implements dnsserver.Answerer.
func (a *answerer) Generation() uint64 { return a.world.Load().gen + director.Turn(a.now()) }

// Lookup implements dnsserver.Answerer.
func (a *answerer) Lookup(name string, client dnsserver.Client) (*dnsserver.Answer, uint8, dnsserver.Result) {
	w := a.world.Load()
	rel := strings.TrimSuffix(strings.TrimSuffix(name, a.zone), ".")
	certificate := strings.HasPrefix(rel, acme.Label)
	if certificate {
		if texts := a.texts(rel); len(texts) > 0 {
			// A certificate for a name and for all below it takes two records of one name, which most
			// clients set one after the other: who looks for the second must not have the first in a cache.
			return &dnsserver.Answer{TXT: texts, Apart: true, TTL: time.Second}, 0, dnsserver.Found
		}
	}
	t, ok := w.find(rel)
	switch {
	case !w.synced && a.now().Sub(a.started) < firstSync:
		return nil, 0, dnsserver.Unready
	case !ok && !w.complete && !certificate: // these no region brings: gateways get their first certificates before there is any
		return nil, 0, dnsserver.Unsure
	case !ok:
		return nil, 0, dnsserver.NotFound
	case t.nothing:
		return nil, 0, dnsserver.Empty
	case t.fixed != nil:
		return t.fixed, 0, dnsserver.Found
	}
	turn := uint64(0)
	if client.Sender {
		turn = director.Turn(a.now())
	}
	if t.why {
		return a.why(w, t.target, client.Prefix, turn)
	}
	answer, scope, ok := t.service.Answer(answers.Client{Addr: client.Prefix.Addr(), Turn: turn, Lane: client.Lane, SRV: t.srv})
	if !ok {
		return nil, 0, dnsserver.Unsure // configured, but no region was ever heard of
	}
	return answer, scopeIn(client.Prefix, scope), dnsserver.Found
}

// decided counts decisions for clients of a cell as demand.
type decided func(model regions.ModelName, cell regions.CellID, times int64)

// of counts decisions of a host's clients, which is demand of the host, too, if it has rules of
// its own.
func (d decided) of(host string, m regions.ModelName, cell regions.CellID, times int64) {
	d(m, cell, times)
	if host != "" {
		d((&Host{Label: host}).Key(), cell, times)
	}
}

// scopeIn is the length of the block for which a decision holds, in the family in
// which the client was given: one that is IPv4 in IPv6 form is decided as IPv4.
func scopeIn(client netip.Prefix, bits int) uint8 {
	if client.Addr().Is4In6() {
		bits += 96
	}
	return uint8(bits)
}

// why tells the asker what was decided for it. Its TTL is 0: it is for people.
func (a *answerer) why(w *world, t target, client netip.Prefix, turn uint64) (*dnsserver.Answer, uint8, dnsserver.Result) {
	where := w.geo.Locate(client.Addr())
	where.Turn = turn
	d, ok := director.Decide(w.table.At(t.host), t.model, where)
	if !ok {
		return nil, 0, dnsserver.Unsure
	}
	a.tell(w, t.host, &d)
	c, told := d.Candidates[0], string(d.Candidates[0].Region)
	if d.Halved {
		told += "," + string(d.Candidates[1].Region)
	}
	return &dnsserver.Answer{TXT: []string{
		"decision=" + d.ID,
		"director=" + a.name,
		"client=" + d.Client.Unit.String(),
		"cell=" + string(d.Client.Cell),
		"region=" + told,
		fmt.Sprintf("rtt=%v", c.RTT.Duration().Round(time.Millisecond)),
		"reason=" + c.Reason,
	}}, scopeIn(client, d.Client.Unit.Bits()), dnsserver.Found
}

// tell notes a decision whose ID the asker learns.
func (a *answerer) tell(w *world, host string, d *director.Decision) {
	if a.told != nil {
		a.told(w, host, d)
	}
}

// canonical is a zone's name as the name server hands it over: lower case, with
// the final dot.
func canonical(zone string) string {
	return strings.ToLower(strings.TrimSuffix(zone, ".")) + "."
}
