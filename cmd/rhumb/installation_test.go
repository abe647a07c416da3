package main

import (
	"archive/zip"
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

const (
	holdingEngineURL = "http://127.0.0.1:8001"
	ownKeysFile      = "etc/team.yaml"
	gatewayConfig    = `admin: {listen: "127.0.0.1:8488"}
agent:
  listen: ["127.0.0.1:8400"]
  backends: ["` + holdingEngineURL + `"]
  auth: {mode: keys, keys_file: etc/team.yaml, pepper_file: etc/pepper}
  usage: {file: log/requests.jsonl}
`
)

// installationKind is a way to run Rhumb on a machine.
type installationKind struct {
	name, command string
	keysFlag      string // selects its keys before the first start
}

var (
	defaultServe      = installationKind{"serve", "serve --backend " + holdingEngineURL, ""}
	serveWithKeys     = installationKind{"serve --keys", defaultServe.command + " --keys " + ownKeysFile, " --keys " + ownKeysFile}
	serveWithConfig   = installationKind{"serve --config", "serve --config gateway.yaml", serveWithKeys.keysFlag}
	standaloneAgent   = installationKind{"agent", "agent -c gateway.yaml", serveWithKeys.keysFlag}
	joinedMachine     = installationKind{"joined", "run", ""}
	installationKinds = []installationKind{defaultServe, serveWithKeys, serveWithConfig, standaloneAgent, joinedMachine}
)

// testInstallation is one machine in virtual time. It has two keys and the route chat.
type testInstallation struct {
	*lifecycle
	kind   installationKind
	token  string
	spent  string // a token whose one request has used up its daily limit
	finish func() // lets the engine respond to the request that it holds
}

func withInstallation(t *testing.T, name string, kind installationKind, test func(*testInstallation)) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // see TestKeyLifecycle
	defer signal.Reset(syscall.SIGPIPE)
	t.Setenv("RHUMB_AGENT_LINGER", "0s")
	t.Run(name, func(t *testing.T) {
		virtualtime.Test(t, func(t *testing.T) {
			i := &testInstallation{lifecycle: newLifecycle(t, 1), kind: kind}
			i.first().home = absolute("state")
			i.serveHoldingEngine()
			defer i.finish()
			i.install()
			test(i)
		})
	})
}

// forEachInstallation runs a test on each kind of installation, in each phase.
func forEachInstallation(t *testing.T, test func(i *testInstallation, row string)) {
	for _, kind := range installationKinds {
		for _, phase := range []string{"running", "draining", "stopped"} {
			row := kind.name + ", " + phase
			withInstallation(t, row, kind, func(i *testInstallation) {
				switch phase {
				case "draining":
					i.drain()
				case "stopped":
					i.halt()
				}
				test(i, row)
			})
		}
	}
}

// serveHoldingEngine runs an engine that holds chat requests until i.finish is called.
func (i *testInstallation) serveHoldingEngine() {
	finished := make(chan struct{})
	i.finish = sync.OnceFunc(func() { close(finished) })
	engine, _ := url.Parse(engineURL)
	mux := http.NewServeMux()
	mux.Handle("/", httputil.NewSingleHostReverseProxy(engine))
	mux.HandleFunc("POST /v1/chat/completions", func(w http.ResponseWriter, _ *http.Request) {
		<-finished
		_, _ = io.WriteString(w, `{"choices":[]}`)
	})
	at := netip.AddrPortFrom(i.first().addr, 8001)
	server, listener := &http.Server{Handler: mux}, i.network.listenAt(at, at)
	go func() { _ = server.Serve(listener) }()
	i.t.Cleanup(func() { _ = server.Close() })
}

// provision writes what the operator keeps apart from backups.
func (i *testInstallation) provision() {
	i.must(os.Mkdir("etc", 0o700))
	i.must(os.Mkdir("log", 0o700))
	writeText(i.t, "gateway.yaml", gatewayConfig)
}

func (i *testInstallation) install() {
	i.provision()
	if i.kind == joinedMachine {
		i.found()
		i.launch()
	}
	i.token = strings.TrimSpace(i.do("keys create alice" + i.kind.keysFlag).stdout)
	i.spent = strings.TrimSpace(i.do("keys create spent --tokens-per-day 2" + i.kind.keysFlag).stdout)
	if i.kind != joinedMachine {
		i.launch()
	}
	i.do("routes set chat llama")
	i.expectStatus(i.spent, http.StatusOK)
	<-time.After(2 * time.Second) // the daemons save their state
}

// found makes the machine the only member of a new fleet.
func (i *testInstallation) found() {
	i.joinBy("init --invite --zone inference.test" + i.first().initFlags())
	i.kind, i.founded = joinedMachine, time.Now()
}

