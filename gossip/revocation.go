package gossip

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// revocationFanout is the number of peers to which each member forwards a new revocation list. With
// four, the list reaches 98% of members. The rest get it in their next full state exchange (push/pull).
const revocationFanout = 4

// Revoke applies and forwards a revocation list (PEM or DER, signed by the fleet key) if it is
// newer than the current one. Records signed with revoked certificates are deleted
// immediately, and their holders are evicted.
func (n *Node) Revoke(list []byte) error {
	l, err := n.opts.Roots.ParseRevoked(list)
	if err != nil {
		return fmt.Errorf("gossip member %q: %w", n.opts.Name, err)
	}
	updated := n.opts.Roots.Revoke(l)
	n.purgeRevoked() // even if not new: another user of the same Roots may have applied the list
	if !updated {
		return nil
	}
	n.log.Warn("applied certificate revocation list", "list", l.Number, "certificates", l.Count())
	if n.opts.Roots.Revoked(n.cert()) {
		n.log.Error("this member's certificate was revoked; peers reject its records until a new certificate is installed")
	}
	for _, to := range n.randomPeers(revocationFanout) {
		n.sendMessage(to, "revoked", message(typeRevoked, l.DER))
	}
	return nil
}

// RevokeNext is like [Node.Revoke] but returns an error unless the list extends the fleet's
// current one. Use it for lists submitted by operators.
func (n *Node) RevokeNext(list []byte) error {
	l, err := n.opts.Roots.ParseRevoked(list)
	if err == nil {
		err = n.opts.Roots.Continues(l)
	}
	if err != nil {
		return fmt.Errorf("gossip member %q: %w", n.opts.Name, err)
	}
	return n.Revoke(list)
}

// Revoked returns the latest revocation lists, at most one per fleet CA.
func (n *Node) Revoked() []*fleet.Revoked { return n.opts.Roots.RevokedLists() }

// handleRevocation applies a revocation list received from a peer.
func (i *receiver) handleRevocation(list []byte) {
	if slices.ContainsFunc(i.opts.Roots.RevokedLists(), func(l *fleet.Revoked) bool { return bytes.Equal(l.DER, list) }) {
		i.purgeRevoked()
		return
	}
	if err := i.Revoke(list); err != nil {
		i.refuse(wire.Kind_CERT, "", trust.Forged, err)
	}
}

// purgeRevoked deletes records signed with revoked certificates and triggers a membership check.
func (n *Node) purgeRevoked() {
	if keys := n.store.purge(n.opts.Roots.Revoked); len(keys) > 0 {
		n.members.markRevoked(keys)
		n.notifyChanged()
	}
	wakeup.Notify(n.members.joined)
}
