package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director/geo/geotest"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/director/node/statefile"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// loadDirector loads text and the given files. It returns the director's options, and the warnings
// and errors as one text.
func loadDirector(t *testing.T, text string, files map[string]string) (o node.Options, report string) {
	t.Helper()
	f := fixtureFiles(t)
	for name, content := range files {
		f.Write(name, content)
	}
	cfg, err := Load(f.Write("rhumb.yaml", text), Source{Now: atNoon, Warn: func(p strict.Problem) { report += "warning: " + p.String() + "\n" }})
	if err != nil {
		return o, plain(f, report+err.Error())
	}
	if o, err = cfg.DirectorOptions(noon); err != nil {
		t.Fatal(err)
	}
	return o, plain(f, report)
}

func TestExportedZoneFile(t *testing.T) {
	o, report := loadDirector(t, directorFile("file: db.zone", ""), map[string]string{"db.zone": "\ufeff$TTL 300\r\n" + `
@ IN SOA ns1 hostmaster (
         7 4h 1h 1w 20 )
  IN NS ns1
  IN NS old.provider.test.
  IN MX 10 mail.other.test.
  IN MX 10 mail.other.test.
  IN NSEC www A
ns1 IN A 192.0.2.1
WWW.example.test. 2d IN CNAME @
`})
	if want := []string{"@ 300 IN MX 10 mail.other.test.", "www 86400 IN CNAME example.test."}; !slices.Equal(o.Zone.Static, want) {
		t.Errorf("records: got %q, want %q", o.Zone.Static, want)
	}
	for _, want := range []string{
		"db.zone:4: the SOA record is ignored", "db.zone:6: the name server old.provider.test. is ignored",
		"db.zone:9: DNSSEC records are ignored", "db.zone:11: TTLs above one day",
	} {
		if !strings.Contains(report, "warning: "+want) || strings.Count(report, "\n") != 4 {
			t.Errorf("got %q, want four warnings, including %q", report, want)
		}
	}
}

