package scaffold

import (
	"bytes"
	"crypto/x509"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

var start = time.Date(2030, 1, 2, 12, 0, 0, 0, time.UTC)

func example() Change {
	return Change{
		Zone:   "Inference.Example.com.",
		Models: []string{"llama", "org/Mistral-7B,service=vllm,profile=openai,host=mistral"},
		Regions: []string{
			"us-east,location=aws/us-east-1,address=192.0.2.10,address=2001:db8::10",
			"no, lat=59.9, lon=10.7, host=no.example.com, model=llama",
		},
		Directors: []string{"ns1,address=192.0.2.1,address=2001:db8::1,region=us-east", "ns2,address=198.51.100.1"},
	}
}

// directory is an output directory under test.
type directory struct {
	t    *testing.T
	path string
	now  time.Time
}

func newDirectory(t *testing.T) *directory {
	t.Helper()
	t.Parallel() // most of the time goes to syncing files
	d := &directory{t, t.TempDir(), start}
	d.run(example())
	return d
}

func (d *directory) run(c Change) *Result {
	d.t.Helper()
	r, err := Run(d.path, c, d.now)
	d.must(err)
	return r
}

func (d *directory) fails(c Change, want string) {
	d.t.Helper()
	before := d.files()
	if _, err := Run(d.path, c, d.now); err == nil || !strings.Contains(err.Error(), want) {
		d.t.Errorf("%+v: error %v, want one with %q", c, err, want)
	}
	if !maps.Equal(before, d.files()) {
		d.t.Errorf("%+v: the failed run changed files", c)
	}
}

func (d *directory) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *directory) file(name string) string { return filepath.Join(d.path, name) }

func (d *directory) write(name, text string) { d.must(os.WriteFile(d.file(name), []byte(text), 0o600)) }

func (d *directory) remove(names ...string) {
	for _, name := range names {
		d.must(os.Remove(d.file(name)))
	}
}

// files returns the text of every file.
func (d *directory) files() map[string]string {
	all := map[string]string{}
	d.must(fs.WalkDir(os.DirFS(d.path), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(d.file(name))
		all[name] = string(data)
		return err
	}))
	return all
}

func (d *directory) gatewayCert() *x509.Certificate {
	pair, err := (&keyStore{dir: d.file(KeysDir)}).loadPair("tls")
	d.must(err)
	return pair.cert
}

func TestMachinesAreValidAndSafe(t *testing.T) {
	d := newDirectory(t)
	for _, name := range []string{"us-east/agent", "no/agent", "ns1/director", "ns2/director"} {
		cfg, err := config.Load(d.file("machines/"+name+".yaml"), config.Source{Now: func() time.Time { return start }})
		d.must(err)
		if a := cfg.Agent; a != nil && (a.Auth.Mode != "keys" || a.TLS.CertFile == "" || len(cfg.Gossip.Links) != 2) {
			t.Errorf("%s lacks API keys, TLS or links: %+v, %+v", name, a, cfg.Gossip)
		}
		if cfg.Director != nil && (!cfg.Director.Redirect.Tickets || len(cfg.Gossip.Seeds) != 1) {
			t.Errorf("%s lacks tickets or its peer: %+v, %+v", name, cfg.Director.Redirect, cfg.Gossip)
		}
	}
	files := d.files()
	for name, text := range files {
		if info, err := os.Stat(d.file(name)); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: mode %v, %v", name, info.Mode(), err)
		}
		// The second line of a PEM file is the first line of key material.
		for _, private := range []string{"fleet.key", "operator.key", "tls-ca.key"} {
			if name != "keys/"+private && strings.Contains(text, strings.Split(files["keys/"+private], "\n")[1]) {
				t.Errorf("%s contains %s", name, private)
			}
		}
	}
	if strings.Contains(files["no/secrets.yaml"], strings.Split(files["keys/us-east.key"], "\n")[1]) {
		t.Error("one region's secrets contain another's key")
	}
	for release, own := range map[string]string{"us-east": "192.0.2.1", "ns2": "198.51.100.1"} {
		if !strings.Contains(files[release+"/values.yaml"], `nameserver: "`+own+`:53"`) {
			t.Errorf("%s does not send its ACME challenges to its own director", release)
		}
	}
	if got := files["no/values.yaml"]; strings.Contains(got, "Mistral") || !strings.Contains(got, `region: "no"`) {
		t.Errorf("the region must have a quoted name and only its own model:\n%s", got)
	}
}

