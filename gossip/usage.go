package gossip

import (
	"context"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// This file carries the messages of Options.Ledger and Options.Months. They are signed like records, but have their own
// message types and bypass the store: the ledger handles loss and replays itself, and a member that
// predates the type drops them without logging.

const (
	// maxUsageInbox is the capacity of the queue of incoming usage messages. The ledger recovers any
	// that are dropped.
	maxUsageInbox = 512
	// usageQueueKeys is the number of usage messages that can wait in one member's send queue. Further
	// ones replace them, so that usage never takes the room that statuses need.
	usageQueueKeys = 24
)

// usageExchange is the state of a node's usage messages.
type usageExchange struct {
	inbox chan usageMessage
	sent  atomic.Uint64 // chooses the key in a send queue
}

// usageMessage is an incoming message whose signature has been verified.
type usageMessage struct {
	ledger  byte // the message type
	from    string
	message *quota.Message
}

// ledgerTypes lists the message types that have a ledger.
var ledgerTypes = [...]byte{typeUsage, typeMonths}

// ledger returns the ledger for a message type, which may be nil.
func (n *Node) ledger(messageType byte) *quota.Ledger {
	if messageType == typeMonths {
		return n.opts.Months
	}
	return n.opts.Ledger
}

// usageLoop sends the ledgers' reports and passes them the messages of other members. It runs apart
// from the receiver so that merging many counts does not delay statuses.
func (n *Node) usageLoop(ctx context.Context) {
	if n.opts.Ledger == nil && n.opts.Months == nil {
		return
	}
	tick := wakeup.NewTicker(quota.Tick)
	defer tick.Stop()
	logged := map[string]bool{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			for _, t := range ledgerTypes {
				if l := n.ledger(t); l != nil && l.Due(n.now()) {
					n.reportUsage(t)
				}
			}
		case in := <-n.usage.inbox:
			reply, err := n.ledger(in.ledger).Receive(n.now(), in.from, in.message)
			if err != nil && !logged[in.from] && len(logged) < maxTracked {
				logged[in.from] = true
				n.log.Warn("ignoring a member's counts for fleet-wide limits", "origin", in.from, "err", err)
			}
			if reply != nil {
				n.sendUsage(in.ledger, reply, in.from, n.routeTo(in.from))
			}
		}
	}
}

// reportAllUsage sends the changes of both ledgers, even if they are not due.
func (n *Node) reportAllUsage() {
	for _, t := range ledgerTypes {
		if n.ledger(t) != nil {
			n.reportUsage(t)
		}
	}
}

// reportUsage sends a ledger's changes to all members.
func (n *Node) reportUsage(messageType byte) {
	for _, m := range n.ledger(messageType).Report(n.now()) {
		n.sendUsage(messageType, &m, "", n.members.audience(n.opts.Name, Audience{}))
	}
}

// routeTo returns the member with the given name. If that member is not a direct peer, as when either
// side is a linked agent, it returns a director that may be able to forward to it.
func (n *Node) routeTo(name string) []*memberlist.Node {
	peers := n.members.audience(n.opts.Name, Audience{})
	if i := slices.IndexFunc(peers, func(p *memberlist.Node) bool { return p.Name == name }); i >= 0 {
		return peers[i : i+1]
	}
	directors := n.members.filter(func(e *member) bool { return e.Role == RoleDirector && e.State == MemberAlive && e.verified })
	if len(directors) == 0 || n.opts.role() == RoleDirector {
		return nil
	}
	return directors[:min(len(directors), 2)] // a second one, in case the first has no link to the member
}

// sendUsage signs a message for the named member, or for all if name is empty, and sends it to via.
func (n *Node) sendUsage(messageType byte, m *quota.Message, name string, via []*memberlist.Node) {
	if len(via) == 0 {
		return
	}
	payload, err := wire.EncodeUsage(m)
	var raw []byte
	if err == nil {
		// The payload has its own sequence number, so the epoch and version are not used.
		raw, err = n.sign(&wire.Body{Kind: wire.Kind_USAGE, Origin: n.opts.Name, Epoch: 1, Version: 1, Key: name, Payload: payload})
	}
	if err != nil {
		n.log.Error("failed to encode the counts for fleet-wide limits", "err", err)
		return
	}
	n.deliverUsage(messageType, raw, via)
}

func (n *Node) deliverUsage(messageType byte, raw []byte, to []*memberlist.Node) {
	kind, m := kindName(wire.Kind_USAGE), message(messageType, raw)
	key := "usage " + strconv.FormatUint(n.usage.sent.Add(1)%usageQueueKeys, 10)
	for _, node := range to {
		n.metrics.sent.WithLabelValues(kind, n.sendMessage(node, key, m)).Inc()
		n.metrics.recordBytes.WithLabelValues(kind, "sent").Add(float64(len(raw)))
	}
}

// handleUsage verifies a usage message and queues it for the ledger.
func (i *receiver) handleUsage(messageType byte, raw []byte) {
	const kind = wire.Kind_USAGE
	env, body, err := unpack(raw)
	if err != nil || body.GetKind() != kind {
		i.refuse(kind, "", trust.Malformed, err)
		return
	}
	origin := body.GetOrigin()
	i.metrics.recordBytes.WithLabelValues(kindName(kind), "received").Add(float64(len(raw)))
	cert := i.validCert(fleet.KeyID(env.GetKeyId()))
	if cert == nil {
		i.refuse(kind, origin, trust.UnknownKey, nil)
		for _, node := range i.routeTo(origin) {
			i.requestCert(node, fleet.KeyID(env.GetKeyId()))
		}
		return
	}
	if j := trust.Judge(env, body, cert, i.now()); j.Reason != "" {
		i.refuse(kind, origin, j.Reason, j.Err)
		return
	}
	if cert.Role != fleet.RoleRegion && cert.Role != fleet.RoleDirector {
		i.refuse(kind, origin, trust.Role, nil)
		return
	}
	if i.opts.role() == RoleDirector && cert.Role == fleet.RoleRegion {
		i.forwardUsage(messageType, raw, origin, body.GetKey())
	}
	if to := body.GetKey(); i.ledger(messageType) == nil || to != "" && to != i.opts.Name {
		i.count(kind, "ignored")
		return
	}
	m, err := wire.DecodeUsage(body.GetPayload())
	if err != nil {
		i.refuse(kind, origin, trust.Malformed, err)
		return
	}
	select {
	case i.usage.inbox <- usageMessage{messageType, origin, m}:
		i.count(kind, "accepted")
	default:
		i.metrics.dropped.WithLabelValues("records").Inc()
	}
}

// forwardUsage passes an agent's message on to the agents that it cannot reach itself, because either
// it or they are connected only by links to directors. Agents never forward, so there are no loops.
func (n *Node) forwardUsage(messageType byte, raw []byte, origin, to string) {
	linked := n.members.linked()
	if len(linked) == 0 {
		return
	}
	fromLink := slices.Contains(linked, origin)
	n.deliverUsage(messageType, raw, n.members.filter(func(e *member) bool {
		return e.Role == RoleAgent && e.State == MemberAlive && e.verified && e.Name != origin &&
			(fromLink || e.Linked) && (to == "" || to == e.Name)
	}))
}