func TestOrdinaryZoneSettings(t *testing.T) {
	text := directorFile(`names: [{name: chat.eu}, {name: API.example.test.}]
  static:
    - {name: _acme-challenge.region, type: CNAME, value: a.other.test.}
    - {name: _1f2e.route, type: CNAME, value: b.other.test.}
    - {name: key.example.test., type: SSHFP, value: 4 2 abcd}
    - {name: a, type: CNAME, value: chat.eu}
    - {name: b, type: CNAME, value: eu-west.region}
    - {name: c, type: CNAME, value: llama}`, "")
	text = strings.Replace(text, "ns: [", "ns: [{name: A.other.test., addresses: [192.0.2.2]}, {name: b.other.test}, {name: ns2.example.test, addresses: [192.0.2.3]}, ", 1)
	o, report := loadDirector(t, text, nil)
	if report != "" {
		t.Fatal(report)
	}
	var got []string
	for _, ns := range o.Zone.NS {
		got = append(got, ns.Name)
	}
	for _, rule := range o.Rules {
		got = append(got, rule.Ref().Name)
	}
	if want := []string{"a.other.test.", "b.other.test.", "ns2", "ns1", "chat.eu", "api"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMistakesAreReportedWithARemedy(t *testing.T) {
	ipv4Only, err := geotest.States(map[string]string{"81.2.69.0/24": "GB-ENG"})
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{
		"v4.mmdb": string(ipv4Only), "empty": "", "syntax.zone": "a TXT x\nb A 192.0.2\n", "apex.zone": "\n@ A 192.0.2.9\n",
		"other.zone": "$ORIGIN other.test.\nwww A 192.0.2.9\n", "sub.zone": "eu NS ns.other.test.\n",
		"indented.zone": "  A 192.0.2.9\n", "https.zone": "a HTTPS 0 cdn.example.net\nb HTTPS 1 . alpn=h2\n",
		"spf.zone": "@ TXT v=spf1 mx -all\na TXT \"v=spf1\" \" -all\"\n", "dmarc.zone": "_dmarc TXT v=DMARC1; p=none\n",
	}
	for _, c := range []struct{ zone, director, want string }{
		{"static: [{name: status.example.test, type: A, value: 192.0.2.9}]", "", "rhumb.yaml:7: zone.static[0]: status.example.test.example.test. contains the zone name twice; end"},
		{`static: [{name: "@", type: HTTPS, value: 1 .}]`, "", "rhumb.yaml:7: zone.static[0]: type HTTPS at the zone apex"},
		{"names: [{name: chat.example.test}]", "", `rhumb.yaml:7: zone.names[0].name: "chat.example.test" would be served as chat.example.test.example.test; write "chat"`},
		{"file: empty", "", "rhumb.yaml:7: zone.file: empty is empty; "},
		{"file: syntax.zone", "", "syntax.zone:2: not a record"},
		{"file: apex.zone", "", "apex.zone:2: type A at the zone apex"},
		{"file: other.zone", "", "other.zone:2: www.other.test. is outside of the zone"},
		{"file: indented.zone", "", "indented.zone:1: the first record is indented"},
		{"file: https.zone", "", "warning: https.zone:1: the HTTPS record points to cdn.example.net.example.test,"},
		{"file: spf.zone", "", `warning: spf.zone:1: the TXT record is served as "v=spf1" "mx" "-all",`},
		{"file: dmarc.zone", "", `warning: dmarc.zone:1: the TXT record is served as "v=DMARC1",`},
		{"file: sub.zone\n  names: [{name: chat.eu}]", "", `sub.zone:1: this NS record hides "chat.eu"`},
		{"", "geo: {overrides: [{cidr: 10.0.0.0/8, country: UK}]}", "rhumb.yaml:10: director.geo.overrides[0].country: \"UK\" is not an ISO 3166-1 code; write GB"},
		{"", "geo: {overrides: [{cidr: 10.0.0.0/8, country: EU}]}", "rhumb.yaml:10: director.geo.overrides[0].country: \"EU\" is not a country"},
		{"", "geo: {files: [v4.mmdb, empty]}", "rhumb.yaml:10: director.geo.files: load the GeoIP database empty: "},
		// Only the validation that the director itself runs finds this one.
		{"", "geo: {overrides: [{cidr: 10.0.0.0/8, lat: 0, lon: 0}]}", "rhumb.yaml:8: director: director.geo.overrides: GeoIP override 1"},
		{"static: [{name: docs, type: CNAME, value: pages.example.net}]", "", `warning: rhumb.yaml:7: zone.static[0]: the CNAME record points to pages.example.net.example.test, which does not exist; for a name in another domain, add the final dot: "pages.example.net."`},
		{"policies: [{name: p, kind: Geo, to: [{region: eu, places: [de, Europe]}]}]", "", `warning: rhumb.yaml:7: zone.policies[0]: no name uses the policy "p"`},
		{"", "geo: {file: v4.mmdb}", "warning: rhumb.yaml:10: director.geo.file: has no IPv6 networks"},
	} {
		_, report := loadDirector(t, directorFile(c.zone, c.director), files)
		if !strings.HasPrefix(report, c.want) || strings.Contains(strings.TrimSpace(report), "\n") {
			t.Errorf("%s%s:\n got %q\nwant %q", c.zone, c.director, report, c.want)
		}
	}
}

func TestGossipOptionsAreCheckedAsAtStartup(t *testing.T) {
	text := strings.Replace(directorFile("", ""), "gossip: {", "gossip: {label: "+strings.Repeat("x", 300)+", ", 1)
	if _, report := loadDirector(t, text, nil); !strings.Contains(report, "gossip label is 300 bytes") {
		t.Errorf("got %q", report)
	}
}

func TestUnchangedGeoDatabasesAreNotRebuilt(t *testing.T) {
	f := fixtureFiles(t)
	var last *Config
	// rebuilt loads a new version of the configuration and reports whether it has a new map.
	rebuilt := func(state, zone string) bool {
		data, err := geotest.States(map[string]string{"81.2.69.0/24": state})
		if err != nil {
			t.Fatal(err)
		}
		f.Write("a.mmdb", string(data))
		before := last
		if last, err = Load(f.Write("rhumb.yaml", directorFile(zone, "geo: {files: [a.mmdb]}")), Source{Now: atNoon, Previous: before}); err != nil {
			t.Fatal(err)
		}
		return before == nil || last.loaded.geo != before.loaded.geo
	}
	rebuilt("DE-BY", "")
	if rebuilt("DE-BY", "ttl: 30s") {
		t.Error("rebuilt for another setting")
	}
	if !rebuilt("DE-HE", "") {
		t.Error("not rebuilt for new contents")
	}
	if !rebuilt("DE-HE", "policies: [{name: p, kind: geo, to: [{region: eu, places: [DE-HE]}]}]") {
		t.Error("not rebuilt for a policy that names a state")
	}
}

func TestStaticRecordAtModelLabel(t *testing.T) {
	f := fixtureFiles(t)
	state := statefile.State{Names: []statefile.Name{{Label: "llama", Model: "llama"}, {Label: "qwen", Model: "qwen"}}}
	if err := statefile.Save(f.Path("ns1.state"), state); err != nil {
		t.Fatal(err)
	}
	path := f.Write("rhumb.yaml", directorFile(`static:
    - {name: llama, type: A, value: 192.0.2.7}
    - {name: mistral-7b, type: CNAME, value: other.test.}
    - {name: qwen, type: TXT, value: '"hello"'}
    - {name: www, type: A, value: 192.0.2.8}`, ""))
	var got []string
	src := Source{Now: atNoon, Set: []string{"director.state_file=" + f.Path("ns1.state")}, Models: []string{"Mistral_7B"}}
	src.Warn = func(p strict.Problem) { got = append(got, p.Path+": "+p.What) }
	if _, err := Load(path, src); err != nil {
		t.Fatal(err)
	}
	if len(got) != 2 || !strings.HasPrefix(got[0], "zone.static[0]: this A record replaces the routed answer for model llama") || !strings.Contains(got[1], "model Mistral_7B") {
		t.Errorf("got warnings %q, want one each for llama and Mistral_7B", got)
	}
}
