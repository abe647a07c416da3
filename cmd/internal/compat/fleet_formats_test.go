package compat

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/invite"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

// TestFleetFormats checks the formats that appeared in 0.3.0.
func TestFleetFormats(t *testing.T) {
	bin := rhumbtest.Binary(t)
	for _, r := range releasesSince(v030) {
		r.checkFormat(t, "changes", readChanges)
		r.checkFormat(t, "invitation", readInvitation)
		r.checkFormat(t, "join", readJoin)
		r.checkFormat(t, "home", func(t *testing.T, f *facts) { readHome(t, f, bin) })
	}
}

func writeFleetFormats(t *testing.T, bin string) {
	writeChanges(t)
	writeJoin(t)
	writeHome(t, bin)
}

// packTree stores the files under dir in one JSON file, by relative path.
func packTree(dir, file string) {
	files := map[string][]byte{}
	check(fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files[path] = readFile(filepath.Join(dir, path))
		}
		return err
	}))
	writeFile(file, must(json.MarshalIndent(files, "", "  ")))
}

// unpackTree returns a temporary directory with the files that packTree stored.
func unpackTree(t *testing.T, file string) string {
	var files map[string][]byte
	check(json.Unmarshal(readFile(file), &files))
	dir := t.TempDir()
	for path, data := range files {
		check(os.MkdirAll(filepath.Dir(filepath.Join(dir, path)), 0o700))
		writeFile(filepath.Join(dir, path), data)
	}
	return dir
}

// newChangeHolder returns a director's gossip node, not running, that keeps its changes in file.
func newChangeHolder(file string, now func() time.Time) *gossip.Node {
	o := gossip.DefaultOptions()
	o.Name, o.Identity, o.Roots = "ns1", loadIdentity("ns1"), loadRoots()
	o.Bind, o.AllowPlaintext = netip.MustParseAddrPort("127.0.0.1:0"), true
	o.Logger, o.Registry = slog.New(slog.DiscardHandler), prometheus.NewRegistry()
	o.ChangesFile, o.Now = file, now
	return must(gossip.New(o))
}

func writeChanges(t *testing.T) {
	changes := []changeset.Change{
		{Kind: changeset.Key, Name: "team"},
		{Kind: changeset.Route, Name: "chat"},
		{Kind: changeset.Key, Name: "revoked", Remove: true},
		{Kind: changeset.Route, Name: "removed", Remove: true},
	}
	check(changes[0].SetRecord(*sample[keyring.Key]()))
	check(changes[1].SetRecord(*sample[names.Route]()))
	storeChanges(t, "changes.json", "director.state.changes", changes)
}

// storeChanges stores a signed batch, and the file of a member that has accepted it.
func storeChanges(t *testing.T, batchFile, memberFile string, changes []changeset.Change) {
	for i := range changes {
		changes[i].Follow(nil, "ns1", written)
	}
	storeBatches(t, memberFile, func(n *gossip.Node) error {
		batch := must(changeset.Sign(loadIdentity("ops"), changes...))
		writeFile(batchFile, must(json.Marshal(batch)))
		return n.SubmitChanges(&batch)
	})
}

// storeBatches stores the file of a member to which submit has given changes.
func storeBatches(t *testing.T, memberFile string, submit func(*gossip.Node) error) {
	started := time.Now()
	n := newChangeHolder(memberFile, func() time.Time { return written.Add(time.Since(started)) })
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	<-n.CaughtUp()
	err := submit(n)
	cancel()
	check(<-ended)
	check(err)
}

func readChanges(t *testing.T, f *facts) {
	loadChanges(t, f, "changes.json", "director.state.changes", map[string]any{changeset.Key: new(keyring.Key), changeset.Route: new(names.Route)})
}

