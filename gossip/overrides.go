package gossip

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/override"
)

// ErrStale is returned for an override that is not newer than the stored version.
var ErrStale = errors.New("stale override: the same or a newer version exists")

// Submit verifies, stores and broadcasts a signed override received outside gossip. cert is
// the operator's DER certificate. After verification, check may reject the override by
// returning an error. Submit returns [ErrStale] if the same or a newer version exists.
func (n *Node) Submit(cert, envelope []byte, check func(*override.Override) error) (override.Override, error) {
	now := n.now()
	by, err := n.opts.Roots.Verify(cert, now)
	if err != nil {
		return override.Override{}, err
	}
	env, body, err := unpack(envelope)
	if err != nil {
		return override.Override{}, err
	}
	if body.GetKind() != wire.Kind_OVERRIDE || fleet.KeyID(env.GetKeyId()) != by.KeyID {
		return override.Override{}, fmt.Errorf("record is not an override signed by %s %q", by.Role, by.Name)
	}
	j := trust.Judge(env, body, by, now)
	if j.Reason != "" {
		n.metrics.refused.WithLabelValues(string(j.Reason)).Inc()
		return override.Override{}, fmt.Errorf("refused (%s): %w", j.Reason, j.Err)
	}
	if err := check(j.Override); err != nil {
		return override.Override{}, err
	}
	n.store.addCert(by)
	k := recordKey{role: by.Role, kind: body.GetKind(), origin: body.GetOrigin(), key: body.GetKey()}
	r := newRecord(by, body, envelope, j, now)
	switch reason, ok := n.store.put(k, r, now); {
	case reason == trust.Replayed:
		return override.Override{}, ErrStale
	case !ok:
		return override.Override{}, fmt.Errorf("%s %q has reached the limit on stored overrides (%s); wait for some to expire", by.Role, by.Name, reason)
	}
	n.announceOverride(j.Override)
	n.broadcastOverride(k, body, r, by)
	return *j.Override, nil
}

// Overrides returns the stored overrides in deterministic order. They are retained until they
// can no longer have an effect; [override.Stand] selects the active ones. Callers must not
// modify the slice.
func (n *Node) Overrides() []override.Override { return n.store.overrides(n.now()) }

// announceOverride logs a new override and signals Changes.
func (n *Node) announceOverride(o *override.Override) {
	result := []any{"says", o.String(), "owner", o.Owner, "reason", o.Reason}
	if !o.Lifts { // a removal has no expiry
		result = append(result, "expires", o.Expires)
	}
	n.log.Info("received operator override", result...)
	n.notifyChanged()
}

// broadcastOverride sends an override directly to every known member, and also
// queues it for relaying in case a direct send fails. The certificate is
// attached because an operator is not a member and cannot be asked for it.
func (n *Node) broadcastOverride(k recordKey, body *wire.Body, r *record, by *fleet.Cert) {
	n.sendOverrides(n.members.audience(n.opts.Name, Audience{}), k.queueKey(), by, &wire.Held{Envelope: r.raw})
	n.queueBroadcast(k, body, r.raw, r.received)
}

// sendOverrides sends overrides together with the operator's certificate.
func (n *Node) sendOverrides(to []*memberlist.Node, key string, by *fleet.Cert, overrides ...*wire.Held) {
	b, err := wire.EncodeState(&wire.State{Certs: [][]byte{by.DER}, Held: overrides})
	if err != nil {
		n.log.Error("failed to encode overrides", "operator", by.Name, "err", err)
		return
	}
	for _, node := range to {
		n.sendMessage(node, key, message(typeOverrides, b))
	}
}

// handleOverrides processes overrides sent together with their certificate.
func (i *receiver) handleOverrides(content []byte, at time.Time) {
	state, err := wire.DecodeState(content)
	if err != nil {
		i.refuse(wire.Kind_OVERRIDE, "", trust.Malformed, err)
		return
	}
	i.importRecords(state, at, viaRelay)
}

// resendOverrides sends one member all stored overrides signed with an operator's certificate.
func (i *receiver) resendOverrides(to *memberlist.Node, by *fleet.Cert) {
	i.sendOverrides([]*memberlist.Node{to}, "told "+by.KeyID.String(), by, i.store.signedBy(by.KeyID, i.now())...)
}

// resyncMember resends the stored overrides to m, a member that is reachable
// again. It does nothing if m is nil. Overrides are otherwise sent only
// once, and the next push/pull with that member may be minutes away. Two
// directors exchange their full state instead, which is affordable because
// directors are few.
func (i *receiver) resyncMember(m *member) {
	switch {
	case m == nil:
	case m.Role == RoleDirector && i.opts.role() == RoleDirector:
		i.requestJoin(m.Addr)
	default:
		for _, by := range i.store.operators() {
			i.resendOverrides(&m.node, by)
		}
	}
}
