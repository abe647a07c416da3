package gossip

import (
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

// known gives a certificate of the fleet that holds now, nil if none of that key is known.
func (n *Node) known(id fleet.KeyID) *fleet.Cert {
	c := n.store.cert(id)
	if c == nil || c.Valid(n.now()) != nil || n.opts.Roots.Revoked(c) {
		return nil
	}
	return c
}

// learn takes a certificate if it is the fleet's.
func (i *intake) learn(der []byte, now time.Time) {
	cert, err := i.opts.Roots.Verify(der, now)
	if err != nil {
		i.refuse(wire.Kind_CERT, "", trust.Forged, err)
		return
	}
	if i.store.addCert(cert) {
		nudge(i.members.joined)
	}
}

// askFor asks the origin of a record for the certificate it signs with, or who may
// have passed it on: the origin may be out of reach. An operator is no member: whoever is
// one is asked, until somebody answers.
func (i *intake) askFor(id fleet.KeyID, kind wire.Kind, origin string, by way) {
	if kind == wire.Kind_OVERRIDE && len(i.operators) < maxNotes {
		i.operators[id] = unsignedTries
		return
	}
	node := i.members.find(origin)
	if node != nil && by == passed {
		node = anyOf(i.members.alive(i.opts.Name))
	}
	if node != nil {
		i.askCert(node, id)
	}
}

// strangers asks newcomers for their certificates.
func (i *intake) strangers() {
	for id, node := range i.members.prove(i.now()) {
		i.askCert(node, id)
	}
}

func (i *intake) askCert(node *memberlist.Node, id fleet.KeyID) {
	if !again(i.lastAsked, node.Name, i.now()) {
		return
	}
	b, err := wire.EncodeCertRequest(&wire.CertRequest{KeyId: id[:], From: i.opts.Name})
	if err != nil {
		i.log.Error("failed to encode certificate request", "key", id, "err", err)
		return
	}
	i.post(node, "ask "+id.String(), message(typeCertRequest, b))
}

// certRequest answers who asks for a certificate that is known here.
func (i *intake) certRequest(content []byte) {
	r, err := wire.DecodeCertRequest(content)
	if err != nil {
		i.refuse(wire.Kind_CERT, "", trust.Malformed, err)
		return
	}
	id := fleet.KeyID(r.GetKeyId())
	cert, node := i.store.cert(id), i.members.find(r.GetFrom())
	if cert == nil || node == nil || !again(i.lastAnswered, r.GetFrom(), i.now()) {
		return
	}
	if cert.Role == fleet.RoleOperator { // who asks has just missed what it signed
		i.retell(node, cert)
		return
	}
	b, err := wire.EncodeCertResponse(&wire.CertResponse{Cert: cert.DER})
	if err != nil {
		i.log.Error("failed to encode certificate response", "key", id, "err", err)
		return
	}
	i.post(node, "answer "+id.String(), message(typeCertResponse, b))
}

// unsignedTries is how often a member is asked for the certificate behind an operator's
// word, every repairEvery: for four seconds, in which nearly every question arrives, and
// not for ever, since anybody with the gossip key can name a certificate that is not there.
const unsignedTries = 16

// unsigned asks for the certificates of operators whose words came without.
func (i *intake) unsigned() {
	for id, left := range i.operators {
		node := anyOf(i.members.alive(i.opts.Name))
		if left == 0 || node == nil || i.store.cert(id) != nil {
			delete(i.operators, id)
			continue
		}
		i.operators[id]--
		i.askCert(node, id)
	}
}
