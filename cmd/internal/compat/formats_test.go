package compat

import (
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/podsfile"
	"github.com/rhumb-lb/rhumb/director/node/statefile"
	"github.com/rhumb-lb/rhumb/dnsserver/cookie"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/dnsserver/update"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/spilltoken"
	"github.com/rhumb-lb/rhumb/simulations"
)

const month = 30 * 24 * time.Hour

// written is the time at which fixtures are both written and read. By the system
// clock they have already expired, so a dependence on it fails now and not later.
var written = time.Date(2024, time.January, 1, 12, 0, 0, 0, time.UTC)

func clock() time.Time { return written }

func TestFormats(t *testing.T) {
	for name, read := range map[string]func(*testing.T, *facts){
		"certificates": readCertificates, "keys": readKeys, "messages": readMessages, "state": readState,
		"journal": readJournal, "replay": readReplay, "config": readConfig, "pods": readPods, "drill": readDrill,
	} {
		for _, r := range releases {
			r.checkFormat(t, name, read)
		}
	}
}

// checkFormat runs read among copies of the release's files, and compares the result with a baseline.
func (r release) checkFormat(t *testing.T, name string, read func(*testing.T, *facts)) {
	t.Helper()
	r.baseline(t, name, func(t *testing.T, f *facts) {
		enterCopy(t, r.input(), r.files())
		read(t, f)
	})
}

func loadRoots() *fleet.Roots { return must(fleet.LoadRoots("fleet.pem")) }

func loadIdentity(name string) *fleet.Identity {
	return must(fleet.LoadIdentity(name+".pem", name+".key", loadRoots(), written))
}

func readCertificates(_ *testing.T, f *facts) {
	ca, roots := must(fleet.LoadAuthority("fleet.pem", "fleet.key")), loadRoots()
	f.add("fleet.Name", ca.Name())
	f.add("fleet.NotAfter", ca.NotAfter())
	list := must(roots.ParseRevoked(readFile("revoked.pem")))
	f.add("revoked", list)
	roots.Revoke(list)
	for _, name := range []string{"eu", "ns1", "ops", "former"} {
		id := loadIdentity(name)
		f.add(name, id.Cert)
		f.add(name+".revoked", roots.Revoked(id.Cert))
		f.add(name+".signature", id.Sign(fleet.EnvelopeDomain, []byte("message")))
	}
}

func readKeys(_ *testing.T, f *facts) {
	secrets := must(ring.Parse(string(readFile("gossip.key"))))
	f.add("gossip.IDs", secrets.IDs())
	f.add("gossip.Packet", secrets.Packet(written))
	keys := must(keyring.New(must(config.ReadPepper("pepper")), must(keysfile.Load("keys.yaml"))))
	key, ok := keys.Check(string(readFile("api.token")))
	f.add("api", key)
	f.add("api.accepted", ok)
	for _, k := range must(dnssec.Load(".", "example.test", os.ReadFile)) {
		f.add(k.Name(), k.Times)
		f.add(k.Name()+".DS", k.DS().Digest)
	}
	f.add("cookie", must(cookie.Parse(string(readFile("cookies")))).Append(nil, []byte("8 octets"), endpoint.Addrs[0], written))
	f.add("update", must(update.ParseKeys(string(readFile("update.keys")))))
}

