package scaffold

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// threeMachines has a machine with both daemons, one with an agent and one with a director.
func threeMachines(deploy string) Change {
	return Change{
		Zone: "z.test", Deploy: deploy,
		Regions:   []string{"us,location=aws/us-east-1,address=192.0.2.10", "eu,location=aws/eu-west-1,address=192.0.2.20"},
		Directors: []string{"ns1,region=us", "ns2,address=192.0.2.2"},
	}
}

func newFleet(t *testing.T, c Change) *directory {
	t.Helper()
	t.Parallel()
	d := &directory{t, t.TempDir(), start}
	d.run(c)
	return d
}

func (d *directory) newMachine() *directory { return &directory{d.t, d.t.TempDir(), d.now} }

func (d *directory) inviter() *Inviter {
	d.t.Helper()
	i, err := NewInviter(d.path, d.file("none"))
	d.must(err)
	return i
}

// invitation returns what rhumb join would do on a machine with an invitation from d.
func (d *directory) invitation(name string, machine *directory) Join {
	i := d.inviter()
	return Join{
		Dir: machine.path, Name: name,
		Pins:   func(der []byte) bool { return bytes.Equal(der, i.CA().Certificate[0]) },
		Redeem: func(request []byte) ([]byte, error) { return i.Admit(name, request, d.now) },
	}
}

func (d *directory) join(j Join) *Result {
	d.t.Helper()
	_, result, err := j.Run()
	d.must(err)
	return result
}

func (d *directory) load(name string) *config.Config {
	d.t.Helper()
	cfg, err := config.Load(d.file(name), config.Source{Now: func() time.Time { return d.now }})
	d.must(err)
	return cfg
}

func decodePEM(text string) []byte {
	block, _ := pem.Decode([]byte(text))
	return block.Bytes
}

func TestAMachineCanBeRegionAndDirector(t *testing.T) {
	c := threeMachines("")
	c.Directors[0] = "ns1,address=192.0.2.10,region=us"
	d := newFleet(t, c)
	agent, director := d.load("machines/us/agent.yaml"), d.load("machines/us/director.yaml")
	ports := slices.Concat(agent.Agent.Listen, director.Director.Redirect.Listen,
		[]string{agent.Admin.Listen, director.Admin.Listen, agent.Gossip.Bind, director.Gossip.Bind, agent.Gossip.KeyFile, director.Gossip.KeyFile})
	if unique := slices.Compact(slices.Sorted(slices.Values(ports))); len(unique) != len(ports) || agent.Agent.Usage.File == "" {
		t.Errorf("the daemons share a port or key file, or the usage file is off: %v, %+v", ports, agent.Agent.Usage)
	}
	if got := d.load("machines/ns2/director.yaml").Director.Redirect.Listen; !slices.Contains(got, director.Director.Redirect.Listen[0]) {
		t.Errorf("the redirectors have no common port: %v", got)
	}
	if _, helm := d.files()["us/values.yaml"]; helm {
		t.Error("there are Helm values, although a cluster cannot share an address")
	}
	d.remove("keys/us.pem", "keys/us.key")
	moved := d.run(Change{Regions: []string{"us,location=aws/us-east-1,address=192.0.2.99"}}).Spec
	if got := moved.Directors[0].Addresses[0].String(); got != "192.0.2.99" || moved.Serial != 2 {
		t.Errorf("after its machine moved, ns1 is at %s with serial %d", got, moved.Serial)
	}
}