// loadChanges reads the files of storeChanges. records has a value to decode into for each kind of change.
func loadChanges(t *testing.T, f *facts, batchFile, memberFile string, records map[string]any) {
	restored, fresh := newChangeHolder(memberFile, clock), newChangeHolder("", clock)
	t.Cleanup(restored.Kill)
	t.Cleanup(fresh.Kill)
	var batch changeset.Batch
	check(json.Unmarshal(readFile(batchFile), &batch))
	check(fresh.SubmitChanges(&batch)) // verifies the signatures, which loading the file does not
	for source, n := range map[string]*gossip.Node{"file": restored, "batch": fresh} {
		set, _ := n.ChangeSet()
		f.add(source+".digest", set.Digest())
		f.add(source+".sums", set.Sums())
		for kind, record := range records {
			changes, _ := set.Page(kind, 0, math.MaxInt)
			for _, c := range changes {
				path := source + "." + kind + "." + c.Name
				if !c.Remove {
					check(c.ReadRecord(record))
					f.add(path+".settings", record)
				}
				c.Record = nil
				f.add(path, c)
			}
		}
	}
}

// joinOf returns the run of rhumb join on the machine "us" with the stored invitation.
func joinOf(memberDir string, redeem func(request []byte) ([]byte, error)) scaffold.Join {
	invitation := must(invite.Parse(string(readFile("invitation"))))
	return scaffold.Join{Dir: memberDir, Name: invitation.Name, Pins: invitation.Pins, Redeem: redeem, Backends: []string{"http://192.0.2.11:8000"}}
}

// writeJoin stores an inviter's directory, an invitation, both messages of the exchange and the joined machine's directory.
func writeJoin(t *testing.T) {
	fleetDir, memberDir := t.TempDir(), t.TempDir()
	must(scaffold.Run(fleetDir, scaffold.Change{
		Zone:      "example.test",
		Deploy:    scaffold.DeployJoin,
		Regions:   []string{"us,location=aws/us-east-1,address=192.0.2.10", "eu,location=aws/eu-west-1,address=192.0.2.20"},
		Directors: []string{"ns1,region=us", "ns2,address=192.0.2.2"},
	}, written))
	inviter := must(scaffold.NewInviter(fleetDir, memberDir))
	server := invite.NewServer(invite.Options{CA: inviter.CA(), Address: "192.0.2.10:7947", Names: []string{"us"}})
	writeFile("invitation", []byte(server.Invitations()[0].Text()))
	_, _, err := joinOf(memberDir, func(request []byte) ([]byte, error) {
		writeFile("join-request.json", request)
		writeFile("join-response.json", must(inviter.Admit("us", request, written)))
		return readFile("join-response.json"), nil
	}).Run()
	check(err)
	packTree(fleetDir, "inviter.tree")
	packTree(memberDir, "member.tree")
}

// readInvitation redeems the invitation at a server that holds the CA's key, and records the request.
func readInvitation(t *testing.T, f *facts) {
	text := string(readFile("invitation"))
	invitation := must(invite.Parse(text))
	f.add("invitation", invitation)
	f.add("unchanged", invitation.Text() == text)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Method, " ", r.URL, " ", strings.Replace(r.Header.Get("Authorization"), r.Host, "ADDRESS", 1))
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{must(scaffold.NewInviter(unpackTree(t, "inviter.tree"), t.TempDir())).CA()}}
	server.StartTLS()
	defer server.Close()
	invitation.Address = server.Listener.Addr().String()
	f.add("request", string(must(invitation.Redeem(t.Context(), nil))))
}

func readJoin(t *testing.T, f *facts) {
	fleetDir, memberDir := unpackTree(t, "inviter.tree"), unpackTree(t, "member.tree")
	inviter := must(scaffold.NewInviter(fleetDir, memberDir))
	f.add("fleet", inviter.Spec)
	f.add("joined", scaffold.Joined(filepath.Join(fleetDir, scaffold.KeysDir)))
	loadMember := func(name string) {
		agent := must(config.Load(filepath.Join(memberDir, "agent.yaml"), config.Source{Now: clock}))
		director := must(config.Load(filepath.Join(memberDir, "director.yaml"), config.Source{Now: clock}))
		f.add(name+".region", must(agent.AgentOptions(written)).Region)
		f.add(name+".director", must(director.DirectorOptions(written)).Gossip.Name)
	}
	loadMember("stored")

	// A release's machine can join a newer inviter, and a newer machine the release's inviter.
	must(inviter.Admit("us", readFile("join-request.json"), written))
	machine, _, err := joinOf(t.TempDir(), func([]byte) ([]byte, error) { return readFile("join-response.json"), nil }).Run()
	check(err)
	f.add("machine", machine.Daemons())

	// Only the hashes in join.json tell an edited file from one that may be replaced.
	const edit = "# edited\n"
	edited := filepath.Join(memberDir, "agent.yaml")
	writeFile(edited, append(readFile(edited), edit...))
	_, result, err := joinOf(memberDir, func(request []byte) ([]byte, error) { return inviter.Admit("us", request, written) }).Run()
	check(err)
	f.add("rejoined.edited", append(result.Edited, result.Conflicts...))
	f.add("rejoined.kept", strings.HasSuffix(string(readFile(edited)), edit))
	loadMember("rejoined")
}

