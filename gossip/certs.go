package gossip

import (
	"errors"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// validCert returns the certificate for a key ID, or nil if it is unknown, expired or revoked.
func (n *Node) validCert(id fleet.KeyID) *fleet.Cert {
	c := n.store.cert(id)
	if c == nil || c.Valid(n.now()) != nil || n.opts.Roots.Revoked(c) {
		return nil
	}
	return c
}

// importCert stores a certificate if the fleet CA issued it.
func (i *receiver) importCert(der []byte, now time.Time) {
	cert, err := i.opts.Roots.Verify(der, now)
	if err != nil {
		i.refuse(wire.Kind_CERT, "", certReason(err), err)
		return
	}
	if i.store.addCert(cert) {
		wakeup.Notify(i.members.joined)
	}
}

// certReason classifies a certificate verification error, so that expiry does not count as forgery.
func certReason(err error) trust.Reason {
	if errors.Is(err, fleet.ErrExpired) {
		return trust.Expired
	}
	return trust.Forged
}

// requestSignerCert requests the unknown certificate that signed a record. It normally asks the member
// that published the record. For a relayed record it asks a random peer, because the publisher may be
// unreachable. An override is published by an operator, who is not a member and cannot be asked, so
// that certificate is only noted for requestOperatorCerts to fetch.
func (i *receiver) requestSignerCert(id fleet.KeyID, kind wire.Kind, origin string, by arrival) {
	if kind == wire.Kind_OVERRIDE && len(i.operators) < maxTracked {
		i.operators[id] = operatorCertAttempts
		return
	}
	node := i.members.find(origin)
	if node != nil && by == viaRelay {
		node = i.randomPeer()
	}
	if node != nil {
		i.requestCert(node, id)
	}
}

// requestMemberCerts requests the certificates of unverified members.
func (i *receiver) requestMemberCerts() {
	for id, node := range i.members.verifyAll(i.now()) {
		i.requestCert(node, id)
	}
}

func (i *receiver) requestCert(node *memberlist.Node, id fleet.KeyID) {
	if !allowSend(i.lastRequest, node.Name, i.now()) {
		return
	}
	b, err := wire.EncodeCertRequest(&wire.CertRequest{KeyId: id[:], From: i.opts.Name})
	if err != nil {
		i.log.Error("failed to encode certificate request", "key", id, "err", err)
		return
	}
	i.sendMessage(node, "ask "+id.String(), message(typeCertRequest, b))
}

// handleCertRequest responds to a certificate request if the certificate is known.
func (i *receiver) handleCertRequest(content []byte) {
	r, err := wire.DecodeCertRequest(content)
	if err != nil {
		i.refuse(wire.Kind_CERT, "", trust.Malformed, err)
		return
	}
	id := fleet.KeyID(r.GetKeyId())
	cert, node := i.store.cert(id), i.members.find(r.GetFrom())
	if cert == nil || node == nil || !allowSend(i.lastResponse, r.GetFrom(), i.now()) {
		return
	}
	if cert.Role == fleet.RoleOperator { // the requester had to drop this operator's overrides, so resend them too
		i.resendOverrides(node, cert)
		return
	}
	i.sendCert(node, "answer "+id.String(), cert)
}

// sendCert sends a certificate to a member, under the given key of its send queue.
func (n *Node) sendCert(to *memberlist.Node, key string, cert *fleet.Cert) {
	b, _ := wire.EncodeCertResponse(&wire.CertResponse{Cert: cert.DER}) // bytes always encode
	n.sendMessage(to, key, message(typeCertResponse, b))
}

// operatorCertAttempts is the number of attempts, repairInterval apart, to fetch an operator's
// certificate. Together they take four seconds, which is nearly always enough. The attempts are limited
// because anyone with the gossip key can send a record that names a nonexistent certificate.
const operatorCertAttempts = 16

// requestOperatorCerts asks random peers for missing operator certificates.
func (i *receiver) requestOperatorCerts() {
	for id, left := range i.operators {
		node := i.randomPeer()
		if left == 0 || node == nil || i.store.cert(id) != nil {
			delete(i.operators, id)
			continue
		}
		i.operators[id]--
		i.requestCert(node, id)
	}
}
