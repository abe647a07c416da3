package daemon

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/rhumb-lb/rhumb/cmd/internal/expiry"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// agentCertificates returns the certificates that an agent with options o uses.
func agentCertificates(o agent.Options) []expiry.Certificate {
	all := appendTLS(fleetCertificates(&o.Gossip), "admin", "admin.tls", o.Admin.TLS)
	return appendTLS(all, "gateway", "agent.tls", o.TLS)
}

// directorCertificates returns the certificates that a director with options o uses.
func directorCertificates(o node.Options) []expiry.Certificate {
	all := appendTLS(fleetCertificates(&o.Gossip), "admin", "admin.tls", o.Admin.TLS)
	return appendTLS(all, "redirect", "director.redirect.tls", o.RedirectTLS)
}

// fleetCertificates returns a member's certificate and the fleet's CA. A standalone agent has neither.
func fleetCertificates(o *gossip.Options) []expiry.Certificate {
	if o.Identity == nil {
		return nil
	}
	own := &x509.Certificate{NotBefore: o.Identity.Cert.NotBefore, NotAfter: o.Identity.Cert.NotAfter}
	return []expiry.Certificate{
		{Name: "member", Setting: "fleet.cert_file", Remedy: "run rhumb renew and deliver the new files, or rhumb invite if this machine joined; no restart is needed", Certificate: own},
		{Name: "ca", Setting: "fleet.ca_file", Remedy: "replace the fleet's CA as docs/certificates.md describes", Certificate: o.Roots.LastToExpire()},
	}
}

// appendTLS appends the server certificate of a listener, unless TLS is off there.
func appendTLS(all []expiry.Certificate, name, section string, c *tls.Config) []expiry.Certificate {
	if c == nil || len(c.Certificates) == 0 || c.Certificates[0].Leaf == nil {
		return all
	}
	return append(all, expiry.Certificate{
		Name: name, Setting: section + ".cert_file", Remedy: "replace the certificate and key files; no restart is needed", Certificate: c.Certificates[0].Leaf,
	})
}
