package gossip

import (
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// linkSyncInterval is the interval between state exchanges over a link, the equivalent of push/pull.
	linkSyncInterval = 20 * time.Second
	// fullSyncEvery is the number of exchanges after which everything is sent again. A link starts with the full state and
	// loses nothing, but an overloaded receiver may have dropped a message.
	fullSyncEvery = 15
)

// syncLinks periodically sends the state over every link, until ctx is canceled.
func (n *Node) syncLinks(ctx context.Context) {
	var previous stateContents
	for round := 0; wakeup.Sleep(ctx, linkSyncInterval); round++ {
		linked := n.members.linked()
		if round%fullSyncEvery == 0 || len(linked) == 0 {
			previous = nil
		}
		if len(linked) == 0 {
			continue
		}
		state := n.localState()
		previous = previous.omitFrom(state)
		m := message(typeState, n.encodeState(state))
		for _, name := range linked {
			n.links.Put(name, "sync", m)
		}
	}
}

// stateContents holds the hashes of a state's certificates and records.
type stateContents map[[sha256.Size]byte]bool

// omitFrom removes from s what c holds, and returns the contents that s had before. It keeps statuses, by which a receiver
// knows that it is in sync, and overrides, which must not wait for a full exchange.
func (c stateContents) omitFrom(s *wire.State) stateContents {
	all := stateContents{}
	wasSent := func(b []byte) bool {
		sum := sha256.Sum256(b)
		all[sum] = true
		return c[sum]
	}
	s.Certs = slices.DeleteFunc(s.GetCerts(), wasSent)
	s.Held = slices.DeleteFunc(s.GetHeld(), func(h *wire.Held) bool {
		_, body, _ := unpack(h.GetEnvelope()) // it was verified when it was stored
		isRepeated := body.GetKind() == wire.Kind_STATUS || body.GetKind() == wire.Kind_OVERRIDE
		return !isRepeated && wasSent(h.GetEnvelope())
	})
	return all
}
