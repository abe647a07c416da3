package gossip

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// announceOffer has a director pass a status on to the agents of other regions if it changes what they can forward to its
// region. They would otherwise learn that only from a digest or, over a link, from the next full state. before may be nil.
func (i *receiver) announceOffer(k recordKey, signer *fleet.Cert, before, r *record, now time.Time) {
	if r.status == nil || i.opts.role() != RoleDirector {
		return
	}
	last := &core.Status{}
	if before != nil && before.status != nil {
		last = before.status
	}
	if sameOffer(last, r.status) {
		return
	}
	// An agent on a link does not have the certificate of a new region.
	state := &wire.State{Certs: [][]byte{signer.DER}, Held: []*wire.Held{withAge(r.raw, now.Sub(r.received))}}
	announcement := message(typeState, i.encodeState(state))
	others := i.members.filter(func(e *member) bool {
		return e.State == MemberAlive && e.verified && e.Role == RoleAgent && e.Region != r.status.Region
	})
	for _, to := range others {
		i.sendMessage(to, k.queueKey(), announcement)
	}
}

// sameOffer reports whether two statuses have the same names, with pods for the same of them, and take clients alike.
// Only an agent with a roster queues forwarded requests.
func sameOffer(a, b *core.Status) bool {
	if a.Roster != b.Roster || a.Roster == (core.RosterID{}) {
		return a.Roster == b.Roster
	}
	return a.Draining == b.Draining && a.Stopping == b.Stopping && slices.Equal(podlessModels(a), podlessModels(b))
}

func podlessModels(s *core.Status) (models []core.ModelName) {
	for i := range s.Models {
		if s.Models[i].Pods.Taking() == 0 {
			models = append(models, s.Models[i].Name)
		}
	}
	return models
}
