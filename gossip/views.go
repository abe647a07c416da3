package gossip

import (
	"context"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/view"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// viewPollInterval is how often a director polls each peer for its view. A response is 1.5 KB in a
	// fleet of 200.
	viewPollInterval = 15 * time.Second
	// viewMaxAge is the age at which a view is discarded: three missed polls.
	viewMaxAge = 3*viewPollInterval + time.Second
)

// Accord is the result of comparing a peer's view of membership and overrides
// with the local one.
type Accord string

// View comparison results. Views differ briefly whenever a member joins or leaves.
const (
	Agrees  Accord = "agrees"
	Differs Accord = "differs" // different live members or overrides
	Silent  Accord = "silent"  // no recent response
	Unasked Accord = "new"     // joined since the last poll
)

// View is the membership that a peer reported when last polled.
type View struct {
	Member string
	Accord Accord
	Heard  time.Time    // zero if there is no recent response
	Knows  []view.Known // sorted by name; only members also known locally
}

// viewStates maps member states to their wire values.
var viewStates = map[MemberState]view.State{MemberAlive: view.Alive, MemberLeft: view.Left, MemberDead: view.Dead, MemberRefused: view.Refused}

// pollViews periodically requests every peer's view. It does nothing on agents.
func (n *Node) pollViews(ctx context.Context) {
	if n.opts.role() != RoleDirector {
		return
	}
	for wakeup.Sleep(ctx, viewPollInterval) {
		for _, to := range n.members.alive(n.opts.Name) {
			if b, err := wire.EncodeWant(&wire.Want{Origin: to.Name, From: n.opts.Name}); err == nil {
				n.sendMessage(to, "look", message(typeViewRequest, b))
			}
		}
	}
}

// handleViewRequest sends the local view to the director that requested it.
func (i *receiver) handleViewRequest(content []byte) {
	w, err := wire.DecodeWant(content)
	if err != nil {
		i.refuse(wire.Kind_VIEW, "", trust.Malformed, err)
		return
	}
	to := i.members.find(w.GetFrom())
	if to == nil || !allowSend(i.lastResponse, "look "+w.GetFrom(), i.now()) {
		return
	}
	payload, err := wire.EncodeView(i.localView())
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

// localView returns this member's view. Linked agents are omitted because other members may not
// know them.
func (n *Node) localView() *wire.View {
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
		age, received := ages[m.Name]
		if !received {
			age = -1
		}
		all = append(all, view.Known{Member: m.Name, State: viewStates[m.State], Age: age})
	}
	return view.Of(all, n.Overrides(), now)
}

// Views returns the view of each live peer, sorted by name. Only directors poll for views. A
// linked peer sees few members, so only its overrides are compared.
func (n *Node) Views() []View {
	now, mine, members := n.now(), n.localView(), n.Members()
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
	}
	out := []View{}
	for _, m := range members {
		if m.Name == n.opts.Name || m.State != MemberAlive {
			continue
		}
		result := View{Member: m.Name, Accord: Silent}
		if now.Sub(m.Since) <= viewPollInterval+time.Second {
			result.Accord = Unasked
		}
		if r := n.store.get(recordKey{role: m.Role.certRole(), kind: wire.Kind_VIEW, origin: m.Name}); r != nil && now.Sub(r.received) <= viewMaxAge {
			if theirs := payloadOf(r.raw, wire.DecodeView); theirs != nil {
				result.Heard, result.Accord, result.Knows = r.received, Differs, view.Read(theirs, names)
				if m.Linked && view.SameOrders(theirs, mine) || view.Agree(m.Name, theirs, n.opts.Name, mine) {
					result.Accord = Agrees
				}
			}
		}
		out = append(out, result)
	}
	return out
}
