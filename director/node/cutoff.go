package node

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/gossip"
)

var errCutOff = errors.New("this director reaches no region and answers from its last view of the fleet; " +
	"check its network and whether the regions are up")

// fleetContact is a director's contact with the rest of the fleet.
type fleetContact struct {
	cutOff bool // see [director.CutOff]
	// hasPeers is set if there are other directors that resolvers could use.
	hasPeers bool
	// deadRedirectors are the addresses to leave out of route.<zone>.
	deadRedirectors []netip.Addr
}

// updateContact evaluates the contact with the fleet after a plan.
func (l *planLoop) updateContact(in *director.Inputs, now time.Time) {
	var members []gossip.Member
	if l.members != nil {
		members = l.members()
	}
	l.peerList.update(members, now)
	peers := l.peerList.count(l.set.servers)
	l.contact.cutOff = director.CutOff(*in, peers)
	l.contact.hasPeers = peers > 0
	if !l.contact.cutOff && l.synced() { // otherwise the silence of peers says nothing about them
		self := peer{reaches: len(l.controller.Control().Steady) > 0}
		if m := findMember(members, l.set.name); m != nil {
			self.gossipIP = m.Addr.Addr()
		}
		l.contact.deadRedirectors = l.peerList.deadAddrs(l.set.name, self, l.set.servers, now)
	}
	l.metrics.cutOff.Set(indicator(l.contact.cutOff))
}

// logContact logs the changes in the contact with the fleet. Only the planning loop may call it.
func (n *Node) logContact(w *routingState) {
	before := n.loggedContact
	n.loggedContact = w.contact
	switch {
	case w.contact.cutOff && !before.cutOff:
		n.log.Warn("director is cut off from the fleet", "warning", errCutOff, "delays_answers", w.contact.hasPeers)
	case before.cutOff && !w.contact.cutOff:
		n.log.Info("director is no longer cut off from the fleet")
	}
	if configured := n.loop.set.route; !slices.Equal(w.route, withoutDead(configured, before.deadRedirectors)) {
		n.log.Info("live redirectors changed", "addresses", w.route, "configured", configured)
	}
}

// ReplyDelay is called by the DNS server, which holds back its replies for the returned time.
func (a *answerer) ReplyDelay() time.Duration {
	if a.yields() {
		return director.CutOffDelay
	}
	return 0
}

// yields reports whether clients should use another director.
func (a *answerer) yields() bool {
	contact := &a.state.Load().contact
	return contact.cutOff && contact.hasPeers
}

func (n *Node) cutOffWarnings() []string {
	if !n.loop.state.Load().contact.cutOff {
		return nil
	}
	return []string{errCutOff.Error()}
}
