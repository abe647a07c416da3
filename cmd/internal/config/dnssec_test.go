package config

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// signed is a director configuration with a DNSSEC placeholder.
const signed = `gossip: {key_file: gossip.key, advertise: "192.0.2.1:7946"}
fleet: {ca_file: fleet.pem, cert_file: ns1.pem, key_file: ns1.key}
zone:
  name: inference.example.com
  serial: 1
  ns: [{name: ns1, addresses: [192.0.2.1]}]
  dnssec: DNSSEC
director: {dns: {listen: ["127.0.0.1:53"]}}
`

// zoneKey writes a key into a folder.
func zoneKey(t *testing.T, f *configtest.Files, dir, zone string, times dnssec.Times) {
	t.Helper()
	times.Created = noon
	k, err := dnssec.Generate(zone, dnssec.Algorithms["ed25519"], true, times)
	if err != nil {
		t.Fatal(err)
	}
	public, private := k.Texts()
	f.Write(dir+"/"+k.Name()+".key", string(public))
	f.Write(dir+"/"+k.Name()+".private", string(private))
}

// TestZoneKeys covers errors and warnings about DNSSEC keys.
func TestZoneKeys(t *testing.T) {
	f := fixtureFiles(t)
	const zone, day = "inference.example.com", configtest.Day
	zoneKey(t, f, "good", zone, dnssec.Times{Publish: noon, Activate: noon})
	zoneKey(t, f, "ends", zone, dnssec.Times{Publish: noon, Activate: noon, Inactive: noon.Add(10 * day)})
	zoneKey(t, f, "later", zone, dnssec.Times{Publish: noon, Activate: noon.Add(time.Hour)})
	zoneKey(t, f, "other", "example.org", dnssec.Times{Publish: noon, Activate: noon})
	f.Write("half/Kinference.example.com.+015+00001.private", "")
	for _, test := range []struct{ dnssec, warns, fails string }{
		{dnssec: "{}"},
		{dnssec: "{key_dir: good}"},
		{dnssec: "{key_dir: good, withdraw: true}"},
		{dnssec: "{key_dir: ends}", warns: "rhumb.yaml:7: zone.dnssec.key_dir: no key will be active after 2026-06-11 12:00 UTC; create a successor: rhumb keygen dnssec inference.example.com"},
		{dnssec: "{key_dir: later}", warns: "rhumb.yaml:7: zone.dnssec.key_dir: no key is active"},
		{dnssec: "{key_dir: other}", fails: "zone.dnssec.key_dir: other has no key for inference.example.com; generate one with: rhumb keygen dnssec"},
		{dnssec: "{key_dir: absent}", fails: "zone.dnssec.key_dir: open absent: no such file or directory; use a readable directory"},
		{dnssec: "{key_dir: half}", fails: "zone.dnssec.key_dir: half/Kinference.example.com.+015+00001.private: open half/Kinference.example.com.+015+00001.key: no such file"},
		{dnssec: "{withdraw: true}", fails: "zone.dnssec.withdraw: is set, but the zone has no keys; keep zone.dnssec.key_dir set"},
	} {
		t.Run(test.dnssec, func(t *testing.T) {
			var warned []string
			cfg, err := Load(f.Write("rhumb.yaml", strings.Replace(signed, "DNSSEC", test.dnssec, 1)), Source{Now: atNoon, Warn: func(p strict.Problem) { warned = append(warned, plain(f, p.String())) }})
			if all := strings.Join(warned, "\n"); (test.warns == "") != (all == "") || !strings.Contains(all, test.warns) {
				t.Errorf("warned of %q, want %q", all, test.warns)
			}
			if test.fails != "" {
				if err == nil || !strings.Contains(plain(f, err.Error()), test.fails) {
					t.Errorf("error %v, want %q", err, test.fails)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if o, err := cfg.DirectorOptions(noon); err != nil || (o.Zone.Keys != nil) != strings.Contains(test.dnssec, "key_dir") {
				t.Errorf("keys %v, %v", o.Zone.Keys, err)
			}
		})
	}
}
