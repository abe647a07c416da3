package daemon

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/expiry"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/certificates/renewal"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// credentials are the certificates that a daemon uses.
type credentials struct {
	gossip *gossip.Options
	admin  listenerTLS
	public listenerTLS // of the gateway or the redirector
}

// listenerTLS describes the TLS of a listener.
type listenerTLS struct {
	name, section string
	files         config.TLS
	config        *tls.Config // nil without TLS
}

func agentCredentials(cfg *config.Config, o agent.Options) credentials {
	return credentials{
		gossip: &o.Gossip,
		admin:  listenerTLS{"admin", "admin.tls", cfg.Admin.TLS, o.Admin.TLS},
		public: listenerTLS{"gateway", "agent.tls", cfg.Agent.TLS, o.TLS},
	}
}

func directorCredentials(cfg *config.Config, o node.Options) credentials {
	return credentials{
		gossip: &o.Gossip,
		admin:  listenerTLS{"admin", "admin.tls", cfg.Admin.TLS, o.Admin.TLS},
		public: listenerTLS{"redirect", "director.redirect.tls", cfg.Director.Redirect.TLS, o.RedirectTLS},
	}
}

// expiring returns the certificates that only an operator can renew.
func (c credentials) expiring(cfg *config.Config) (all []expiry.Certificate) {
	installation := renewal.Beside(cfg.Fleet.CAFile)
	if id := c.gossip.Identity; id != nil { // a standalone agent has none
		own := &x509.Certificate{NotBefore: id.Cert.NotBefore, NotAfter: id.Cert.NotAfter}
		ca := c.gossip.Roots.LastToExpire()
		remedy := renewal.Of(id.Cert.FromIssuer, cfg.Fleet.CAFile).Member(c.gossip.Name, own.NotAfter, ca)
		all = append(all, expiry.Certificate{Name: "member", Setting: "fleet.cert_file", Remedy: remedy, Certificate: own})
		if ca != nil {
			all = append(all, expiry.Certificate{Name: "ca", Setting: "fleet.ca_file", Remedy: installation.CA(), Certificate: ca})
		}
	}
	for _, l := range []listenerTLS{c.admin, c.public} {
		if last := l.lastCertificate(); last != nil {
			remedy := installation.Listener(c.gossip.Name, last.Subject.CommonName)
			all = append(all, expiry.Certificate{Name: l.name, Setting: l.section + ".cert_file", Remedy: remedy, Certificate: last})
		}
	}
	return all
}

// lastCertificate returns the listener's certificate, or the last of its series. It returns nil if no file supplies one.
func (l listenerTLS) lastCertificate() *x509.Certificate {
	if l.config != nil && len(l.config.Certificates) > 0 {
		return l.config.Certificates[0].Leaf
	}
	series, err := l.files.Series()
	if err != nil { // there is no file, or it is being replaced and a reload follows
		return nil
	}
	return series.Last()
}
