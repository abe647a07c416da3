package gossip

import (
	"github.com/hashicorp/memberlist"
)

// The first byte of our messages within memberlist's.
const (
	typeEnvelope byte = iota + 1
	typeCertRequest
	typeCertResponse
	typeHeld // a record that came from elsewhere, with its age
	typeWant
	typeRevoked // a list of revoked certificates
	typeTold    // an operator's word and certificate, as a State
	typeLook    // a Want for what the member knows of the others
	typeState   // what a push/pull carries, over a stream that is open for good
)

const (
	// packetSize is the most bytes of a packet: 1,200 pass every path of the
	// internet (1,280 is IPv6's least MTU) with room for tunnels.
	packetSize = 1200
)

// message puts the type before the content.
func message(kind byte, content []byte) []byte {
	return append([]byte{kind}, content...)
}

// packetRoom is how many bytes of one of our messages fit a packet, after
// memberlist's type byte, checksum (5), label (2 and its length) and encryption
// (version, nonce and tag: 29).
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

// send gives a record to every member of the audience.
func (n *Node) send(k slot, raw []byte, to Audience) {
	for _, node := range n.members.audience(n.opts.Name, to) {
		n.deliver(node, k, raw)
	}
}

// deliver gives a record to one member.
func (n *Node) deliver(to *memberlist.Node, k slot, raw []byte) {
	way := n.post(to, k.lane(), message(typeEnvelope, raw))
	if way == "stream" && n.large.CompareAndSwap(false, true) {
		n.log.Info("record is too large for a packet; sending over streams", "kind", kindName(k.kind), "key", k.key, "bytes", len(raw))
	}
	n.metrics.sent.WithLabelValues(kindName(k.kind), way).Inc()
	n.metrics.carried.WithLabelValues(kindName(k.kind), "sent").Add(float64(len(raw)))
}

// lane is the key under which only the newest of a slot waits for a stream.
func (k slot) lane() string {
	return string(k.role) + " " + k.kind.String() + " " + k.origin + " " + k.key
}

// post sends one of our messages to a member: over the link that is open to it, else in a
// packet, or over a stream if it is too large for one, where it replaces a waiting one of the
// same key. It does not block, and says which way the message went.
func (n *Node) post(to *memberlist.Node, key string, m []byte) (way string) {
	if n.links.Put(to.Name, key, m) {
		return "link"
	}
	if to.Addr == nil { // the link has just ended
		n.metrics.dropped.WithLabelValues("link").Inc()
		return "link"
	}
	if len(m) > packetRoom(n.opts.Label, len(n.opts.Keys) > 0) {
		n.lanes.put(to, key, m)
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
