package node

import (
	"slices"
	"sync"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

// maxPeerQueue bounds the planner states from peer directors that await processing. The queue is drained ten times
// a second; each peer sends once a second, or more often during changes.
const maxPeerQueue = 64

// peerQueue buffers planner states from peer directors until the planning loop's next iteration.
type peerQueue struct {
	mu  sync.Mutex
	all []director.Shared
}

// add queues a state. If the queue is full it drops the oldest, which is harmless because each peer sends its state
// again with its next plan.
func (s *peerQueue) add(x director.Shared) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) >= maxPeerQueue {
		s.all = slices.Delete(s.all, 0, 1)
	}
	s.all = append(s.all, x)
}

func (s *peerQueue) take() []director.Shared {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.all
	s.all = nil
	return all
}

// handleRecord handles ACME and planner state records from gossip.
func (n *Node) handleRecord(r gossip.Received) {
	if r.Body.GetKind() == wire.Kind_RECORD && r.Body.GetKey() == challengesKey && r.From.Role == fleet.RoleDirector {
		if err := n.acme.Hear(r.Body.GetOrigin(), r.Body.GetPayload()); err != nil {
			n.log.Warn("failed to decode ACME challenge records from peer director", "from", r.From.Name, "error", err)
		}
		return
	}
	if r.Body.GetKind() != wire.Kind_CONTROL {
		return
	}
	c, err := wire.DecodeControl(r.Body.GetPayload())
	if err != nil {
		n.log.Warn("failed to decode planner state from peer director", "from", r.From.Name, "error", err)
		return
	}
	n.loop.peers.add(decodeControl(c, r.From.Name))
}

// directors returns the names of the live peer directors.
func (n *Node) directors() []string {
	var out []string
	for _, m := range n.gossip.Members() {
		if m.Role == gossip.RoleDirector && m.State == gossip.MemberAlive && m.Name != n.opts.Gossip.Name {
			out = append(out, m.Name)
		}
	}
	return out
}

// publishControl sends the planner state to all directors.
func (n *Node) publishControl(control *director.Control, frozen bool) {
	payload, err := wire.EncodeControl(encodeControl(&control.Shared, n.opts.Now(), frozen))
	if err == nil {
		err = n.gossip.Publish(gossip.Record{Kind: wire.Kind_CONTROL, Payload: payload, Audience: gossip.Audience{Role: gossip.RoleDirector}})
	}
	if err != nil {
		n.log.Error("failed to publish planner state to peer directors", "error", err)
	}
}
