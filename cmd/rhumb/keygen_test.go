package main

import (
	"encoding/base64"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestKeygen(t *testing.T) {
	dir := t.TempDir()
	ca, key := filepath.Join(dir, "fleet.pem"), filepath.Join(dir, "fleet.key")
	must := func(args ...string) {
		t.Helper()
		if code, _, stderr := rhumb(t, args...); code != exitOK {
			t.Fatalf("%v: exit %d: %s", args, code, stderr)
		}
	}
	must("keygen", "fleet", "--out", dir)
	if code, _, stderr := rhumb(t, "keygen", "region", "eu", "--fleet", ca, "--fleet-key", key); code != exitUsage || !strings.Contains(stderr, "add --endpoint") {
		t.Errorf("a region without endpoints: exit %d: %s", code, stderr)
	}
	must("keygen", "region", "eu-west", "--fleet", ca, "--fleet-key", key, "--out", dir,
		"--endpoint", "https://eu.example.com=192.0.2.1,2001:db8::1", "--endpoint", "http://192.0.2.2:8080", "--max-slots", "64")
	must("keygen", "director", "ns1", "--fleet", ca, "--fleet-key", key, "--out", dir)
	must("keygen", "operator", "alice", "--fleet", ca, "--fleet-key", key, "--out", dir, "--expires", "30d")

	shared := filepath.Join(dir, "gossip.key")
	must("keygen", "gossip", "--out", shared)
	text, err := os.ReadFile(shared)
	if err != nil {
		t.Fatal(err)
	}
	if key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(string(text))); err != nil || len(key) != ring.Size {
		t.Errorf("gossip key of %d bytes, %v", len(key), err)
	}

	roots, err := fleet.LoadRoots(ca)
	if err != nil {
		t.Fatal(err)
	}
	for name, role := range map[string]fleet.Role{"eu-west": fleet.RoleRegion, "ns1": fleet.RoleDirector, "alice": fleet.RoleOperator} {
		id, err := fleet.LoadIdentity(filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key"), roots, time.Now())
		if err != nil || id.Cert.Role != role || id.Cert.Name != name {
			t.Errorf("%s: %+v, %v", name, id, err)
		}
		if name == "eu-west" && (len(id.Cert.Grant.Endpoints) != 2 || id.Cert.Grant.MaxSlots != 64) {
			t.Errorf("grant: %+v", id.Cert.Grant)
		}
	}

	list := filepath.Join(dir, "revoked.pem")
	must("keygen", "revoke", filepath.Join(dir, "ns1.pem"), "--fleet", ca, "--fleet-key", key, "--list", list)
	must("keygen", "revoke", filepath.Join(dir, "eu-west.pem"), "--fleet", ca, "--fleet-key", key, "--list", list)
	if text, err = os.ReadFile(list); err != nil {
		t.Fatal(err)
	}
	if l, err := roots.ParseRevoked(text); err != nil || l.Number != 2 || l.Count() != 2 {
		t.Errorf("the list of revoked certificates: %+v, %v", l, err)
	}

	for _, tt := range []struct{ args, want string }{
		{"keygen revoke " + key + " --fleet " + ca + " --fleet-key " + key + " --list " + list, "not a certificate of this fleet"},
		{"keygen revoke " + ca + " --fleet " + ca + " --fleet-key " + key + " --list " + shared, "parse revocation list"},
		{"keygen fleet --out " + dir, "file exists"},
		{"keygen fleet --expires 0s --out " + t.TempDir(), "--expires 0s: must be 1"},
		{"keygen region us --fleet " + dir + "/none --fleet-key " + key + " --endpoint http://192.0.2.1 --out " + dir, "rhumb keygen fleet"},
		{"keygen region us --fleet " + ca + " --fleet-key " + key + " --out " + dir, "endpoint"},
		{"keygen region US --fleet " + ca + " --fleet-key " + key + " --endpoint http://192.0.2.1 --out " + dir, "label"},
		{"keygen region us --fleet " + ca + " --fleet-key " + key + " --endpoint us=x --out " + dir, "address"},
		{"keygen gossip --out " + shared, "file exists"},
		{"keygen operator alice --max-slots 5", "max-slots"},
		{"keygen gardener x", "no such command"},
	} {
		code, _, stderr := rhumb(t, strings.Fields(tt.args)...)
		if code != exitUsage || !strings.Contains(stderr, tt.want) {
			t.Errorf("%s: exit %d, %q; want %q", tt.args, code, stderr, tt.want)
		}
	}
}

// keyedAgentConfig configures an agent that requires API keys.
const keyedAgentConfig = `gossip: {key_file: gossip.key, bind: "127.0.0.1:0"}
fleet: {ca_file: fleet.pem, cert_file: eu-west.pem, key_file: eu-west.key}
agent:
  name: agent-1
  region: eu-west
  location: {lat: 53.35, lon: -6.26}
  endpoints: [{url: "http://127.0.0.1:8080"}]
  models: [{name: llama}, {name: mistral}]
  discovery: [{type: static, pods: [{name: pod-0, http: "127.0.0.1:1"}]}]
  listen: ["127.0.0.1:8080"]
  auth: {mode: keys, keys_file: keys.yaml, pepper_file: pepper}
`

// ring loads the API keys as an agent would.
func loadKeyring(t *testing.T, f *configtest.Files) *keyring.Ring {
	t.Helper()
	cfg, err := config.Load(f.Write("agent.yaml", strings.Replace(keyedAgentConfig, "127.0.0.1:0", "127.0.0.1:7946", 1)), config.Source{})
	if err != nil {
		t.Fatal(err)
	}
	o, err := cfg.AgentOptions(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return o.Keys
}

func TestKeygenKey(t *testing.T) {
	f := configtest.New(t, time.Now())
	f.Region("eu-west", "eu-west", f.Now, configtest.Day*30, configtest.Endpoint(t, "http://127.0.0.1:8080"))
	f.Remove("pepper")
	pepper, keys := f.Path("pepper"), f.Path("keys.yaml")
	must := func(args ...string) string {
		t.Helper()
		code, stdout, stderr := rhumb(t, args...)
		if code != exitOK {
			t.Fatalf("%v: exit %d: %s", args, code, stderr)
		}
		return stdout
	}
	must("keygen", "pepper", "--out", pepper)
	output := must("keygen", "key", "team-a", "--pepper", pepper, "--keys", keys, "--model", "llama", "--rate", "0.5", "--burst", "10", "--priority", "high")
	first, _, _ := strings.Cut(strings.TrimPrefix(output, "token  "), "\n")
	var second apiKey
	// Without --pepper, the pepper is found beside the keys file.
	if err := json.Unmarshal([]byte(must("keygen", "key", "team-b", "--keys", keys, "-o", "json")), &second); err != nil {
		t.Fatal(err)
	}
	if second.ID != "team-b" || second.File != keys || !strings.Contains(second.Entry, `- id: "team-b"`) {
		t.Errorf("as JSON: %+v", second)
	}

	r := loadKeyring(t, f)
	k, ok := r.Check(first)
	if !ok || k.ID != "team-a" || k.Rate != 0.5 || k.Burst != 10 || k.Class != core.ClassHigh || !k.Allows("llama") || k.Allows("mistral") {
		t.Errorf("the token of team-a is %+v, %v", k, ok)
	}
	if k, ok := r.Check(second.Token); !ok || k.ID != "team-b" || k.Rate != 0 || !k.Allows("mistral") {
		t.Errorf("the token of team-b is %+v, %v", k, ok)
	}

	// Without --keys the entry is printed, to be added by hand.
	output = must("keygen", "key", "team-c", "--pepper", pepper, "--rate", "5")
	token, _, _ := strings.Cut(strings.TrimPrefix(output, "token  "), "\n")
	_, entry, found := strings.Cut(output, "\n\n")
	f.Write("keys.yaml", "keys:\n"+entry)
	if k, ok := loadKeyring(t, f).Check(token); !found || !ok || k.ID != "team-c" || k.Rate != 5 {
		t.Errorf("the token of team-c is %+v, %v; output:\n%s", k, ok, output)
	}
	for _, file := range []string{pepper, keys} {
		if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", file, info.Mode(), err)
		}
	}
}

func TestKeygenKeyRefuses(t *testing.T) {
	dir := t.TempDir()
	pepper, keys, short := filepath.Join(dir, "pepper"), filepath.Join(dir, "keys.yaml"), filepath.Join(dir, "short")
	if code, _, stderr := rhumb(t, "keygen", "pepper", "--out", pepper); code != exitOK {
		t.Fatal(stderr)
	}
	if code, _, stderr := rhumb(t, "keygen", "key", "team-a", "--pepper", pepper, "--keys", keys); code != exitOK {
		t.Fatal(stderr)
	}
	if err := os.WriteFile(short, []byte("c2hvcnQ=\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ args, want string }{
		{"keygen pepper --out " + pepper, "file exists"},
		{"keygen key team-a --pepper " + pepper + " --keys " + keys, `already has a key "team-a"`},
		{"keygen key Team-A --pepper " + pepper + " --keys " + keys, "use 1 to 32 lowercase letters"},
		{"keygen key team-b --burst 5 --pepper " + pepper + " --keys " + keys, "a burst without a rate"},
		{"keygen key team-b --priority top --pepper " + pepper + " --keys " + keys, "--priority top: want high, normal or low"},
		{"keygen key team-b --rate -1 --pepper " + pepper + " --keys " + keys, "out of range"},
		{"keygen key team-b --pepper " + short + " --keys " + keys, "32 bytes as one line of base64; create one with rhumb keygen pepper"},
		{"keygen key team-b --pepper " + dir + "/none --keys " + keys, "create one with rhumb keygen pepper"},
		{"keygen key team-b --pepper " + pepper + " --keys " + pepper, "pepper"},
		{"keygen key team-b --pepper " + pepper + " --keys " + dir, "is not a regular file"},
		{"keygen key", "want rhumb keygen key ID, got"},
	} {
		code, stdout, stderr := rhumb(t, strings.Fields(tt.args)...)
		if code != exitUsage || !strings.Contains(stderr, tt.want) || strings.Contains(stdout, "rhumb_") {
			t.Errorf("%s: exit %d, %q, %q; want %q", tt.args, code, stdout, stderr, tt.want)
		}
	}
	got, err := keysfile.Load(keys)
	if err != nil || len(got) != 1 || got[0].ID != "team-a" {
		t.Errorf("what is left in the file: %+v, %v", got, err)
	}
}

// TestKeygenDNSSEC verifies that the generated keys load and that the DS record matches the
// key-signing key.
func TestKeygenDNSSEC(t *testing.T) {
	dir := t.TempDir()
	code, stdout, stderr := rhumb(t, "keygen", "dnssec", "inference.example.com", "--out", dir, "-o", "json")
	var made zoneKey
	if err := json.Unmarshal([]byte(stdout), &made); err != nil || code != exitOK {
		t.Fatalf("exit %d, %q, %q, %v", code, stdout, stderr, err)
	}
	if code, stdout, _ := rhumb(t, "keygen", "dnssec", "inference.example.com", "--out", dir, "--algorithm", "ed25519", "--zsk"); code != exitOK || strings.Contains(stdout, "parent") {
		t.Errorf("exit %d, %q", code, stdout)
	}
	keys, err := dnssec.Load(dir, "inference.example.com", os.ReadFile)
	if err != nil || len(keys) != 2 || keys[0].DS().String() != made.DS {
		t.Errorf("%v, %v; want %s", keys, err, made.DS)
	}
	if info, err := os.Stat(made.File + ".private"); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	for _, args := range [][]string{{"../x"}, {""}, {"example.com", "--algorithm", "rsa"}} {
		if code, _, stderr := rhumb(t, append([]string{"keygen", "dnssec", "--out", dir}, args...)...); code != exitUsage || stderr == "" {
			t.Errorf("%q: exit %d, %q", args, code, stderr)
		}
	}
}

func TestKeygenCreatesTheOutputDirectory(t *testing.T) {
	for _, args := range [][]string{{"dnssec", "example.test"}, {"fleet"}, {"gossip"}} {
		out := filepath.Join(t.TempDir(), "new", "out")
		if code, _, stderr := rhumb(t, slices.Concat([]string{"keygen"}, args, []string{"--out", out})...); code != exitOK {
			t.Errorf("%q: exit %d, %s", args, code, stderr)
		}
		if info, err := os.Stat(out); err != nil || info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%q: got %v, %v, want an output that only its owner can read", args, info, err)
		}
	}
}
