package gossip

import (
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// GrantOf returns the grant of the certificate that signed an agent's latest status, or nil if the agent is
// unknown. The caller must not modify it.
func (n *Node) GrantOf(agent core.AgentID) *fleet.Grant {
	if r := n.store.get(statusKey(string(agent))); r != nil {
		if cert := n.store.cert(r.keyID); cert != nil {
			return &cert.Grant
		}
	}
	return nil
}