func TestRouted(t *testing.T) {
	d := newDirectory(t)
	d.run(Change{Routed: new(true)})
	d.run(Change{}) // the setting is remembered
	for _, name := range []string{"no/values.yaml", "machines/no/agent.yaml"} {
		if got := d.files()[name]; strings.Contains(got, "links:") || !strings.Contains(got, `seeds: ["192.0.2.1:7946","198.51.100.1:7946"]`) {
			t.Errorf("%s:\n%s", name, got)
		}
	}
}

func TestAddingARegionChangesNothingElse(t *testing.T) {
	d := newDirectory(t)
	if r := d.run(example()); len(r.Written) > 0 || r.Spec.Serial != 1 {
		t.Errorf("repeating the command wrote %v, serial %d", r.Written, r.Spec.Serial)
	}
	before := d.files()
	r := d.run(Change{Regions: []string{"eu-west,location=aws/eu-west-1,address=203.0.113.10"}})
	after := d.files()
	for name, text := range before {
		if after[name] != text && name != StateFile {
			t.Errorf("%s changed", name)
		}
	}
	if !slices.Contains(r.Written, "eu-west/secrets.yaml") {
		t.Errorf("wrote only %v", r.Written)
	}
	if r = d.run(Change{Remove: []string{"eu-west"}}); !slices.Contains(r.Unused, "eu-west/values.yaml") || d.files()["keys/eu-west.key"] == "" {
		t.Errorf("a removed region's files must be listed and kept: %v", r.Unused)
	}
}

func TestEditsAreKept(t *testing.T) {
	d := newDirectory(t)
	const name = "us-east/values.yaml"
	original := d.files()
	edited := original[name] + "triton: {enabled: true}\n"
	d.write(name, edited)
	d.write("no/values.yaml", "\ufeff"+strings.ReplaceAll(original["no/values.yaml"], "\n", "\r\n"))
	if r := d.run(Change{}); !slices.Equal(r.Edited, []string{name}) || len(r.Conflicts) > 0 {
		t.Errorf("edited %v, conflicts %v", r.Edited, r.Conflicts)
	}
	for _, c := range []Change{{Directors: []string{"ns3,address=203.0.113.1"}}, {}} {
		r, files := d.run(c), d.files()
		if !slices.Equal(r.Conflicts, []string{name}) || files[name] != edited || !strings.Contains(files[name+".new"], "serial: 2") {
			t.Errorf("conflicts %v, new version:\n%s", r.Conflicts, files[name+".new"])
		}
	}
	// An edited pending file is kept too, and the next update waits until it is gone.
	d.write(name+".new", "half merged")
	d.run(Change{Remove: []string{"ns3"}})
	if got := d.files()[name+".new"]; got != "half merged" {
		t.Errorf("the pending file was replaced by:\n%s", got)
	}
	d.remove(name + ".new")
	if d.run(Change{}); !strings.Contains(d.files()[name+".new"], "serial: 3") {
		t.Error("the second update was not offered")
	}
	d.remove(name + ".new")
	if r := d.run(Change{}); len(r.Conflicts) > 0 || d.files()[name] != edited {
		t.Errorf("after merging: conflicts %v", r.Conflicts)
	}
}