func TestPrivateKeysStayWhereTheyAreMade(t *testing.T) {
	d := newFleet(t, threeMachines(DeployJoin))
	machines, wire := map[string]*directory{}, ""
	for _, name := range []string{"us", "eu", "ns2"} {
		if waiting, _ := d.inviter().Select(nil); waiting[0].Name() != name {
			t.Errorf("the next machine to invite is %s, want %s", waiting[0].Name(), name)
		}
		machines[name] = d.newMachine()
		j := d.invitation(name, machines[name])
		redeem := j.Redeem
		j.Redeem = func(request []byte) ([]byte, error) {
			response, err := redeem(request)
			wire += string(request) + string(response)
			return response, err
		}
		d.join(j)
	}
	for _, file := range [][2]string{{"us", "agent"}, {"us", "director"}, {"eu", "agent"}, {"ns2", "director"}} {
		if trust, err := machines[file[0]].load(file[1] + ".yaml").GatewayTrust(); err != nil || trust == nil {
			t.Errorf("%v does not trust the private CA: %v", file, err)
		}
	}
	if strings.Contains(wire, "PRIVATE KEY") {
		t.Error("a private key was sent")
	}
	machines["inviter"] = d
	owners := map[string]string{}
	for name, m := range machines {
		for file, text := range m.files() {
			if !strings.Contains(text, "PRIVATE KEY") {
				continue
			}
			if other := owners[text]; other != "" {
				t.Errorf("%s of %s is also %s", file, name, other)
			}
			owners[text] = name + "/" + file
		}
	}
	want := "eu/eu.key eu/tls.key inviter/keys/fleet.key inviter/keys/operator.key inviter/keys/tls-ca.key ns2/ns2.key ns2/tls.key us/ns1.key us/tls.key us/us.key"
	if got := strings.Join(slices.Sorted(maps.Values(owners)), " "); got != want {
		t.Errorf("private keys:\n%s, want\n%s", got, want)
	}
	if _, has := machines["ns2"].files()["pepper"]; has {
		t.Error("a director got the API keys' secret")
	}
}

func TestARegionGetsOnlyItsOwnName(t *testing.T) {
	c := threeMachines(DeployJoin)
	c.Models = []string{"llama"}
	d := newFleet(t, c)
	keys, request, err := Join{Labels: []string{"chat", "route", "ns1", "*", "us.region"}}.newApplication()
	d.must(err)
	var a application
	d.must(json.Unmarshal(request, &a))
	// Ask for the other region's names in every way that a certificate request allows.
	us := d.newMachine()
	d.join(d.invitation("us", us))
	usCert, err := x509.ParseCertificate(decodePEM(us.files()["us.pem"]))
	d.must(err)
	greedy := &x509.CertificateRequest{Subject: usCert.Subject, URIs: usCert.URIs, DNSNames: []string{"us.region.z.test", "*.region.z.test"}}
	for text, csr := range map[string]*[]byte{string(keys.region): &a.Region, string(keys.tls): &a.TLS} {
		key, err := x509.ParsePKCS8PrivateKey(decodePEM(text))
		d.must(err)
		*csr, err = x509.CreateCertificateRequest(rand.Reader, greedy, key)
		d.must(err)
	}
	admit := func() (w welcome, err error) {
		request, _ := json.Marshal(a)
		response, err := d.inviter().Admit("eu", request, d.now)
		return w, errors.Join(err, json.Unmarshal(response, &w))
	}
	w, err := admit()
	d.must(err)
	roots, err := fleet.ParseRoots([]byte(w.CA))
	d.must(err)
	id, err := fleet.ParseIdentity([]byte(w.RegionCert), keys.region, roots, d.now)
	d.must(err)
	if id.Cert.Role != fleet.RoleRegion || id.Cert.Name != "eu" || w.DirectorCert != "" {
		t.Errorf("eu got the certificate of %s %s, and for a director %q", id.Cert.Role, id.Cert.Name, w.DirectorCert)
	}
	for _, c := range []struct {
		host, address string
		allowed       bool
	}{{"eu.region.z.test", "192.0.2.20", true}, {"eu.region.z.test", "192.0.2.10", false}, {"us.region.z.test", "192.0.2.20", false}} {
		e := core.Endpoint{Scheme: "https", Host: c.host, Port: 443, Addrs: []netip.Addr{netip.MustParseAddr(c.address)}}
		if err := id.Cert.Grant.AllowsEndpoint(e); (err == nil) != c.allowed {
			t.Errorf("endpoint %s at %s: %v", c.host, c.address, err)
		}
	}
	listener, err := x509.ParseCertificate(decodePEM(w.TLSCert))
	d.must(err)
	for host, valid := range map[string]bool{
		"z.test": true, "llama.z.test": true, "chat.z.test": true, "eu.route.z.test": true,
		"us.region.z.test": false, "us.route.z.test": false, "route.z.test": false, "ns1.z.test": false,
	} {
		if err := listener.VerifyHostname(host); (err == nil) != valid {
			t.Errorf("TLS certificate for %s: %v", host, err)
		}
	}

	// A request for the other region's public key lacks a valid signature.
	own, err := x509.ParseCertificateRequest(a.Region)
	d.must(err)
	a.Region = bytes.Replace(a.Region, own.RawSubjectPublicKeyInfo, usCert.RawSubjectPublicKeyInfo, 1)
	if _, err := admit(); err == nil || !strings.Contains(err.Error(), "verification failure") {
		t.Errorf("a certificate for another region's key: %v", err)
	}
}

