package node

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/capacitycap"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/node/answers"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// routingState is everything needed to answer clients. It is immutable and replaced atomically.
type routingState struct {
	table     *director.Table
	latency   director.Latency // the RTTs that table was planned with
	inputs    director.Inputs
	geo       *geo.Map
	moves     []geo.Move // the corrections in geo
	settings  *settings
	names     map[string]name // relative to the zone
	labels    *labelCopy
	view      *roster.View // assigns followers to the models of table
	directory *names.Table // without routes
	// route lists the addresses of the live directors' redirectors.
	route   []netip.Addr
	contact fleetContact
	// synced is set once enough of the fleet is known to route, and complete once enough is known to
	// answer NXDOMAIN for unknown names.
	synced, complete bool
	gen              uint64
	// control and credit are persisted in the state file.
	control      director.Control
	capacityCaps []capacitycap.Account

	answers *answers.Table
}

// routes reports whether the director knows enough of the fleet and its policy to route clients.
func (w *routingState) routes() bool { return w.synced && !w.settings.awaitsPolicy }

// name is a DNS name's target, with either a fixed or a routed answer.
type name struct {
	target
	fixed   *dnsserver.Answer
	service *answers.Service
}

// buildAnswers sets up the answers for targets, reusing unchanged ones from the previous state
// (before), which may be nil.
func (w *routingState) buildAnswers(targets map[string]target, before *routingState) {
	if before == nil {
		before = &routingState{}
	}
	var keys []answers.Key
	for _, t := range targets {
		if t.model != "" || t.region == "" && !t.route && !t.emptyNonTerminal {
			keys = append(keys, t.key())
		}
	}
	if w.view != nil {
		for _, m := range w.table.Models() {
			keys = append(keys, answers.Key{Model: m}) // for its followers
		}
	}
	w.answers = answers.Make(before.answers, w.table, w.geo, keys)
	w.names = make(map[string]name, len(targets))
	for label, t := range targets {
		n := name{target: t}
		switch {
		case t.emptyNonTerminal:
		case t.route:
			n.fixed = w.fixed(w.route, before.names[label].fixed)
		case t.region != "":
			n.fixed = w.fixed(addrsOf(w.table.Place(t.region).Endpoints), before.names[label].fixed)
		default:
			n.service = w.answers.Service(t.key())
		}
		w.names[label] = n
	}
}

func (t *target) key() answers.Key {
	return answers.Key{Host: t.host, Model: t.model, Places: t.places}
}

// fixed returns an answer that is the same for every client, reusing the previous answer (before) if
// it is unchanged.
func (w *routingState) fixed(addrs []netip.Addr, before *dnsserver.Answer) *dnsserver.Answer {
	if before != nil && before.TTL == w.inputs.TTL && slices.Equal(before.Targets[0].Addrs, addrs) {
		return before
	}
	return &dnsserver.Answer{TTL: w.inputs.TTL, Targets: []dnsserver.Target{{Addrs: addrs, Priority: 1}}}
}

func addrsOf(endpoints []core.Endpoint) []netip.Addr {
	var out []netip.Addr
	for _, e := range endpoints {
		out = append(out, e.Addrs...)
	}
	return out
}

// sameAnswers reports whether all lookups give the same result in both states. It is false for multi-region
// answers, which depend on the regions' spare capacity; the table hash does not cover that.
func (w *routingState) sameAnswers(other *routingState, targets map[string]target) bool {
	for _, t := range targets {
		if t.places > 1 {
			return false
		}
	}
	return w.table.Hash == other.table.Hash && w.synced == other.synced && w.complete == other.complete && slices.Equal(w.route, other.route) &&
		w.labels == other.labels && w.view.Equal(other.view) && maps.EqualFunc(w.names, targets, func(n name, t target) bool { return n.target == t })
}
