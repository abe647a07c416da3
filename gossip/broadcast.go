package gossip

import (
	"errors"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/relay"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

const (
	// relayTimes is how often each member passes a message on, times the decimal
	// logarithm of the membership; see digestEvery.
	relayTimes = 2
	// maxRelayed is the most bytes of an envelope that is passed on. A digest has
	// less than 200 with names as they are, and 320 with the longest.
	maxRelayed = 512
	// maxRelays is how many messages wait to be passed on: one of each agent of a
	// fleet five times as large as any that was tested. They are half a MiB.
	maxRelays = 1024
)

// relays is the queue of what this member passes on.
type relays struct {
	mu    sync.Mutex
	queue *relay.Queue
	full  sync.Once // it was logged that there is no room
	large sync.Once // it was logged that a record is too large
}

// classOf is how urgently a record of a kind is passed on, or false if it never
// is: statuses, spill rows and loads of pods are sent to whom they concern.
func classOf(kind wire.Kind) (relay.Class, bool) {
	switch kind {
	case wire.Kind_STATUS, wire.Kind_SPILL, wire.Kind_PODS:
		return 0, false
	case wire.Kind_CONTROL, wire.Kind_OVERRIDE, wire.Kind_CERT:
		return relay.Control, true
	case wire.Kind_DIGEST:
		return relay.Digest, true
	default:
		return relay.Other, true
	}
}

// passOn has a record passed on to random members, a few times, with the news of
// who is a member.
func (n *Node) passOn(k slot, body *wire.Body, raw []byte, heard time.Time) {
	class, ok := classOf(k.kind)
	if !ok {
		return
	}
	n.relays.mu.Lock()
	err := n.relays.queue.Put(relay.Message{
		Name:  relay.Name{Role: string(k.role), Kind: int32(k.kind), Origin: k.origin, Key: k.key},
		Class: class, Epoch: body.GetEpoch(), Version: body.GetVersion(), Raw: raw, Heard: heard,
	})
	n.relays.mu.Unlock()
	if err == nil || errors.Is(err, relay.ErrOld) {
		return
	}
	n.metrics.dropped.WithLabelValues("relay").Inc()
	once := &n.relays.large
	if errors.Is(err, relay.ErrFull) {
		once = &n.relays.full
	}
	once.Do(func() {
		n.log.Warn("failed to queue record for broadcast; push/pull will deliver it", "kind", kindName(k.kind), "origin", k.origin, "key", k.key, "err", err)
	})
}

// encodeHeld is the message of a record that came from elsewhere.
func encodeHeld(raw []byte, age time.Duration) ([]byte, error) {
	b, err := wire.EncodeHeld(&wire.Held{Envelope: raw, AgeMs: uint64(max(0, age.Milliseconds()))})
	return message(typeHeld, b), err
}

// share passes on what is news here and came by itself, tells an operator's word at once to
// those who hear of others' records by links alone, and welcomes who is heard again.
func (i *intake) share(k slot, body *wire.Body, cert *fleet.Cert, raw []byte, heard time.Time, by way) {
	order := k.kind == wire.Kind_OVERRIDE
	switch {
	case by == direct:
		i.welcome(i.members.returned(k.origin, heard))
	case by == passed, by == pulled && order && i.Synced(): // others may not know it either
		i.passOn(k, body, raw, heard)
	}
	if !order {
		return
	}
	told, err := encodeTold(cert, &wire.Held{Envelope: raw, AgeMs: uint64(max(0, i.now().Sub(heard).Milliseconds()))})
	if err != nil {
		i.log.Error("failed to encode override for linked members", "err", err)
		return
	}
	for _, name := range i.members.linked() {
		i.links.Put(name, k.lane(), told)
	}
}
