package gossip

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Account builds a status probe response: this agent's status, freshly signed, and the latest statuses
// of the region's other agents. If the agent has stopped updating its status, the status is not signed
// again, so that directors see its true age. mark, if not nil, is the newest epoch and version that the
// director has stored for an agent. If it names this agent, the node first advances beyond it, so that
// the director accepts the new status.
func (n *Node) Account(mark *challenge.Mark) (*wire.State, error) {
	if mark != nil && string(mark.Agent) == n.opts.Name && mark.Epoch < wire.MaxEpoch {
		n.advanceEpoch(mark.Epoch, mark.Version)
	}
	p := &n.own
	p.mu.Lock()
	var err error
	if p.status != nil && n.now().Sub(p.renewed) <= maxStatusAge {
		_, _, err = n.sealLocked(wire.Kind_STATUS, "", p.status)
	}
	p.mu.Unlock()
	if err != nil {
		return nil, fmt.Errorf("build status probe response for region %q: %w", n.opts.region(), err)
	}
	const limit = challenge.MaxAnswer - 1<<10 // leave room for the signature and framing
	return n.store.state(n.cert(), nil, n.now(), limit, func(k recordKey) bool {
		return k.kind == wire.Kind_STATUS && n.cert().Owns(k.origin)
	}), nil
}

// Hear queues a status probe response for processing; by is the region
// certificate that signed the response. If the responding agent's epoch is
// lower than the stored one, Hear returns the epoch and version that the agent
// must exceed before its statuses are accepted.
func (n *Node) Hear(by *fleet.Cert, account *wire.State, at time.Time) (behind *challenge.Mark) {
	// A region may report status ages only for its own agents.
	account.Held = slices.DeleteFunc(account.GetHeld(), func(h *wire.Held) bool {
		_, body, err := unpack(h.GetEnvelope())
		if err != nil || body.GetKind() != wire.Kind_STATUS || !by.Owns(body.GetOrigin()) {
			return true
		}
		epoch, version := n.store.versionOf(statusKey(body.GetOrigin()))
		if h.GetAgeMs() == 0 && epoch > body.GetEpoch() {
			behind = &challenge.Mark{Agent: core.AgentID(body.GetOrigin()), Epoch: epoch, Version: version}
		}
		return false
	})
	if !offer(n.inbox, inbound{probeResponse: account, at: at}) {
		n.metrics.dropped.WithLabelValues("inbox").Inc()
	}
	return behind
}
