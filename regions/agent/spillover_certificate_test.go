package agent

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/fleet/certmanagertest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/spilltoken"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

func TestSpilloverConnectionOutlastsItsCertificate(t *testing.T) {
	start := time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC)
	ca, err := certmanagertest.SelfSigned(certmanagertest.Spec{CommonName: "rhumb", IsCA: true}, start)
	a := new(Agent)
	a.opts.Gossip.Roots = fleet.NewRoots()
	if err != nil || a.opts.Gossip.Roots.TrustIssuer(ca.CA) != nil {
		t.Fatal("no issuer:", err)
	}
	issue := func(region string, at time.Time) *fleet.Identity {
		s, err := ca.Issue(certmanagertest.Spec{URIs: []string{"rhumb://region/" + region, "rhumb://endpoint/https://example.com"}}, at)
		if err != nil {
			t.Fatal(err)
		}
		id, err := fleet.ParseIdentity(s.Cert, s.Key, a.opts.Gossip.Roots, at)
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	now := start.AddDate(0, 0, 91)
	first, renewed := issue("eu", start), issue("eu", start.AddDate(0, 0, 60))
	verify := a.spillVerifier(spilltoken.NewChecker("us", a.opts.Gossip.Roots))
	for name, c := range map[string]struct {
		connection, token *fleet.Identity
		accepted          bool
	}{
		"both renewed":                {renewed, renewed, true},
		"an older connection":         {first, renewed, true},
		"an expired token":            {first, first, false},
		"another region's connection": {issue("ap", start), renewed, false},
	} {
		chain, _ := x509.ParseCertificates(c.connection.Cert.DER)
		r := &http.Request{TLS: &tls.ConnectionState{PeerCertificates: chain}, Header: http.Header{}}
		r.Header.Set(proxy.SpillHeader, spilltoken.Issue(c.token, "us", core.Query{Request: core.Request{Model: "llama"}}, now))
		if _, err := verify(r, now); (err == nil) != c.accepted {
			t.Errorf("%s: %v", name, err)
		}
	}
}