// joinBy runs a command that invites the machine, joins, and returns the command's output.
func (i *testInstallation) joinBy(line string) string {
	inviter := i.spawn(i.first(), line+" --advertise "+i.first().addr.String())
	i.do("join " + i.awaitInvitation(inviter, i.first()) + " --backend " + holdingEngineURL)
	i.mustEnd(inviter)
	return inviter.output.String()
}

func (i *testInstallation) do(line string) commandResult { return i.mustRun(i.first(), line) }

func (i *testInstallation) launch() {
	i.first().daemon = i.spawn(i.first(), i.kind.command)
	<-time.After(time.Second)
	if i.isFleet() {
		<-time.After(5 * time.Second) // its daemons find each other
	}
}

func (i *testInstallation) halt() {
	i.finish()
	i.stop(i.first())
}

// drain tells the daemon to stop while a request runs.
func (i *testInstallation) drain() {
	gateway := "http://" + defaultServeAddr
	if i.isFleet() {
		gateway = "https://127.0.0.1:443"
	}
	client := i.clientOn(i.first())
	req, _ := http.NewRequestWithContext(i.t.Context(), http.MethodPost, gateway+"/v1/chat/completions", strings.NewReader(`{"model":"llama","max_tokens":1}`))
	req.Header.Set("Authorization", "Bearer "+i.token)
	req.Close = true
	i.processes.Go(func() {
		if res, err := client.Do(req); err == nil {
			_ = res.Body.Close()
		}
	})
	<-time.After(time.Second)
	i.first().daemon.cancel()
	<-time.After(3 * time.Second)
	if len(i.first().daemon.exit) > 0 {
		i.t.Fatal("the daemon has not waited for its request")
	}
}

func (i *testInstallation) expectStatus(token string, want int) {
	i.t.Helper()
	client := i.clientOn(i.first())
	defer client.CloseIdleConnections()
	if got := i.tryToken(client, token).status; got != want {
		i.t.Fatalf("status %d, want %d", got, want)
	}
}

// storedFiles returns the content of each file on the machine.
func (i *testInstallation) storedFiles() map[string]string {
	all := map[string]string{}
	i.must(filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if text, err := os.ReadFile(path); err == nil {
			all[path] = string(text)
		}
		return err
	}))
	return all
}

// describe runs a command, and returns its exit code, its target and the files that it has changed.
func (i *testInstallation) describe(line string) string {
	before := i.storedFiles()
	r := i.run(i.first(), line)
	changed := i.storedFiles()
	for path := range before {
		if _, exists := changed[path]; !exists {
			changed[path] = "deleted"
		}
	}
	maps.DeleteFunc(changed, func(path, text string) bool {
		old, existed := before[path]
		byMember := strings.HasPrefix(path, "state/member/") || strings.HasPrefix(path, "state/changes/") // at times of its own
		return byMember || existed && old == text
	})
	_, target, _ := strings.Cut(r.stderr, "Target: ")
	target, _, _ = strings.Cut(strings.ReplaceAll(target, absolute(".")+"/", ""), "\n")
	files := strings.Join(slices.Sorted(maps.Keys(changed)), " ")
	return fmt.Sprintf("  %-8s exit %d  %-40s %s\n", strings.Fields(line)[0], r.code, cmp.Or(target, "-"), cmp.Or(files, "-"))
}

// savedState returns the names in a backup that come from a state directory.
func savedState(file string) (names []string) {
	saved, err := zip.OpenReader(file)
	if err != nil {
		return []string{"-"}
	}
	defer saved.Close()
	top, _ := fs.Glob(saved, "state/*")
	member, _ := fs.Glob(saved, "state/member/*")
	return mapSlice(slices.Concat(top, member), filepath.Base)
}

// TestInstallationTable records what each command does to each kind of installation. With -update it rewrites the table.
// Each row must also store only listed files, and survive the loss of everything but its backup.
func TestInstallationTable(t *testing.T) {
	slowtest.SkipSlow(t, "it runs many commands that shorter tests cover")
	file := absolute("testdata/installations.txt")
	var table strings.Builder
	table.WriteString("# Command, exit code, target and changed files. To rewrite: go test ./cmd/rhumb -run TestInstallationTable -update\n")
	forEachInstallation(t, func(i *testInstallation, row string) {
		i.expectAllListed()
		table.WriteString("\n" + row + "\n")
		for _, line := range []string{"status", "usage", "backup saved.zip", "restore saved.zip --expires 1s --advertise 192.0.2.10", "keys create bob", "routes set code llama --force"} {
			table.WriteString(i.describe(line))
		}
		table.WriteString("  saved    " + strings.Join(savedState("saved.zip"), " ") + "\n")
		i.rebuild()
		i.expectWhole()
	})
	got := table.String()
	if *update {
		writeText(t, file, got)
	}
	if want, err := os.ReadFile(file); err != nil || got != string(want) {
		t.Errorf("%s is outdated (%v); run this test with -update, and review the difference. Got:\n%s", file, err, got)
	}
}
