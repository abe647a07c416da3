package gossip

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// ErrStale refuses an operator's word that is not newer than what is known of it.
var ErrStale = errors.New("stale override: the same or a newer version exists")

// Submit takes an operator's signed word, with the operator's certificate, from outside
// of gossip, keeps it and spreads it. It believes it as it believes any other record: by
// the signature. An error of check refuses it too. Else the error is [ErrStale], or says
// why it is refused.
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
		return override.Override{}, refusal(j)
	}
	if err := check(j.Override); err != nil {
		return override.Override{}, err
	}
	n.store.addCert(by)
	k := slot{role: by.Role, kind: body.GetKind(), origin: body.GetOrigin(), key: body.GetKey()}
	r := newRecord(by, body, envelope, j, now)
	switch why, ok := n.store.put(k, r, now); {
	case why == trust.Replayed:
		return override.Override{}, ErrStale
	case !ok:
		return override.Override{}, fmt.Errorf("%s %q has reached the limit on stored overrides (%s); wait for some to expire", by.Role, by.Name, why)
	}
	n.ordered(j.Override)
	n.spread(k, body, r, by)
	return *j.Override, nil
}

// refusal is a judgement as an error.
func refusal(j trust.Judgement) error {
	if j.Err == nil {
		return fmt.Errorf("refused (%s)", j.Reason)
	}
	return fmt.Errorf("refused (%s): %w", j.Reason, j.Err)
}

// Overrides are the operators' words that are known, in a fixed order; which of them
// hold, [override.Stand] says. They are kept until they can have no effect any more.
// The slice is shared: readers must not change it.
func (n *Node) Overrides() []override.Override { return n.store.overrides(n.now()) }

// ordered tells of an operator's word that is new here.
func (n *Node) ordered(o *override.Override) {
	said := []any{"says", o.String(), "owner", o.Owner, "reason", o.Reason}
	if !o.Lifts { // what ends another word has no end itself
		said = append(said, "expires", o.Expires)
	}
	n.log.Info("received operator override", said...)
	n.changed()
}

// spread tells every member at once, and has them pass it on to whom this one can't
// reach. The certificate comes along, since an operator is no member who could be asked.
func (n *Node) spread(k slot, body *wire.Body, r *record, by *fleet.Cert) {
	told, err := encodeTold(by, &wire.Held{Envelope: r.raw})
	if err != nil {
		n.log.Error("failed to encode override for broadcast", "err", err)
		return
	}
	for _, node := range n.members.audience(n.opts.Name, Audience{}) {
		n.post(node, k.lane(), told)
	}
	n.passOn(k, body, r.raw, r.heard)
}

// encodeTold is the message of an operator's words with the certificate.
func encodeTold(by *fleet.Cert, words ...*wire.Held) ([]byte, error) {
	b, err := wire.EncodeState(&wire.State{Certs: [][]byte{by.DER}, Held: words})
	return message(typeTold, b), err
}

// told takes an operator's word from the member to whom it was said.
func (i *intake) told(content []byte, at time.Time) {
	state, err := wire.DecodeState(content)
	if err != nil {
		i.refuse(wire.Kind_OVERRIDE, "", trust.Malformed, err)
		return
	}
	for _, der := range state.GetCerts() {
		i.learn(der, at)
	}
	for _, h := range state.GetHeld() {
		i.envelope(h.GetEnvelope(), i.heardAt(h, at), passed)
	}
}

// retell tells one member all that an operator has said, over a stream.
func (i *intake) retell(to *memberlist.Node, by *fleet.Cert) {
	told, err := encodeTold(by, i.store.signed(by.KeyID, i.now())...)
	if err != nil {
		i.log.Error("failed to encode overrides for resending", "err", err)
		return
	}
	i.post(to, "told "+by.KeyID.String(), told)
}

// welcome brings a member up to date that was cut off, if there is one: what operators said
// meanwhile was told to each once, and the next push/pull with it may be minutes away.
// Directors, of which there are few, exchange all that they know.
func (i *intake) welcome(back *member) {
	switch {
	case back == nil:
	case back.Role == RoleDirector && i.opts.role() == RoleDirector:
		select {
		case i.back <- back.Addr:
		default: // many are back, who tell each other
		}
	default:
		for _, by := range i.store.operators() {
			i.retell(&back.node, by)
		}
	}
}
