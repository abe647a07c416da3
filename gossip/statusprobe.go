package gossip

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// Account is what the region says of itself to a director that asks: this agent's status,
// signed anew, and what the region's other agents said last. A status that was not renewed
// for long is not signed again: who makes it hangs, and its age is the truth. Above, if it is
// not nil, tells of an own record from before, as push/pull would.
func (n *Node) Account(above *challenge.Mark) (*wire.State, error) {
	if above != nil && string(above.Agent) == n.opts.Name && above.Epoch < wire.MaxEpoch {
		n.outrank(above.Epoch, above.Version)
	}
	p := &n.own
	p.mu.Lock()
	var err error
	if p.status != nil && n.now().Sub(p.renewed) <= renewal {
		_, _, err = n.sealLocked(wire.Kind_STATUS, "", p.status)
	}
	p.mu.Unlock()
	if err != nil {
		return nil, fmt.Errorf("build status probe response for region %q: %w", n.opts.region(), err)
	}
	const most = challenge.MaxAnswer - 1<<10 // the signature, and ample for the rest
	return n.store.state(n.cert(), nil, n.now(), most, func(k slot) bool {
		return k.kind == wire.Kind_STATUS && n.cert().Owns(k.origin)
	}), nil
}

// Hear takes the account that a region has just given to this director, with its certificate.
// It gives the mark of the agent that spoke if that is behind what is held of it: nobody
// believes it before it has heard of that.
func (n *Node) Hear(by *fleet.Cert, account *wire.State, at time.Time) (behind *challenge.Mark) {
	// Of its own agents a region may say how old their words are, and of nobody else.
	account.Held = slices.DeleteFunc(account.GetHeld(), func(h *wire.Held) bool {
		_, body, err := unpack(h.GetEnvelope())
		if err != nil || body.GetKind() != wire.Kind_STATUS || !by.Owns(body.GetOrigin()) {
			return true
		}
		epoch, version := n.store.order(statusSlot(body.GetOrigin()))
		if h.GetAgeMs() == 0 && epoch > body.GetEpoch() {
			behind = &challenge.Mark{Agent: regions.AgentID(body.GetOrigin()), Epoch: epoch, Version: version}
		}
		return false
	})
	select {
	case n.inbox <- inbound{account: account, at: at}:
	default:
		n.metrics.dropped.WithLabelValues("inbox").Inc()
	}
	return behind
}

// account takes what a region has said to this director when asked.
func (i *intake) account(in inbound) {
	for _, der := range in.account.GetCerts() {
		i.learn(der, in.at)
	}
	news := false
	for _, h := range in.account.GetHeld() {
		news = i.envelope(h.GetEnvelope(), i.heardAt(h, in.at), asked) || news
	}
	if news {
		i.changed()
	}
}
