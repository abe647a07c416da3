package agent

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/spilltoken"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// spillover is the proxy's place.Spiller. It adds the agent's knowledge of the fleet's models; see holders.go.
type spillover struct {
	*spill.Spiller
	agent *Agent
}

// Forward implements place.Spiller.
func (s spillover) Forward(now time.Time, req core.Query) (*place.QueueLease, bool) {
	if !s.Knows(req.Model) {
		return nil, false
	}
	return s.Spiller.Forward(now, req)
}

// issueSpillToken signs a single-use token for a request that spills over to
// another region.
func (a *Agent) issueSpillToken(to core.RegionID, req core.Query) string {
	req.Model = cmp.Or(req.Adapter, req.Model) // the other region routes by the adapter's name
	return spilltoken.Issue(a.gossip.Identity(), to, req, a.opts.Now())
}

// spillTLS returns the TLS config for spillover, which presents the region's
// fleet certificate as its client certificate.
func (a *Agent) spillTLS() *tls.Config {
	c := a.opts.SpillTLS.Clone()
	if c == nil {
		c = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	// Use a callback instead of the Certificates field, so that the certificate is sent even if its
	// issuer is not in the server's list of accepted CAs.
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		own := a.gossip.Identity().TLS()
		return &own, nil
	}
	return c
}

// serverTLS returns the gateway's TLS config, which requests but does not require a fleet client
// certificate. The request names only the fleet's CAs, so a browser does not ask its user to pick a
// certificate unless it holds one that they issued.
func (o *Options) serverTLS() *tls.Config {
	c := o.TLS.Clone()
	if c != nil && !o.Standalone {
		c.ClientAuth, c.ClientCAs = tls.RequestClientCert, o.Gossip.Roots.ClientCAs()
	}
	return c
}

// spillVerifier returns a function that verifies the token of a request spilled over from another
// region. The client certificate, which is present unless a load balancer terminates TLS, must
// belong to the region that signed the token.
func (a *Agent) spillVerifier(tokens *spilltoken.Checker) func(*http.Request, time.Time) (core.SpilledIn, error) {
	roots := a.opts.Gossip.Roots
	certs := fleet.NewTokenVerifier(roots)
	return func(r *http.Request, now time.Time) (core.SpilledIn, error) {
		v, err := tokens.Check(strings.Join(r.Header[proxy.SpillHeader], ","), now)
		if err != nil || r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
			return v.SpilledIn(), err
		}
		presented := fleet.PeerDER(r.TLS)
		peer, err := certs.Cert(presented, now)
		if errors.Is(err, fleet.ErrExpired) { // a busy connection outlasts a renewal, and the token is current
			peer, err = certs.Cert(presented, fleet.LastValid(presented, roots, now))
		}
		if err != nil {
			return core.SpilledIn{}, err
		}
		if peer.Role != fleet.RoleRegion || peer.Name != string(v.From) {
			return core.SpilledIn{}, fmt.Errorf("client certificate belongs to %s %q, but the spillover token is from region %q", peer.Role, peer.Name, v.From)
		}
		return v.SpilledIn(), nil
	}
}
