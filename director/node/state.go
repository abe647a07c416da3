package node

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/credit"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/node/answers"
	"github.com/rhumb-lb/rhumb/director/node/statefile"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/regions"
)

// world is all that answers are made from, immutable and swapped whole.
type world struct {
	table   *director.Table
	latency director.Latency // that it was planned by
	inputs  director.Inputs  // all of them
	geo     *geo.Map
	names   map[string]name // relative to the zone
	labels  map[string]regions.ModelName
	// route is where the directors' redirectors are.
	route []netip.Addr
	// synced is false until enough of the fleet was heard of to choose among it,
	// complete until enough to deny the names of others.
	synced, complete bool
	gen              uint64
	// control and learnt are what is kept over a restart besides the statuses.
	control director.Control
	credit  []credit.Account
	learnt  []statefile.Name

	answers *answers.Table
}

// name is what a name under the zone stands for, with its answer: the same for everybody, or by
// service.
type name struct {
	target
	fixed   *dnsserver.Answer
	service *answers.Service
}

// say gives a world's names their answers. What is as in the world before, if there is one, stays
// the same.
func (w *world) say(targets map[string]target, before *world) {
	if before == nil {
		before = &world{}
	}
	var keys []answers.Key
	for _, t := range targets {
		if t.model != "" || t.region == "" && !t.route && !t.nothing {
			keys = append(keys, t.key())
		}
	}
	w.answers = answers.Make(before.answers, w.table, w.geo, keys)
	w.names = make(map[string]name, len(targets))
	for label, t := range targets {
		n := name{target: t}
		switch {
		case t.nothing:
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

// key is what the answers of a routed name are found by.
func (t *target) key() answers.Key {
	return answers.Key{Host: t.host, Model: t.model, Places: t.places}
}

// fixed is an answer that is the same for every client.
func (w *world) fixed(addrs []netip.Addr, before *dnsserver.Answer) *dnsserver.Answer {
	if before != nil && before.TTL == w.table.TTL && slices.Equal(before.Targets[0].Addrs, addrs) {
		return before
	}
	return &dnsserver.Answer{TTL: w.table.TTL, Targets: []dnsserver.Target{{Addrs: addrs, Priority: 1}}}
}

func addrsOf(endpoints []regions.Endpoint) []netip.Addr {
	var out []netip.Addr
	for _, e := range endpoints {
		out = append(out, e.Addrs...)
	}
	return out
}

// answersAs reports whether every lookup gives the same in both worlds. Which regions have room to be
// named beside others the table's hash does not tell.
func (w *world) answersAs(other *world, targets map[string]target) bool {
	for _, t := range targets {
		if t.places > 1 {
			return false
		}
	}
	return w.table.Hash == other.table.Hash && w.synced == other.synced && w.complete == other.complete &&
		maps.EqualFunc(w.names, targets, func(n name, t target) bool { return n.target == t })
}
