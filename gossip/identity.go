package gossip

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// certHead is how long before a member signs with a renewed certificate the others are
	// sent it: any path's delay.
	certHead = time.Second
	// updateTimeout bounds how long the others' notice of it is waited for.
	updateTimeout = 2 * time.Second
)

// Identity is who this member is now: its certificate may have been renewed.
func (n *Node) Identity() *fleet.Identity { return n.identity.Load() }

// cert is this member's certificate.
func (n *Node) cert() *fleet.Cert { return n.identity.Load().Cert }

// Reload takes over what of other options can change while the node runs: a renewed
// certificate, what the key file holds, and a newer list of revoked certificates. What
// [Options.Fixed] names must be equal. If anything in them is wrong nothing changes, but for
// what another process of the fleet could also say.
func (n *Node) Reload(o *Options) error {
	if err := n.renewable(o.Identity); err != nil {
		return fmt.Errorf("gossip member %q: %w", n.opts.Name, err)
	}
	for _, list := range o.Revoked {
		if err := n.Revoke(list); err != nil {
			return err
		}
	}
	if err := n.SetKeys(o.Keys); err != nil {
		return err
	}
	n.save.Store(&o.SaveKeys)
	return n.Renew(o.Identity)
}

// Renew goes on under another certificate of the same holder. The others are told of it
// first, so that they believe what it signs. Certificates are told apart by their keys; the
// old one stays good for what it has signed.
func (n *Node) Renew(id *fleet.Identity) error {
	if bytes.Equal(id.Cert.DER, n.cert().DER) {
		return nil
	}
	if err := n.renewable(id); err != nil {
		return fmt.Errorf("gossip member %q: %w", n.opts.Name, err)
	}
	n.store.addCert(id.Cert)
	if b, err := wire.EncodeCertResponse(&wire.CertResponse{Cert: id.Cert.DER}); err == nil {
		for _, to := range n.members.alive(n.opts.Name) {
			n.post(to, "renewed", message(typeCertResponse, b))
		}
	}
	select {
	case n.renewed <- id:
	case <-n.killed:
	}
	return nil
}

func (n *Node) renewable(id *fleet.Identity) error {
	old := n.cert()
	if id.Cert.Role != old.Role || id.Cert.Name != old.Name {
		return fmt.Errorf("renewed certificate belongs to %s %q but must belong to %s %q", id.Cert.Role, id.Cert.Name, old.Role, old.Name)
	}
	_, err := n.opts.Roots.Verify(id.Cert.DER, n.now())
	return err
}

// renew changes over to renewed certificates once others know them, and says everything
// again under them, before the old ones expire.
func (n *Node) renew(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case id := <-n.renewed:
			if !pause(ctx, certHead) {
				return
			}
			n.own.mu.Lock() // nothing is half signed by one and half by the other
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

// introduce is what a member shows of itself to be one: nobody else can take its name, and
// its word is good for no other address.
func introduce(id *fleet.Identity, name string, addr netip.AddrPort) (*wire.Meta, error) {
	m := &wire.Meta{Protocol: regions.ProtocolVersion, Role: wire.Role_AGENT, Region: id.Cert.Name, KeyId: id.Cert.KeyID[:]}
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

// checkProof reports whether a member's metadata is signed by the certificate that it
// names, and that certificate's to sign. It is false without an error as long as the
// certificate is not known.
func checkProof(cert *fleet.Cert, name string, addr netip.AddrPort, m *wire.Meta, now time.Time) (bool, error) {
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
