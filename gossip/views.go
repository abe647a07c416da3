package gossip

import (
	"context"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/view"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

const (
	// lookEvery is how often a director asks every other member what it knows: 1.5 KB from
	// each of 200.
	lookEvery = 15 * time.Second
	// lookStale is when an answer is none any more: three in a row were lost.
	lookStale = 3*lookEvery + time.Second
)

// Accord is how what another member knows compares with what this one does.
type Accord string

// The accords. Members differ for a moment whenever somebody comes or goes.
const (
	Agrees  Accord = "agrees"
	Differs Accord = "differs" // in who is alive, or in what operators have ordered
	Silent  Accord = "silent"  // it did not say
	Unasked Accord = "new"     // it came since all were asked last
)

// View is what another member knows, as it said when it was asked.
type View struct {
	Member string
	Accord Accord
	Heard  time.Time    // zero if it never said
	Knows  []view.Known // by name, of those that this member knows too
}

// states are those of members as a view has them.
var states = map[MemberState]view.State{MemberAlive: view.Alive, MemberLeft: view.Left, MemberDead: view.Dead, MemberRefused: view.Refused}

// watch has a director ask all others what they know, again and again.
func (n *Node) watch(ctx context.Context) {
	if n.opts.role() != RoleDirector {
		return
	}
	for pause(ctx, lookEvery) {
		for _, to := range n.members.alive(n.opts.Name) {
			if b, err := wire.EncodeWant(&wire.Want{Origin: to.Name, From: n.opts.Name}); err == nil {
				n.post(to, "look", message(typeLook, b))
			}
		}
	}
}

// look answers a director that asks what this member knows.
func (i *intake) look(content []byte) {
	w, err := wire.DecodeWant(content)
	if err != nil {
		i.refuse(wire.Kind_VIEW, "", trust.Malformed, err)
		return
	}
	to := i.members.find(w.GetFrom())
	if to == nil || !again(i.lastAnswered, "look "+w.GetFrom(), i.now()) {
		return
	}
	payload, err := wire.EncodeView(i.view())
	if err == nil {
		i.own.mu.Lock()
		raw, k, sealErr := i.sealLocked(wire.Kind_VIEW, "", payload)
		i.own.mu.Unlock()
		if err = sealErr; err == nil {
			i.deliver(to, k, raw)
		}
	}
	if err != nil {
		i.log.Error("failed to send membership view", "err", err)
	}
}

// view is what this member knows of the others. Of an agent that links to it others need not
// know.
func (n *Node) view() *wire.View {
	now := n.now()
	ages := map[string]time.Duration{}
	for _, r := range n.Snapshot().Reports {
		ages[string(r.Status.Agent)] = r.Age(now)
	}
	var all []view.Known
	for _, m := range n.Members() {
		if m.Name == n.opts.Name || m.Linked && m.Role == RoleAgent {
			continue
		}
		age, heard := ages[m.Name]
		if !heard {
			age = -1
		}
		all = append(all, view.Known{Member: m.Name, State: states[m.State], Age: age})
	}
	return view.Of(all, n.Overrides(), now)
}

// Views are what all other members that are alive know, by name. Only directors ask. Who is
// linked knows few others, and has but to know the same orders.
func (n *Node) Views() []View {
	now, mine, members := n.now(), n.view(), n.Members()
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
	}
	out := []View{}
	for _, m := range members {
		if m.Name == n.opts.Name || m.State != MemberAlive {
			continue
		}
		said := View{Member: m.Name, Accord: Silent}
		if now.Sub(m.Since) <= lookEvery+time.Second {
			said.Accord = Unasked
		}
		if r := n.store.get(slot{role: m.Role.signs(), kind: wire.Kind_VIEW, origin: m.Name}); r != nil && now.Sub(r.heard) <= lookStale {
			if theirs := payloadOf(r.raw, wire.DecodeView); theirs != nil {
				said.Heard, said.Accord, said.Knows = r.heard, Differs, view.Read(theirs, names)
				if m.Linked && view.SameOrders(theirs, mine) || view.Agree(m.Name, theirs, n.opts.Name, mine) {
					said.Accord = Agrees
				}
			}
		}
		out = append(out, said)
	}
	return out
}
