package config

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/director/geo/geotest"
	"github.com/rhumb-lb/rhumb/internal/certificates/certseries"
	"github.com/rhumb-lb/rhumb/internal/certificates/renewal"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// served is an agent configuration with placeholders for its certificates and keys file.
const served = `gossip: {key_file: gossip.key, advertise: "192.0.2.10:7946"}
fleet: {ca_file: fleet.pem, cert_file: FLEET.pem, key_file: FLEET.key}
agent:
  name: agent-1
  region: eu-west
  location: {lat: 53.35, lon: -6.26}
  endpoints: [{url: "http://192.0.2.10:8080"}]
  models: [{name: llama}]
  discovery: [{type: static, pods: [{name: pod-0, http: "10.0.0.1:8000"}]}]
  listen: [":8080"]
  tls: {cert_file: GATEWAY.pem, key_file: GATEWAY.key}
  auth: {mode: keys, keys_file: KEYS, pepper_file: pepper}
`

// Upcoming problems are warnings. A daemon tolerates expired certificates.
func TestWarnings(t *testing.T) {
	for _, c := range []struct {
		what, fleet, gateway, keys string
		links                      string
		serving                    bool
		warns, fails               string // substrings; empty if none is expected
	}{
		{what: "all is well", fleet: "eu-west", gateway: "gateway", keys: "good.yaml"},
		{what: "fleet soon", fleet: "soon", gateway: "gateway", keys: "good.yaml",
			warns: "rhumb.yaml:2: fleet.cert_file: the certificate in soon.pem expires on 2026-06-14 12:00 UTC; issue a new one: run `rhumb renew`"},
		{what: "gateway soon", fleet: "eu-west", gateway: "gateway-soon", keys: "good.yaml",
			warns: "rhumb.yaml:11: agent.tls.cert_file: the certificate in gateway-soon.pem expires on 2026-06-02 12:00 UTC; replace the certificate"},
		{what: "no keys", fleet: "eu-west", gateway: "gateway", keys: "none.yaml",
			warns: "rhumb.yaml:12: agent.auth.keys_file: none.yaml has no keys, so the gateway rejects all clients; add one with rhumb keygen key"},
		{what: "a link to one director", fleet: "eu-west", gateway: "gateway", keys: "good.yaml", links: `links: ["192.0.2.1:7946"], `,
			warns: "rhumb.yaml:1: gossip.links: lists only one director"},
		{what: "gateway expired, when checked", fleet: "eu-west", gateway: "gateway-expired", keys: "good.yaml",
			fails: "agent.tls.cert_file: the certificate in gateway-expired.pem expired on 2026-06-01 11:59 UTC"},
		{what: "gateway expired, when served", fleet: "eu-west", gateway: "gateway-expired", keys: "good.yaml", serving: true,
			warns: "agent.tls.cert_file: the certificate in gateway-expired.pem expired on 2026-06-01 11:59 UTC"},
		{what: "fleet expired, when served", fleet: "expired", gateway: "gateway", keys: "good.yaml", serving: true,
			warns: "fleet.cert_file: the certificate in expired.pem expired"},
		{what: "fleet expired, when checked", fleet: "expired", gateway: "gateway", keys: "good.yaml",
			fails: "fleet.cert_file: the certificate in expired.pem expired"},
		{what: "fleet not yet valid", fleet: "future", gateway: "gateway", keys: "good.yaml",
			fails: "fleet.cert_file: the certificate in future.pem is not valid before 2026-07-01 11:00 UTC"},
		{what: "another region's", fleet: "us-east", gateway: "gateway", keys: "good.yaml",
			fails: `us-east.pem is the certificate of the region "us-east", but this file is for the agent of region "eu-west"`},
	} {
		t.Run(c.what, func(t *testing.T) {
			f := fixtureFiles(t)
			f.Write("good.yaml", goodKeys)
			f.Write("none.yaml", "keys: []\n")
			path := f.Write("rhumb.yaml", strings.NewReplacer("FLEET", c.fleet, "GATEWAY", c.gateway, "KEYS", c.keys, "gossip: {", "gossip: {"+c.links).Replace(served))
			var warned []string
			_, err := Load(path, Source{Now: atNoon, Serving: c.serving, Warn: func(p strict.Problem) { warned = append(warned, plain(f, p.String())) }})
			all := strings.Join(warned, "\n")
			if (c.warns == "") != (len(warned) == 0) || len(warned) > 1 || !strings.Contains(all, c.warns) {
				t.Errorf("warnings:\n%s\nwant one with %q", all, c.warns)
			}
			if (err == nil) != (c.fails == "") || err != nil && !strings.Contains(plain(f, err.Error()), c.fails) {
				t.Errorf("error %v, want %q", err, c.fails)
			}
		})
	}
}