// serveOnce runs rhumb serve in the current state directory until it has served one request with the token in a
// file. It returns the status of a request without a key.
func serveOnce(t *testing.T, bin, tokenFile string) (withoutKey int) {
	whileServing(t, bin, tokenFile, func(address string) { withoutKey = complete(t, address, "") })
	return withoutKey
}

// whileServing runs rhumb serve in the current state directory, and calls use once it has served the token in a file.
func whileServing(t *testing.T, bin, tokenFile string, use func(address string)) {
	opts := tritontest.DefaultOptions()
	opts.Addr, opts.GRPCAddr, opts.OpenAIAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	opts.Models = []tritontest.Model{tritontest.DefaultModel("llama")}
	pod := tritontest.New(opts)
	check(pod.Start(t.Context()))
	defer pod.Close()

	address := processHost() + ":16008"
	cmd := exec.CommandContext(t.Context(), bin, "serve", "--backend", "http://"+pod.OpenAIAddr(), "--listen", address, "--admin", "127.0.0.1:0")
	check(cmd.Start())
	defer func() {
		check(cmd.Process.Signal(os.Interrupt))
		check(cmd.Wait())
	}()
	token := string(readFile(tokenFile))
	rhumbtest.Eventually(t, timeout, func() bool { return complete(t, address, token) == http.StatusOK }, "the key is served")
	use(address)
}

// complete returns the status of a request for a completion.
func complete(t *testing.T, address, token string) int {
	return statusOf(t, http.MethodPost, "http://"+address+"/v1/completions", token, `{"model":"llama","prompt":"a","max_tokens":1}`)
}

// statusOf returns the status of a request, or 0 if it fails.
func statusOf(t *testing.T, method, url, token, body string) int {
	req := must(http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body)))
	req.Header.Set("Authorization", "Bearer "+token)
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	return res.StatusCode
}

// writeHome stores a state directory after rhumb keys create and rhumb serve, with the context of a fleet.
func writeHome(t *testing.T, bin string) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	writeFile("home.token", []byte(strings.TrimSpace(run(t, bin, "keys", "create", "stored", "--provider", "hosted", "--tokens-per-day", "5M"))))
	serveOnce(t, bin, "home.token")
	check(home.Context{
		Source: "init", Admin: []string{"192.0.2.1:8088", "192.0.2.2:8088"},
		TokenFile: "/fleet/admin.token", CAFile: "/fleet/ca.crt", Operator: "/fleet/ops", Fleet: "/fleet/fleet.pem",
	}.Save())
	packTree(dir, "home.tree")
}

func readHome(t *testing.T, f *facts, bin string) {
	dir := unpackTree(t, "home.tree")
	t.Setenv(home.Variable, dir)
	records := filepath.Join(dir, "usage.jsonl")
	before := string(readFile(records))
	f.add("keys", must(keysfile.Load(filepath.Join(dir, "keys.yaml"))))
	f.add("withoutKey", serveOnce(t, bin, "home.token"))
	added, kept := strings.CutPrefix(string(readFile(records)), before)
	f.add("usage.continued", kept && strings.Contains(added, `"stored"`))
	f.add("usage.refused", must(filepath.Glob(filepath.Join(dir, "*.refused"))))
	f.add("context", must(home.LoadContext()))

	// rhumb run looks for a joined machine's files in the same place. An invalid one makes it name the file and start nothing.
	invalid := filepath.Join(dir, "member", "agent.yaml")
	check(os.Mkdir(filepath.Dir(invalid), 0o700))
	writeFile(invalid, []byte("["))
	out, _ := exec.CommandContext(t.Context(), bin, "run").CombinedOutput()
	f.add("member.found", strings.Contains(string(out), invalid))
}
