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
	// retransmitMult scales how often a broadcast is repeated: each member relays a message about
	// retransmitMult·log10(members) times. The comment on digestInterval works out the resulting
	// bandwidth.
	retransmitMult = 2
	// maxBroadcastSize is the maximum size in bytes of a signed record that members relay. A status
	// digest takes under 200 bytes with typical names, and 320 bytes with the longest.
	maxBroadcastSize = 512
	// maxBroadcasts is the capacity of the broadcast queue in messages, which take at most 512 KiB in
	// total. It allows one message per agent in a fleet of about 1,000 agents, five times the largest
	// fleet tested.
	maxBroadcasts = 1024
)

// broadcastQueue holds the records waiting to be relayed to other members.
type broadcastQueue struct {
	mu    sync.Mutex
	queue *relay.Queue
	full  sync.Once // logs the first overflow
	large sync.Once // logs the first oversized record
}

// classOf returns the broadcast priority of a record kind. It returns false for
// statuses, spillover targets and pod loads, which are sent only directly and
// never relayed.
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

// queueBroadcast queues a record to be piggybacked on memberlist's gossip to random members.
func (n *Node) queueBroadcast(k recordKey, body *wire.Body, raw []byte, received time.Time) {
	class, ok := classOf(k.kind)
	if !ok {
		return
	}
	n.broadcasts.mu.Lock()
	err := n.broadcasts.queue.Put(relay.Message{
		Name:  relay.Name{Role: string(k.role), Kind: int32(k.kind), Origin: k.origin, Key: k.key},
		Class: class, Epoch: body.GetEpoch(), Version: body.GetVersion(), Raw: raw, Heard: received,
	})
	n.broadcasts.mu.Unlock()
	if err == nil || errors.Is(err, relay.ErrOld) {
		return
	}
	n.metrics.dropped.WithLabelValues("relay").Inc()
	once := &n.broadcasts.large
	if errors.Is(err, relay.ErrFull) {
		once = &n.broadcasts.full
	}
	once.Do(func() {
		n.log.Warn("failed to queue record for broadcast; the next full state sync will deliver it", "kind", kindName(k.kind), "origin", k.origin, "key", k.key, "err", err)
	})
}

// encodeRelayed encodes a relayed record together with its age.
func encodeRelayed(raw []byte, age time.Duration) []byte {
	b, _ := wire.EncodeHeld(withAge(raw, age)) // bytes and numbers always encode
	return message(typeRelayed, b)
}

// withAge pairs an envelope with its age.
func withAge(raw []byte, age time.Duration) *wire.Held {
	return &wire.Held{Envelope: raw, AgeMs: uint64(max(0, age.Milliseconds()))}
}

// propagate passes on a newly accepted record. A record that arrived by relay is queued to be relayed
// further. A record that came directly from a member that had been silent triggers a resync with that
// member. An override is also forwarded to the peers on TLS links, because they receive no broadcasts.
func (i *receiver) propagate(k recordKey, body *wire.Body, cert *fleet.Cert, raw []byte, received time.Time, by arrival) {
	order := k.kind == wire.Kind_OVERRIDE
	switch {
	case by == viaDirect:
		i.resyncMember(i.members.recordContact(k.origin, received))
	case by == viaRelay, by == viaPushPull && order && i.Synced(): // peers may also have missed an override that this member learned of by push/pull
		i.queueBroadcast(k, body, raw, received)
	}
	if order {
		i.sendOverrides(i.members.filter((*member).hasOpenLink), k.queueKey(), cert, withAge(raw, i.now().Sub(received)))
	}
}