func TestDaemonStartsAfterAllCertificatesHaveExpired(t *testing.T) {
	f := fixtureFiles(t)
	f.Write("good.yaml", goodKeys)
	const admin = "admin: {tls: {cert_file: GATEWAY.pem, key_file: GATEWAY.key}}\n"
	path := f.Write("rhumb.yaml", strings.NewReplacer("FLEET", "eu-west", "GATEWAY", "gateway", "KEYS", "good.yaml").Replace(served+admin))
	var warned string
	src := Source{Now: func() time.Time { return noon.AddDate(200, 0, 0) }, Serving: true, Warn: func(p strict.Problem) { warned += p.String() }}
	cfg, err := Load(path, src)
	if err != nil {
		t.Fatal(err)
	}
	for _, setting := range []string{"fleet.ca_file", "fleet.cert_file", "admin.tls.cert_file", "agent.tls.cert_file"} {
		if !strings.Contains(warned, setting+": the certificate") {
			t.Errorf("no warning of %s in %s", setting, warned)
		}
	}
	o, err := cfg.AgentOptions(src.Now())
	if err != nil {
		t.Fatal(err)
	}
	o.Now = src.Now
	if err := o.Check(); err != nil {
		t.Error(err)
	}
	f.Write("fleet.pem", read(t, configtest.New(t, noon).Path("fleet.pem")))
	if _, err := Load(path, src); err == nil || !strings.Contains(err.Error(), "not signed by the CA") {
		t.Errorf("with another fleet's CA: %v", err)
	}
}

func TestJoinedMachineIsToldToJoinAgain(t *testing.T) {
	f := fixtureFiles(t)
	f.Write("good.yaml", goodKeys)
	f.Write(renewal.JoinFile, "{}")
	for _, cert := range []string{"expired", "us-east"} {
		path := f.Write("rhumb.yaml", strings.NewReplacer("FLEET", cert, "GATEWAY", "gateway", "KEYS", "good.yaml").Replace(served))
		if _, err := Load(path, Source{Now: atNoon}); err == nil || !strings.Contains(err.Error(), "rhumb invite eu-west") {
			t.Errorf("%s.pem: %v", cert, err)
		}
	}
}

func TestSeriesLastsUntilItsLastCertificate(t *testing.T) {
	f := fixtureFiles(t)
	f.Write("good.yaml", goodKeys)
	first, err := tls.LoadX509KeyPair(f.Path("gateway-expired.pem"), f.Path("gateway-expired.key"))
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotBefore: noon.Add(-time.Hour), NotAfter: noon.AddDate(1, 0, 0)}
	second, err := x509.CreateCertificate(rand.Reader, template, template, first.Leaf.PublicKey, first.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	f.Write("gateway-expired.pem", string(certseries.Encode([][]byte{first.Leaf.Raw, second})))
	path := f.Write("rhumb.yaml", strings.NewReplacer("FLEET", "eu-west", "GATEWAY", "gateway-expired", "KEYS", "good.yaml").Replace(served))
	if _, err := Load(path, Source{Now: atNoon, Warn: func(p strict.Problem) { t.Error(p) }}); err != nil {
		t.Error(err)
	}
}

// During a CA rotation, one valid CA certificate is enough.
func TestTwoFleetCertificates(t *testing.T) {
	f := fixtureFiles(t)
	old := configtest.New(t, noon.Add(-2500*configtest.Day))
	both := read(t, old.Path("fleet.pem")) + read(t, f.Path("fleet.pem"))
	f.Write("fleet.pem", both)
	f.Write("good.yaml", goodKeys)
	path := f.Write("rhumb.yaml", strings.NewReplacer("FLEET", "eu-west", "GATEWAY", "gateway", "KEYS", "good.yaml").Replace(served))
	if _, err := Load(path, Source{Now: atNoon}); err != nil {
		t.Error(err)
	}
	f.Write("fleet.pem", read(t, old.Path("fleet.pem")))
	if _, err := Load(path, Source{Now: atNoon}); err == nil || !strings.Contains(err.Error(), "fleet.pem expired on") {
		t.Errorf("expired CA: %v", err)
	}
}

