package config

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet/certmanagertest"
)

func TestMemberWithAnIssuersFiles(t *testing.T) {
	const endpoint, issuer = "rhumb://endpoint/http://192.0.2.10:8080", "issuer_ca_file: ca.crt"
	f := fixtureFiles(t)
	f.Write("good.yaml", goodKeys)
	ca, err := certmanagertest.SelfSigned(certmanagertest.Spec{CommonName: "rhumb", IsCA: true}, noon)
	if err != nil {
		t.Fatal(err)
	}
	f.Write("ca.crt", string(ca.CA))
	for name, c := range map[string]struct {
		trust, endpoint, problem string
		waits                    bool // for changes, which only operators can make
	}{
		"only an issuer":         {trust: issuer, endpoint: endpoint},
		"also the fleet's CA":    {trust: issuer + ", ca_file: fleet.pem", endpoint: endpoint, waits: true},
		"the issuer's operators": {trust: issuer + ", issuer_operators: true", endpoint: endpoint, waits: true},
		"an untrusted issuer":    {trust: "ca_file: fleet.pem", endpoint: endpoint, problem: "not signed by the CA"},
		"a member as the issuer": {trust: "issuer_ca_file: tls.pem", endpoint: endpoint, problem: "fleet.issuer_ca_file: cannot use"},
		"an invalid URI name":    {trust: issuer, endpoint: endpoint + "1", problem: "fleet.cert_file"},
		"another port":           {trust: issuer, endpoint: strings.TrimSuffix(endpoint, "80"), problem: "a Certificate as in"},
	} {
		// The issuer's clock is ahead.
		s, err := ca.Issue(certmanagertest.Spec{URIs: []string{"rhumb://region/eu-west", c.endpoint}, PrivateKey: certmanagertest.Key{Algorithm: "ECDSA"}}, noon.Add(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		f.Write("tls.pem", string(s.Cert))
		f.Write("tls.key", string(s.Key))
		text := strings.NewReplacer("ca_file: fleet.pem", c.trust, "FLEET", "tls", "GATEWAY", "gateway", "KEYS", "good.yaml").Replace(served)
		cfg, err := Load(f.Write("rhumb.yaml", text), Source{Now: atNoon})
		if err != nil || c.problem != "" {
			if err == nil || c.problem == "" || !strings.Contains(err.Error(), c.problem) {
				t.Errorf("%s: %v, want %q", name, err, c.problem)
			}
			continue
		}
		if o, err := cfg.AgentOptions(noon); err != nil || o.Gossip.Check(noon) != nil || o.Gossip.RequireChanges != c.waits {
			t.Errorf("%s: %v; waits for changes: %v", name, err, o.Gossip.RequireChanges)
		}
	}
}