func TestReplacedKeysReachTheSecrets(t *testing.T) {
	d := newDirectory(t)
	d.remove("keys/fleet.key", "keys/tls-ca.key", "keys/operator.key", "keys/operator.pem") // kept offline
	next := strings.Repeat("A", 43) + "="
	d.write("keys/gossip.key", d.files()["keys/gossip.key"]+next+"\n")
	d.run(Change{})
	for _, name := range []string{"no/secrets.yaml", "ns2/secrets.yaml", "machines/ns1/gossip.key"} {
		if !strings.Contains(d.files()[name], next) {
			t.Errorf("%s lacks the new key", name)
		}
	}
	d.fails(Change{Directors: []string{"ns3,address=203.0.113.1"}}, "put the fleet's key at")
	d.write("keys/gossip.key", "garbage\n")
	d.fails(Change{}, "gossip.key")
	d.remove("keys/gossip.key")
	d.fails(Change{}, "restore the file from a backup")
}

func TestGatewayCertificate(t *testing.T) {
	d := newDirectory(t)
	first, key := d.gatewayCert(), d.files()["keys/tls.key"]
	d.run(Change{Regions: []string{"eu,location=aws/eu-west-1,host=eu.example.com"}})
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(d.files()[CAFile]))
	for _, host := range []string{"inference.example.com", "route.inference.example.com", "no.route.inference.example.com", "us-east.region.inference.example.com", "eu.example.com"} {
		if _, err := d.gatewayCert().Verify(x509.VerifyOptions{DNSName: host, Roots: roots, CurrentTime: start}); err != nil {
			t.Error(err)
		}
	}
	// After each renewal of the members' certificates, the gateways' certificate must outlast them.
	for range 3 {
		d.now = d.now.Add(350 * day)
		d.remove("keys/us-east.pem", "keys/us-east.key", "keys/no.pem", "keys/no.key", "keys/eu.pem", "keys/eu.key", "keys/ns1.pem", "keys/ns1.key", "keys/ns2.pem", "keys/ns2.key")
		d.run(Change{})
		if end := d.gatewayCert().NotAfter; end.Before(d.now.Add(365 * day)) {
			t.Errorf("on %v the certificate expires on %v", d.now, end)
		}
	}
	if bytes.Equal(first.Raw, d.gatewayCert().Raw) || d.files()["keys/tls.key"] != key {
		t.Error("a renewal must replace the certificate and keep the key")
	}
	own := d.files()
	d.write("keys/tls.crt", own["keys/admin.crt"])
	d.write("keys/tls.key", own["keys/admin.key"])
	if r := d.run(Change{}); d.files()["keys/tls.crt"] != own["keys/admin.crt"] || !strings.Contains(strings.Join(r.Warnings, ""), "is not valid for") {
		t.Errorf("the user's certificate must be kept, with a warning about its names: %v", r.Warnings)
	}
}

func TestExistingKeysAreUsed(t *testing.T) {
	t.Parallel()
	d := &directory{t, t.TempDir(), start}
	authority, err := fleet.NewAuthority("old", start, CALifetime)
	d.must(err)
	d.must(os.Mkdir(d.file(KeysDir), 0o700))
	d.must(fleet.Save(authority, d.file("keys/fleet.pem"), d.file("keys/fleet.key")))
	want := d.files()["keys/fleet.pem"]
	d.run(example())
	if got := d.files()["machines/ns1/fleet.pem"]; got != want {
		t.Errorf("the director trusts another CA:\n%s", got)
	}
}

