package gossip

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

// fanout is to how many members a new list of revoked certificates is passed on by each
// who learns of it. Four reach 98 of 100, push/pull the others.
const fanout = 4

// Revoke takes a list of revoked certificates over (PEM or DER, signed by the fleet's key),
// if it is newer than the last, and passes it on. What revoked certificates have signed is
// forgotten at once, and their holders are no members any more.
func (n *Node) Revoke(list []byte) error {
	l, err := n.opts.Roots.ParseRevoked(list)
	if err != nil {
		return fmt.Errorf("gossip member %q: %w", n.opts.Name, err)
	}
	news := n.opts.Roots.Revoke(l)
	n.purge() // whoever shares the roots may have told them
	if !news {
		return nil
	}
	n.log.Warn("applied certificate revocation list", "list", l.Number, "certificates", l.Count())
	if n.opts.Roots.Revoked(n.cert()) {
		n.log.Error("this member's certificate was revoked; peers reject its records until a new certificate is installed")
	}
	for range fanout {
		if to := anyOf(n.members.alive(n.opts.Name)); to != nil {
			n.post(to, "revoked", message(typeRevoked, l.DER))
		}
	}
	return nil
}

// RevokeNext is Revoke for a list from an operator, who is told if it does not continue the
// fleet's.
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

// Revoked are the newest lists of revoked certificates that are known: none, or one of each
// fleet key.
func (n *Node) Revoked() []*fleet.Revoked { return n.opts.Roots.RevokedLists() }

// revoke takes a list of revoked certificates from another member.
func (i *intake) revoke(list []byte) {
	if slices.ContainsFunc(i.opts.Roots.RevokedLists(), func(l *fleet.Revoked) bool { return bytes.Equal(l.DER, list) }) {
		i.purge()
		return
	}
	if err := i.Revoke(list); err != nil {
		i.refuse(wire.Kind_CERT, "", trust.Forged, err)
	}
}

// purge forgets what revoked certificates have signed.
func (n *Node) purge() {
	if n.store.purge(n.opts.Roots.Revoked) {
		n.changed()
	}
	nudge(n.members.joined)
}