func readMessages(t *testing.T, f *facts) {
	f.add("cert-request", must(wire.DecodeCertRequest(readFile("cert-request.pb"))))
	f.add("cert-response", must(wire.DecodeCertResponse(readFile("cert-response.pb"))))
	f.add("control", must(wire.DecodeControl(readFile("control.pb"))))
	f.add("coord", must(wire.DecodeCoord(readFile("coord.pb"))))
	f.add("digest", must(wire.DecodeDigest(readFile("digest.pb"))))
	f.add("held", must(wire.DecodeHeld(readFile("held.pb"))))
	f.add("keyring", must(wire.DecodeKeyring(readFile("keyring.pb"))))
	f.add("keys", must(wire.DecodeKeys(readFile("keys.pb"))))
	f.add("spill", must(wire.DecodeSpillRow(readFile("spill.pb"))))
	f.add("view", must(wire.DecodeView(readFile("view.pb"))))
	f.add("want", must(wire.DecodeWant(readFile("want.pb"))))
	f.add("spillover", must(spilltoken.NewChecker("us", loadRoots()).Check(string(readFile("spillover.token")), written)))

	region, loads, _, err := wire.DecodePods(readFile("pods.pb"))
	check(err)
	f.add("pods."+string(region), loads)
	f.add("hashes", []uint32{wire.PodHash("p"), wire.RegionHash("eu"), wire.MemberHash("eu/a")})

	meta := must(wire.DecodeMeta(readFile("meta.pb")))
	f.add("meta", meta)
	check(loadIdentity("eu").Cert.Verify(fleet.MemberDomain, must(wire.MemberBytes("eu/a", "192.0.2.1:7946", meta)), meta.Sig, written))

	state := must(wire.DecodeState(readFile("state.pb")))
	f.add("state", state)
	for i, held := range state.Held {
		envelope := must(wire.DecodeEnvelope(held.Envelope))
		body := must(wire.DecodeBody(envelope.Body))
		signer, _, _ := strings.Cut(body.Origin, "/")
		record := trust.Judge(envelope, body, loadIdentity(signer).Cert, written)
		if record.Reason != "" {
			t.Errorf("record %d rejected: %s: %v", i, record.Reason, record.Err)
		}
		f.add(fmt.Sprintf("record[%d]", i), record)
	}
}

func stateOwner() statefile.Owner {
	return statefile.Owner{Zone: "example.test", Member: "ns1", Fleet: loadRoots().IDs()}
}

// restoreNode returns a gossip node, not running, that has verified and loaded m.
func restoreNode(t *testing.T, m gossip.Memory) *gossip.Node {
	o := gossip.DefaultOptions()
	o.Name, o.Identity, o.Roots = "ns1", loadIdentity("ns1"), loadRoots()
	o.Bind, o.AllowPlaintext = netip.MustParseAddrPort("127.0.0.1:0"), true
	o.Logger, o.Registry = slog.New(slog.DiscardHandler), prometheus.NewRegistry()
	o.Memory, o.Now = m, clock
	n := must(gossip.New(o))
	t.Cleanup(n.Kill)
	return n
}

func readState(t *testing.T, f *facts) {
	s := must(statefile.Load("director.state", stateOwner()))
	f.add("state", s)
	n := restoreNode(t, s.Gossip)
	f.add("restored.Regions", n.Snapshot().Regions())
	f.add("restored.Overrides", len(n.Overrides()))
	f.add("restored.Revoked", n.Revoked())
}

func readJournal(t *testing.T, f *facts) {
	decision, plan, err := openJournal(t).Find("decision")
	check(err)
	f.add("decision", decision)
	f.add("plan", plan)
	f.add("plan.In.Snapshot", plan.In.Snapshot.Regions())
}

func readConfig(_ *testing.T, f *facts) {
	agent := must(config.Load("agent.yaml", config.Source{Now: clock}))
	director := must(config.Load("director.yaml", config.Source{Now: clock}))
	f.add("agent", agent)
	f.add("director", director)
	f.add("admin.token", must(agent.AgentOptions(written)).Admin.Token)
	must(director.DirectorOptions(written))
}

func readPods(_ *testing.T, f *facts) {
	pods := must(podsfile.Rules{Most: 100}.Decode("pods.yaml", readFile("pods.yaml")))
	for i, p := range pods {
		var names []core.ModelName
		for _, m := range p.Models {
			if m.Name != core.AnyModel {
				names = append(names, m.Name)
			}
		}
		f.addf("models %q with %d slots", names, p.Models[0].Slots)
		pods[i].Models = nil
	}
	f.add("pods", pods)
}

func readDrill(_ *testing.T, f *facts) {
	f.add("drill", must(simulations.Parse("whole.yaml", readFile("whole.yaml"))))
}