func TestBadInputChangesNothing(t *testing.T) {
	d := newDirectory(t)
	const at = ",location=aws/eu-west-1"
	for text, want := range map[string]string{
		"../x" + at + ",address=203.0.113.1":        "not a lower-case DNS label",
		"keys" + at + ",address=203.0.113.1":        "reserved",
		"ns7" + at + ",address=203.0.113.1":         "reserved",
		"address=203.0.113.1":                       "must start with a name",
		"eu" + at:                                   "either address=",
		"eu" + at + at:                              "given twice",
		"eu" + at + ",adress=203.0.113.1":           "one of the keys address, geography, host",
		"eu" + at + ",address=203.0.113":            "not an IP address",
		"eu" + at + ",address=0.0.0.0":              "agent.endpoints",
		"eu" + at + ",address=192.0.2.1":            "already used by",
		"eu" + at + ",host=a.inference.example.com": "outside",
		"eu" + at + ",host=203.0.113.1":             "write address=",
		"eu" + at + ",host=a.example.com,model=x":   `no model "x"`,
		"eu,location=aws/mars,host=a.example.com":   "agent.location",
		"eu,lat=91,lon=0,host=a.example.com":        "agent.location",
		"eu,lat=1,host=a.example.com":               "both lat= and lon=",
		"us-east" + at + ",address=203.0.113.1":     "certificate is for another address",
	} {
		d.fails(Change{Regions: []string{text}}, want)
	}
	d.fails(Change{Zone: "other.example.com"}, "holds the fleet of inference.example.com")
	d.fails(Change{Image: "localhost:5000/rhumb"}, "REPOSITORY:TAG")
	d.fails(Change{Remove: []string{"us-east"}}, `no region "us-east"`)
	d.fails(Change{Remove: []string{"nobody"}}, "--remove nobody")
	d.fails(Change{Models: []string{"llama,profile=x"}}, "profile")
	d.fails(Change{Models: []string{"a", "a"}}, "given twice")
	d.fails(Change{Directors: []string{"dns,address=203.0.113.1"}}, "ns1 to ns99")
	d.fails(Change{Directors: []string{"ns3,address=203.0.113.1,region=us-east"}}, "already has the director ns1")
	d.fails(Change{Directors: []string{"ns2,address=192.0.2.10"}}, "add region=us-east")
	d.fails(Change{Directors: []string{"ns1,region=us-east"}}, "in Kubernetes it cannot share")
	d.fails(Change{Deploy: DeployJoin, Directors: []string{"ns2,region=no"}}, "give address=")
	d.fails(Change{Deploy: "ansible"}, "helm, join or copy")
	d.fails(Change{ACME: "https://acme.test/dir"}, "cert-manager")
	d.fails(Change{Deploy: DeployCopy, ACME: "acme.test"}, "not an https URL")
	state := d.files()[StateFile]
	for text, want := range map[string]string{
		strings.Replace(state, `"version": 1`, `"version": 2`, 1): "format version is 2",
		strings.Replace(state, `"serial": 1`, `"serial": x`, 1):   "line 4",
		strings.Replace(state, `"serial": 1`, `"serial": "1"`, 1): "line 4: serial cannot be this string",
		state + state: "after the closing brace",
	} {
		d.write(StateFile, text)
		d.fails(Change{}, want)
	}
	empty := &directory{t, t.TempDir(), start}
	empty.fails(Change{}, "--zone")
	c := example()
	c.Zone = `a"${b}`
	empty.fails(c, "")
}

func TestImageParts(t *testing.T) {
	digest := "@sha256:" + strings.Repeat("0", 64)
	for image, want := range map[string][]string{
		"localhost:5000/rhumb:1.0": {"localhost:5000/rhumb", "1.0"},
		"rhumb:1.0" + digest:       {"rhumb", "1.0" + digest},
	} {
		if got := (member{Spec: &Spec{Image: image}}).ImageParts(); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", image, got, want)
		}
	}
}