func TestJoiningAgainRenews(t *testing.T) {
	d := newFleet(t, threeMachines(DeployJoin))
	us := d.newMachine()
	first := d.invitation("us", us)
	first.Backends = []string{"http://localhost:8000/v1"}
	d.join(first)
	us.write("agent.yaml", us.files()["agent.yaml"]+"  balance: cache-aware\n")
	us.write("gossip.key", string(newSecret())) // as after a rotation
	before := us.files()
	d.now = start.Add(400 * day) // the certificates have expired
	us.now = d.now
	d.write("keys/keys.yaml", "keys: []\n")
	if result := d.join(d.invitation("us", us)); len(result.Conflicts) > 0 {
		t.Errorf("conflicts: %v", result.Conflicts)
	}
	us.load("agent.yaml")
	us.load("director.yaml")
	var changed []string
	for name, text := range us.files() {
		if text != before[name] {
			changed = append(changed, name)
		}
	}
	if slices.Sort(changed); strings.Join(changed, " ") != "fleet.stage join.json keys.yaml ns1.key ns1.pem tls.crt tls.key us.key us.pem" {
		t.Errorf("changed files: %v", changed)
	}
	if got := CertificatesOf(d.file(KeysDir), "us"); len(got) != 2 {
		t.Errorf("both certificates must be revocable: %v", got)
	}
	i, err := NewInviter(d.path, us.path)
	d.must(err)
	if w, err := i.sharedFiles(Machine{}); err != nil || w.GossipKey != before["gossip.key"] {
		t.Errorf("an inviter that is a member must hand out its current gossip key: %v", err)
	}

	other := &directory{t, t.TempDir(), start}
	other.run(threeMachines(DeployJoin))
	for want, j := range map[string]Join{"has joined as us": d.invitation("eu", us), "another fleet": other.invitation("us", us)} {
		j.Redeem = func([]byte) ([]byte, error) { return nil, errors.New("the invitation was used up") }
		if _, _, err := j.Run(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestJoinWithACME(t *testing.T) {
	c := threeMachines(DeployJoin)
	c.ACME, c.ACMEEmail = "https://acme.test/dir", "ops@z.test"
	d := newFleet(t, c)
	us := d.newMachine()
	j := d.invitation("us", us)
	j.DNSAddresses = []netip.Addr{netip.MustParseAddr("10.0.0.5")}
	d.join(j)
	gateway, director := us.load("agent.yaml").Agent.ACME, us.load("director.yaml").Director
	if redirector := director.Redirect.ACME; gateway.Directory != c.ACME || redirector.Email != c.ACMEEmail || gateway.StateFile == redirector.StateFile {
		t.Errorf("gateway %+v, redirector %+v", gateway, redirector)
	}
	if !slices.Equal(director.DNS.Listen, []string{"10.0.0.5:53"}) {
		t.Errorf("the name server listens on %v", director.DNS.Listen)
	}
	if _, err := os.Stat(d.file(CAFile)); err == nil {
		t.Error("there is a private CA")
	}
}

func TestJoiningAgainKeepsPods(t *testing.T) {
	const first, second, added = "http://localhost:8000", "http://localhost:9000", "  - {name: added, http: \"10.0.0.2:8000\"}\n"
	for name, c := range map[string]struct {
		edit, backend    string
		oldState         bool // of a release that recorded no hash of the list
		kept, conflicted bool
	}{
		"same command":          {edit: added, backend: first, kept: true},
		"same command, 0.3.0":   {edit: added, backend: first, oldState: true, kept: true},
		"no backend":            {edit: added, kept: true},
		"no backend, unedited":  {kept: true},
		"new backend":           {edit: added, backend: second, kept: true, conflicted: true},
		"new backend, unedited": {backend: second},
	} {
		t.Run(name, func(t *testing.T) {
			d := newFleet(t, threeMachines(DeployJoin))
			eu := d.newMachine()
			j := d.invitation("eu", eu)
			j.Backends = []string{first}
			d.join(j)
			before := eu.files()[PodsFile] + c.edit
			eu.write(PodsFile, before)
			if c.oldState {
				eu.write(joinFile, strings.NewReplacer(PodsFile, "a", apiKeysFile, "b").Replace(eu.files()[joinFile]))
			}
			d.write("keys/keys.yaml", "keys: []\n")
			j.Backends = strings.Fields(c.backend)
			for range 2 {
				result := d.join(j)
				if got := eu.files()[PodsFile]; (got == before) != c.kept || (len(result.Conflicts) > 0) != c.conflicted {
					t.Errorf("conflicts %v, pods:\n%s", result.Conflicts, got)
				}
			}
			if got := eu.files()[apiKeysFile]; got != "keys: []\n" {
				t.Errorf("the API keys were not updated: %s", got)
			}
		})
	}
}

func TestJoiningAgainKeepsOwnCertificateAndKeys(t *testing.T) {
	d := newFleet(t, threeMachines(DeployJoin))
	eu := d.newMachine()
	d.join(d.invitation("eu", eu))
	eu.remove("tls.crt", "tls.key")
	store := &keyStore{dir: eu.path, now: start}
	d.must(store.createSelfSigned("tls", store.template("own", day)))
	eu.write(apiKeysFile, "keys: []\n")
	before := eu.files()
	result := d.join(d.invitation("eu", eu))
	for _, name := range []string{"tls.crt", "tls.key", apiKeysFile} {
		if eu.files()[name] != before[name] {
			t.Errorf("%s was replaced", name)
		}
	}
	if !slices.Equal(result.Edited, []string{"tls.crt", apiKeysFile}) {
		t.Errorf("reported edits: %v", result.Edited)
	}
}

func TestRetirementEndsInvitations(t *testing.T) {
	for name, retire := range map[string]Retirement{"region": RetireRegion("us"), "director": RetireDirector("ns1")} {
		t.Run(name, func(t *testing.T) {
			d := newFleet(t, threeMachines(DeployJoin))
			us := d.newMachine()
			d.join(d.invitation("us", us))
			retired, other := d.invitation("us", us), d.invitation("eu", d.newMachine())
			_, err := retire.Apply(d.path, d.now)
			d.must(err)
			if _, _, err := retired.Run(); err == nil || !strings.Contains(err.Error(), "the invitation has ended") {
				t.Errorf("joining after the retirement: %v", err)
			}
			d.join(other)
			d.join(d.invitation(map[string]string{"region": "ns1", "director": "us"}[name], us)) // the role that stays can renew
		})
	}
}

func TestUsageIsTheDefaultOfANewFleet(t *testing.T) {
	d := newDirectory(t)
	for _, step := range []struct {
		flag *bool
		want bool
	}{{nil, true}, {new(false), false}, {nil, false}, {new(true), true}} {
		d.run(Change{Usage: step.flag})
		onMachine := d.load("machines/us-east/agent.yaml").Agent.Usage.File != ""
		inChart := !strings.Contains(d.files()["us-east/values.yaml"], "usage:\n    enabled: false")
		if onMachine != step.want || inChart != step.want {
			t.Errorf("usage on a machine: %v, in the chart: %v, want %v", onMachine, inChart, step.want)
		}
	}
}
