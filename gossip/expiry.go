package gossip

import (
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// MemberCert identifies the certificate with which a member signs its records.
type MemberCert struct {
	Member string
	Role   Role
	// The remaining fields are zero until the member has reported to this node.
	KeyID           fleet.KeyID
	Issued, Expires time.Time
	FromIssuer      bool
}

// Certificates returns the certificate of each live member, sorted by member name. It also lists members
// that an expired certificate has cut off, unless their region has a live agent. Only a director hears of
// renewals promptly.
func (n *Node) Certificates() []MemberCert {
	var out []MemberCert
	members := n.members.all()
	for _, m := range members {
		c := MemberCert{Member: m.Name, Role: m.Role}
		// The keyring status is the one record that every member signs anew after a renewal and sends
		// to every director. The certificate of a link stays the same until the link is reopened.
		if m.Name == n.opts.Name {
			own := n.cert()
			c.KeyID, c.Issued, c.Expires, c.FromIssuer = own.KeyID, own.NotBefore, own.NotAfter, own.FromIssuer
		} else if r := n.store.get(recordKey{role: m.Role.certRole(), kind: wire.Kind_KEYS, origin: m.Name}); r != nil {
			c.KeyID, c.Expires = r.keyID, r.notAfter
			if cert := n.store.cert(r.keyID); cert != nil {
				c.Issued, c.FromIssuer = cert.NotBefore, cert.FromIssuer
			}
		}
		replaced := m.Role == RoleAgent && slices.ContainsFunc(members, func(o Member) bool { return o.Region == m.Region && o.State == MemberAlive })
		cutOff := m.State != MemberLeft && !c.Expires.IsZero() && m.Since.After(c.Expires)
		if m.State == MemberAlive || cutOff && !replaced {
			out = append(out, c)
		}
	}
	out = n.appendLongExpired(out)
	slices.SortFunc(out, func(a, b MemberCert) int { return strings.Compare(a.Member, b.Member) })
	return out
}

// appendLongExpired adds the expired certificates of this member and of each region's last agent, because the member list
// forgets their holders after an hour or a restart.
func (n *Node) appendLongExpired(all []MemberCert) []MemberCert {
	add := func(member string, cert *fleet.Cert) {
		if cert == nil || !n.now().After(cert.NotAfter) {
			return
		}
		all = slices.DeleteFunc(all, func(c MemberCert) bool { return c.Member == member && c.Expires.IsZero() })
		if !slices.ContainsFunc(all, func(c MemberCert) bool { return c.Member == member }) {
			all = append(all, MemberCert{Member: member, Role: roleOf(cert), KeyID: cert.KeyID, Issued: cert.NotBefore, Expires: cert.NotAfter, FromIssuer: cert.FromIssuer})
		}
	}
	add(n.opts.Name, n.cert())
	snapshot := n.Snapshot()
	for _, report := range snapshot.Reports {
		agent := string(report.Status.Agent)
		isLast := report.Heard.Equal(snapshot.Region(report.Status.Region).Heard)
		if r := n.store.get(statusKey(agent)); r != nil && isLast {
			add(agent, n.store.cert(r.keyID))
		}
	}
	return all
}

// RegionExpiry returns the expiry time of the certificate that signed a region's latest status, or the
// zero time for an unknown region.
func (n *Node) RegionExpiry(id core.RegionID) (expires time.Time) {
	var latest time.Time
	for _, report := range n.Snapshot().Reports {
		if report.Status.Region != id || report.Heard.Before(latest) {
			continue
		}
		if r := n.store.get(statusKey(string(report.Status.Agent))); r != nil {
			latest, expires = report.Heard, r.notAfter
		}
	}
	return expires
}