func TestDelegation(t *testing.T) {
	d := newDirectory(t)
	files := d.files()
	for _, name := range []string{"dns/delegation.zone", "dns/route53/main.tf", "dns/clouddns/main.tf"} {
		for _, want := range []string{"ns1.inference.example.com.", "ns2.inference.example.com.", "192.0.2.1", "AAAA", "2001:db8::1", "198.51.100.1"} {
			if !strings.Contains(files[name], want) {
				t.Errorf("%s lacks %s", name, want)
			}
		}
	}
	checker, err := exec.LookPath("named-checkzone")
	if err != nil {
		t.Skip("named-checkzone is not installed")
	}
	d.write("parent", "@ 60 SOA ns hostmaster 1 60 60 60 60\n@ 60 NS ns\nns 60 A 203.0.113.53\n"+files["dns/delegation.zone"])
	// In the mode "local", the check looks for glue in the file and sends no queries.
	if out, err := exec.CommandContext(t.Context(), checker, "-i", "local", "example.com", d.file("parent")).CombinedOutput(); err != nil || bytes.Contains(out, []byte("GLUE")) {
		t.Errorf("%v: %s", err, out)
	}
}

// FuzzInput checks that no flag or state file causes a panic, and that accepted names are safe as file names.
func FuzzInput(f *testing.F) {
	c := example()
	f.Add(c.Models[0], c.Regions[0], c.Directors[0], `{"version": 1, "zone": "a"}`)
	f.Add(c.Models[0], c.Regions[1], c.Directors[1], `{"regions": [{"lat": ""}]}`)
	f.Fuzz(func(t *testing.T, model, region, director, stored string) {
		_, _ = parseState([]byte(stored))
		s := Spec{Namespace: "inference"}
		if s.apply(Change{Zone: "a.test", Models: []string{model}, Regions: []string{region}, Directors: []string{director}}) != nil {
			return
		}
		_, _ = s.checkConfigs("", config.Source{SkipFiles: true})
		for _, name := range s.Releases() {
			if !labelPattern().MatchString(name) {
				t.Errorf("accepted the name %q", name)
			}
		}
	})
}

func TestLatencyRecords(t *testing.T) {
	d := newDirectory(t)
	d.run(Change{Regions: []string{
		"a-gcp,location=gcp/europe-west2,address=2001:db8::20,model=llama",
		"london,location=aws/eu-west-2,address=192.0.2.30,model=llama",
	}})
	if got := d.files()["dns/route53-latency/main.tf"]; !strings.Contains(got, `{ host = "route.inference.example.com", type = "A", records = ["`) {
		t.Errorf("the redirector has no address:\n%s", got)
	}
	for region, want := range map[string]string{
		"us-east": `{"aws_region":"us-east-1","host":"us-east.region.ZONE","addresses":{"A":["192.0.2.10"],"AAAA":["2001:db8::10"]},` +
			`"checks":{"ZONE":"/rhumb/health","llama.ZONE":"/rhumb/health/llama","mistral.ZONE":"/rhumb/health/org/Mistral-7B"}}`,
		"no":     `{"aws_region":"eu-north-1","host":"no.example.com","addresses":{},"checks":{"ZONE":"/rhumb/health","llama.ZONE":"/rhumb/health/llama"}}`,
		"london": `{"aws_region":"eu-west-2",`,
		"a-gcp":  `{"aws_region":"eu-west-3","host":"a-gcp.region.ZONE","addresses":{"AAAA":["2001:db8::20"]},"check_address":"2001:db8::20",`,
	} {
		got := strings.Join(strings.Fields(d.files()["dns/route53-latency/regions/"+region+".json"]), "")
		if got = strings.ReplaceAll(got, "inference.example.com", "ZONE"); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", region, got, want)
		}
	}
}

// Stock models keep version 1 when their weights change. Earlier releases saved a profile for every model, and their
// fleets must go on resuming.
func TestVersionIsTrustedOnlyWithAProfile(t *testing.T) {
	files := newDirectory(t).files()
	for _, name := range []string{"machines/us-east/agent.yaml", "us-east/values.yaml"} {
		for _, want := range []string{`- {name: "llama"}`, `profile: "openai", resume: "on"}`} {
			if !strings.Contains(files[name], want) {
				t.Errorf("%s lacks %s:\n%s", name, want, files[name])
			}
		}
	}
}
