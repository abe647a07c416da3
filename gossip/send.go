package gossip

import (
	"github.com/hashicorp/memberlist"
)

// Message types: the first byte of each memberlist user message.
const (
	typeEnvelope byte = iota + 1
	typeCertRequest
	typeCertResponse
	typeRelayed // a relayed record with its age
	typeStatusRequest
	typeRevoked       // a list of revoked certificates
	typeOverrides     // overrides and the operator's certificate, as a wire.State
	typeViewRequest   // a wire.Want that requests the member's view
	typeState         // push/pull state sent over a link
	typeUsage         // a signed USAGE record with the counts for fleet-wide limits
	typeChanges       // a step of the exchange of changes to keys and routes
	typeMonths        // like typeUsage, for monthly limits
	typeRosterRequest // a wire.Want with the ID of a roster
	typeRoster        // an encoded roster
)

const (
	// packetSize is the maximum packet size in bytes. It fits IPv6's minimum MTU of 1,280 with
	// room for tunnel headers.
	packetSize = 1200
)

// message prefixes content with its type byte.
func message(kind byte, content []byte) []byte {
	return append([]byte{kind}, content...)
}

// packetRoom returns the number of bytes that a packet has left for a message. From packetSize it
// subtracts memberlist's overhead: 1 byte for the type, 5 for the checksum, 2 plus the length of the
// label if there is one, and 29 for the version, nonce and tag of an encrypted packet.
func packetRoom(label string, encrypted bool) int {
	room := packetSize - 1 - 5
	if label != "" {
		room -= 2 + len(label)
	}
	if encrypted {
		room -= 29
	}
	return room
}

// send sends a record to every member of the audience.
func (n *Node) send(k recordKey, raw []byte, to Audience) {
	for _, node := range n.members.audience(n.opts.Name, to) {
		n.deliver(node, k, raw)
	}
}

// deliver sends a record to one member and updates the metrics.
func (n *Node) deliver(to *memberlist.Node, k recordKey, raw []byte) {
	way := n.sendMessage(to, k.queueKey(), message(typeEnvelope, raw))
	if way == "stream" && n.large.CompareAndSwap(false, true) {
		n.log.Info("record is too large for a packet; sending it over TCP instead", "kind", kindName(k.kind), "key", k.key, "bytes", len(raw))
	}
	n.metrics.sent.WithLabelValues(kindName(k.kind), way).Inc()
	n.metrics.recordBytes.WithLabelValues(kindName(k.kind), "sent").Add(float64(len(raw)))
}

// queueKey returns the key under which send queues coalesce versions of this record.
func (k recordKey) queueKey() string {
	return string(k.role) + " " + k.kind.String() + " " + k.origin + " " + k.key
}

// sendMessage sends a message without blocking and returns the transport used. It prefers an open
// link, then a packet, then a stream if the message is too large. A queued message with the
// same key is replaced.
func (n *Node) sendMessage(to *memberlist.Node, key string, m []byte) (way string) {
	if n.links.Put(to.Name, key, m) {
		return "link"
	}
	if to.Addr == nil { // the link just closed
		n.metrics.dropped.WithLabelValues("link").Inc()
		return "link"
	}
	if len(m) > packetRoom(n.opts.Label, len(n.opts.Keys) > 0) {
		n.sendQueues.put(to, key, m)
		return "stream"
	}
	if ml := n.ml.Load(); ml != nil {
		if err := ml.SendBestEffort(to, m); err != nil {
			n.metrics.dropped.WithLabelValues("packet").Inc()
			n.log.Debug("failed to send packet", "to", to.Name, "err", err)
		}
	}
	return "packet"
}
