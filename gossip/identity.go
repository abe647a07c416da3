package gossip

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// certLeadTime is the delay between announcing a renewed certificate and signing with it. It
	// exceeds the network latency to any peer, so that the certificate arrives before the first record
	// signed with it.
	certLeadTime = time.Second
	// updateTimeout bounds the wait for the metadata update to be broadcast.
	updateTimeout = 2 * time.Second
)

// Identity returns the member's current identity, which changes on certificate renewal.
func (n *Node) Identity() *fleet.Identity { return n.identity.Load() }

func (n *Node) cert() *fleet.Cert { return n.identity.Load().Cert }

// Reload applies the options that can change at run time: a renewed certificate, the gossip keys,
// seeds, links, further CAs of the issuer and newer revocation lists. The options compared by [Options.Fixed] must be unchanged. On error,
// CAs, revocation lists and gossip keys may already have been applied. That is acceptable because a restart or a peer
// could have delivered the same changes.
func (n *Node) Reload(o *Options) error {
	if dropped := n.opts.Roots.TrustIssuersOf(o.Roots); len(dropped) > 0 {
		n.log.Warn("CAs that were removed from fleet.issuer_ca_file stay trusted until a restart", "cas", dropped)
	}
	if err := n.checkRenewal(o.Identity); err != nil {
		return fmt.Errorf("gossip member %q: %w", n.opts.Name, err)
	}
	for _, list := range o.Revoked {
		if err := n.Revoke(list); err != nil {
			return err
		}
	}
	n.keysReadOnly.Store(o.KeysReadOnly)
	if err := n.SetKeys(o.Keys); err != nil {
		return err
	}
	n.save.Store(&o.SaveKeys)
	n.peers.Store(o.peers())
	return n.Renew(o.Identity)
}

// Renew switches to a new certificate with the same role and name. Peers receive it first so
// that they can verify its signatures. Certificates are identified by key, and records signed
// with the old one remain valid.
func (n *Node) Renew(id *fleet.Identity) error {
	if bytes.Equal(id.Cert.DER, n.cert().DER) {
		return nil
	}
	if err := n.checkRenewal(id); err != nil {
		return fmt.Errorf("gossip member %q: %w", n.opts.Name, err)
	}
	n.store.addCert(id.Cert)
	for _, to := range n.members.alive(n.opts.Name) {
		n.sendCert(to, "renewed", id.Cert)
	}
	select {
	case n.renewed <- id:
	case <-n.killed:
	}
	return nil
}

func (n *Node) checkRenewal(id *fleet.Identity) error {
	old := n.cert()
	if id.Cert.Role != old.Role || id.Cert.Name != old.Name {
		return fmt.Errorf("renewed certificate belongs to %s %q but must belong to %s %q", id.Cert.Role, id.Cert.Name, old.Role, old.Name)
	}
	at := n.now()
	if bytes.Equal(id.Cert.DER, old.DER) { // its expiry must not hold up the reload of other settings
		at = fleet.LastValid(old.DER, n.opts.Roots, at)
	}
	_, err := n.opts.Roots.Verify(id.Cert.DER, at)
	return err
}

// renewLoop activates each renewed certificate once peers have had time to receive it, then
// republishes all records so that they outlive the old certificate.
func (n *Node) renewLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case id := <-n.renewed:
			if !wakeup.Sleep(ctx, certLeadTime) {
				return
			}
			if n.cert().Valid(n.now()) != nil {
				// Certificates tend to expire together. Members that have evicted each other would never
				// exchange their new ones.
				n.members.unbarAll()
			}
			n.own.mu.Lock() // do not switch identity while a record is being signed
			n.identity.Store(id)
			n.own.mu.Unlock()
			n.log.Info("certificate renewed", "key", id.Cert.KeyID, "expires", id.Cert.NotAfter)
			n.republish()
			if err := n.ml.Load().UpdateNode(updateTimeout); err != nil {
				n.log.Info("certificate renewed, but the membership update was not broadcast in time", "err", err)
			}
		}
	}
}

// signMeta builds a member's signed metadata. The signature covers the name and
// address, so the metadata cannot be reused under another name or from another
// address.
func signMeta(id *fleet.Identity, name string, addr netip.AddrPort) (*wire.Meta, error) {
	m := &wire.Meta{Protocol: core.ProtocolVersion, Role: wire.Role_AGENT, Region: id.Cert.Name, KeyId: id.Cert.KeyID[:]}
	if id.Cert.Role == fleet.RoleDirector {
		m.Role, m.Region = wire.Role_DIRECTOR, ""
	}
	b, err := wire.MemberBytes(name, addr.String(), m)
	if err != nil {
		return nil, err
	}
	m.Sig = id.Sign(fleet.MemberDomain, b)
	return m, nil
}

// verifyMeta reports whether a member's metadata is signed by cert and matches its role and
// name. It returns false and no error if cert is nil (not received yet).
func verifyMeta(cert *fleet.Cert, name string, addr netip.AddrPort, m *wire.Meta, now time.Time) (bool, error) {
	if cert == nil {
		return false, nil
	}
	b, err := wire.MemberBytes(name, addr.String(), m)
	if err != nil {
		return false, err
	}
	if err := cert.Verify(fleet.MemberDomain, b, m.GetSig(), now); err != nil {
		return false, err
	}
	role, region := wire.Role_AGENT, cert.Name
	if cert.Role == fleet.RoleDirector {
		role, region = wire.Role_DIRECTOR, ""
	}
	if cert.Role == fleet.RoleOperator || m.GetRole() != role || m.GetRegion() != region || !cert.Owns(name) {
		return false, fmt.Errorf("%w: member name, role or region does not match the certificate of %s %q", fleet.ErrRefused, cert.Role, cert.Name)
	}
	return true, nil
}