// A file that configures both daemons may use either one's certificate.
func TestBothDaemons(t *testing.T) {
	f := fixtureFiles(t)
	f.Write("good.yaml", goodKeys)
	const director = `zone: {name: inference.example.com, serial: 1, ns: [{name: ns1, addresses: [192.0.2.1]}]}
director: {dns: {listen: ["127.0.0.1:53"]}}
`
	for _, name := range []string{"eu-west", "ns1"} {
		path := f.Write("rhumb.yaml", strings.NewReplacer("FLEET", name, "GATEWAY", "gateway", "KEYS", "good.yaml").Replace(served+director))
		if _, err := Load(path, Source{Now: atNoon}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A TLS certificate and key may share a file, in any order.
func TestOneFileForKeyAndCertificate(t *testing.T) {
	f := fixtureFiles(t)
	f.Write("good.yaml", goodKeys)
	f.Write("both.pem", read(t, f.Path("gateway.key"))+read(t, f.Path("gateway.pem")))
	text := strings.NewReplacer("FLEET", "eu-west", "GATEWAY.pem", "both.pem", "GATEWAY.key", "both.pem", "KEYS", "good.yaml").Replace(served)
	cfg, err := Load(f.Write("rhumb.yaml", text), Source{Now: atNoon})
	if err != nil {
		t.Fatal(err)
	}
	if o, err := cfg.AgentOptions(noon); err != nil || o.TLS == nil {
		t.Errorf("options: %v", err)
	}
}

// A policy may list a country subdivision only if the GeoIP database resolves it.
func TestPolicySubdivisions(t *testing.T) {
	f := fixtureFiles(t)
	data, err := geotest.States(map[string]string{"11.0.0.0/16": "DE-BY", "11.1.0.0/16": "DE-HE", "12.0.0.0/16": "US-CA"})
	if err != nil {
		t.Fatal(err)
	}
	f.Write("city.mmdb", string(data))
	for _, c := range []struct{ places, geo, fails string }{
		{"DE-BY, US-CA, europe, FR", "{file: city.mmdb}", ""},
		{"europe, FR", "{}", ""},
		{"US-CA", "{}", "rhumb.yaml:7: zone.policies[0].to[0].places[0]: the built-in database has no subdivisions for US, so no client would match US-CA; set director.geo.file to a city database, or list the whole country"},
		{"US-ZZQQ", "{file: city.mmdb}", "places[0]: director.geo.file has no networks in US-ZZQQ; use a subdivision from the database, like US-CA"},
		{"DE-Hessen", "{file: city.mmdb}", "has no networks in DE-Hessen; use a subdivision from the database, like DE-HE, DE-BY"},
		{"FR, FR-75", "{file: city.mmdb}", "places[1]: director.geo.file has no subdivisions for FR"},
		{"IO", "{file: city.mmdb}", "places[0]: addresses in IO have no known location"},
	} {
		path := f.Write("rhumb.yaml", fmt.Sprintf(`gossip: {key_file: gossip.key, advertise: "192.0.2.1:7946"}
fleet: {ca_file: fleet.pem, cert_file: ns1.pem, key_file: ns1.key}
zone:
  name: inference.example.com
  serial: 1
  ns: [{name: ns1, addresses: [192.0.2.1]}]
  policies: [{name: p, kind: geo, to: [{region: eu, places: [%s]}]}]
director: {dns: {listen: ["127.0.0.1:53"]}, geo: %s}
`, c.places, c.geo))
		cfg, err := Load(path, Source{Now: atNoon})
		if (err == nil) != (c.fails == "") || err != nil && !strings.Contains(plain(f, err.Error()), c.fails) {
			t.Errorf("%s with %s: %v, want %q", c.places, c.geo, err, c.fails)
		}
		if err != nil || !strings.Contains(c.places, "DE-BY") {
			continue
		}
		o, err := cfg.DirectorOptions(noon)
		if err != nil {
			t.Fatal(err)
		}
		for addr, want := range map[string]core.CellID{"11.0.0.1": "DE-BY", "11.1.0.1": "DE", "12.0.0.1": "US-CA"} {
			if got := o.Geo.Locate(netip.MustParseAddr(addr)).Cell; got != want {
				t.Errorf("%s is in %s, want %s", addr, got, want)
			}
		}
	}
}

func TestModelsBeyondTheLimitAreNamed(t *testing.T) {
	var text strings.Builder
	text.WriteString("agent:\n  listen: [\"127.0.0.1:8080\"]\n  backends: [\"http://127.0.0.1:8000\"]\n  models:\n")
	for i := range roster.MaxNames + 2 {
		fmt.Fprintf(&text, "    - name: m%d\n", i)
	}
	var warned []string
	_, err := Parse("rhumb.yaml", []byte(text.String()), Source{Warn: func(p strict.Problem) { warned = append(warned, p.String()) }})
	if err != nil || len(warned) != 1 || !strings.Contains(warned[0], "leaves out 2: m8192, m8193; unload") {
		t.Errorf("got %q, %v", warned, err)
	}
}
