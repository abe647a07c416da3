package stacks

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
	"github.com/rhumb-lb/rhumb/simulations/internal/tap"
)

var rhumb = flag.String("rhumb", "", "the rhumb `binary`; without it the checks are skipped")

const (
	zone       = "inference.test"
	directorIP = "127.78.0.1"
	redirector = "http://" + directorIP + ":8090"
	connectURL = "http://127.78.0.2:8410"
	podSlots   = 2
	patience   = time.Minute
	// marker is in every prompt that must stay in the geography eu.
	marker = "CONFIDENTIAL"
)

// The arguments are the member's name and address, then those of its role.
const (
	memberConfig = `
admin: {listen: "%[2]s:8088"}
fleet: {ca_file: fleet.pem, cert_file: %[1]s.pem, key_file: %[1]s.key}
`
	directorConfig = memberConfig + `
gossip: {bind: "%[2]s:7946", key_file: gossip.key}
zone:
  name: inference.test
  serial: 1
  ns: [{name: ns1, addresses: [%[2]s]}]
  names: [{name: llama, model: llama, cnames: [%[3]s]}, {name: eu, model: llama, geographies: [eu]}]
director:
  dns: {listen: ["%[2]s:5300"]}
  redirect: {listen: ["%[2]s:8090"], location: endpoint, scheme: http}
`
	agentConfig = memberConfig + `
gossip: {bind: "%[2]s:7946", key_file: gossip.key, seeds: ["` + directorIP + `:7946"]}
agent:
  name: a
  region: %[1]s
  location: %[3]s
  endpoints: [{url: "http://%[2]s:8080"}]
  listen: ["%[2]s:8080"]
  models: [{name: llama, slots: %[4]d, profile: vllm}]
  discovery: [{type: static, pods: [{name: p, http: "%[2]s:8000"}]}]
  auth: {mode: keys, keys_file: %[5]s, pepper_file: pepper}
  usage: {file: %[1]s.jsonl}
`
)

// region is an agent process and a simulated pod, whose port counts the prompts that arrive.
type region struct {
	name, location, geography string
	slots                     int // 0 means podSlots

	addr          netip.Addr
	agent         *process.Process
	pod           *tritontest.Pod
	marked, plain atomic.Int64
}

func (r *region) url() string { return "http://" + r.addr.String() + ":8080" }

// fleet is a director, its regions and a rhumb connect.
type fleet struct {
	*testing.T
	cluster *cluster.Cluster
	regions []*region
	tokens  map[string]string // by key ID
	all     []*process.Process
}

func (f *fleet) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// run runs a rhumb command in the fleet's directory, and returns its standard output.
func (f *fleet) run(args ...string) string {
	f.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(f.Context(), *rhumb, args...)
	cmd.Dir, cmd.Stderr = f.cluster.Path(""), &stderr
	out, err := cmd.Output()
	if err != nil {
		f.Fatalf("rhumb %s: %v: %s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func (f *fleet) file(name string) string {
	text, _ := os.ReadFile(f.cluster.Path(name)) // a missing file reads as empty
	return string(text)
}

func (f *fleet) write(name, format string, args ...any) {
	f.Helper()
	f.must(os.WriteFile(f.cluster.Path(name), fmt.Appendf(nil, format, args...), 0o600))
}

func startFleet(t *testing.T, regions ...*region) *fleet {
	t.Helper()
	f := &fleet{T: t, cluster: cluster.New(*rhumb, t.TempDir()), regions: regions, tokens: map[string]string{}}
	t.Setenv("RHUMB_HOME", f.cluster.Home())
	f.must(f.cluster.GenerateKeys(t.Context(), []string{"ns1"}, nil))
	f.run("keygen", "operator", "operator")
	f.tokens["any"] = f.run("keys", "create", "any", "--keys", "keys.yaml")
	f.tokens["eu"] = f.run("keys", "create", "eu", "--keys", "keys.yaml", "--geography", "eu")
	f.addDirector()
	for _, r := range regions {
		f.addRegion(r)
	}
	t.Cleanup(func() {
		cluster.KillAll(f.all)
		if t.Failed() {
			for _, p := range f.all {
				t.Logf("%s: %s", p.Name, p.LastWords())
			}
		}
	})
	f.must(cluster.StartAll(f.all))
	return f
}

// addDirector gives each region its address, and lists those in the zone. An unlisted one would be bound like the name eu.
func (f *fleet) addDirector() {
	var gateways []string
	for i, r := range f.regions {
		r.addr = netip.AddrFrom4([4]byte{127, 78, byte(1 + i), 1})
		gateways = append(gateways, r.addr.String())
	}
	f.write("ns1.yaml", directorConfig, "ns1", directorIP, strings.Join(gateways, ", "))
	f.all = append(f.all, f.cluster.Daemon("director", "ns1"))
}

func (f *fleet) addRegion(r *region) {
	keygen := []string{"keygen", "region", r.name, "--endpoint", r.url()}
	if r.geography != "" {
		keygen = append(keygen, "--geography", r.geography)
	}
	f.run(keygen...)
	f.write(r.name+".yaml", agentConfig, r.name, r.addr, r.location, cmp.Or(r.slots, podSlots), "keys.yaml")
	r.agent = f.cluster.Process(r.name, *rhumb, "agent", "-c", f.cluster.Path(r.name+".yaml"))
	f.all = append(f.all, r.agent)

	model := tritontest.DefaultModel("llama")
	model.Slots, model.InterToken = cmp.Or(r.slots, podSlots), 20*time.Millisecond
	r.pod = tritontest.New(tritontest.Options{Name: r.name, Addr: r.addr.String() + ":8000", Models: []tritontest.Model{model}, Listen: r.listen})
	f.must(r.pod.Start(f.Context()))
	f.Cleanup(r.pod.Close)
}

func (f *fleet) startConnect() {
	p := f.cluster.Process("connect", *rhumb, "connect", redirector, "--listen", strings.TrimPrefix(connectURL, "http://"))
	f.all = append(f.all, p)
	f.must(p.Start())
}

// operate runs an operator's command against the director.
func (f *fleet) operate(args ...string) string {
	f.Helper()
	f.Setenv("RHUMB_OPERATOR", f.cluster.Path("operator"))
	return f.run(append(args, "--admin", directorIP+":8088")...)
}

// listen opens the pod's port with a tap on every connection.
func (r *region) listen(ctx context.Context, network, address string) (net.Listener, error) {
	l, err := new(net.ListenConfig).Listen(ctx, network, address)
	return tap.Count(tap.Count(l, marker, &r.marked), plainPrompt, &r.plain), err
}

// plainPrompt is the prompt of unrestricted requests.
const plainPrompt = "anywhere"

func (r *region) String() string { return r.name + " (" + cmp.Or(r.geography, "no geography") + ")" }
