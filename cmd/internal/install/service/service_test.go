package service

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/deploy/release/debian"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

const (
	waitLimit = time.Minute
	ownState  = "/users/alice/state"
	state     = "/var/lib/rhumb"
)

// TestMain also stands in for a daemon, which has a file of its state directory open until a signal ends it.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && (os.Args[1] == "serve" || os.Args[1] == "run") {
		if _, err := syscall.Open(filepath.Join(os.Getenv(home.Variable), "serve.lock"), syscall.O_RDONLY, 0); err == nil {
			<-time.After(10 * time.Minute) // in case the test has crashed
		}
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// rig is a machine in a temporary directory, with a systemd that only keeps books.
type rig struct {
	*Machine
	t               *testing.T
	flags           home.Launch
	active, enabled map[string]bool
	failing         string // the command that fails
	onStart         func()
	isSilent        bool // the service runs without serving
}

func newRig(t *testing.T) *rig {
	t.Helper()
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{t: t, active: map[string]bool{}, enabled: map[string]bool{}, onStart: func() {}}
	r.Machine = &Machine{
		System: r, Root: root, StateDir: root + state, Hidden: []string{root + "/users"}, Executable: root + "/users/alice/rhumb",
		Patience: waitLimit, Say: func(string) {},
	}
	for _, dir := range []string{systemdDir, unitDir, "/usr/bin", "/usr/local/bin", "/var/lib"} {
		r.must(os.MkdirAll(root+dir, 0o755))
	}
	r.put("/users/alice/rhumb", "the program")
	t.Cleanup(func() {
		for _, p := range findProcesses(root + ownState) {
			_, _ = p.stop()
		}
	})
	return r
}

func (r *rig) Run(_ context.Context, command ...string) (string, error) {
	verb, unit := command[1], command[len(command)-1]
	switch {
	case command[0] == "journalctl":
		return "the unit's log", nil
	case verb == "start" && unit == MemberUnit:
		r.onStart()
	}
	if strings.Join(command[1:], " ") == r.failing || verb == "is-active" && !r.active[unit] || verb == "is-enabled" && !r.enabled[unit] {
		return "", errors.New("exit status 1")
	}
	switch verb {
	case "start", "stop":
		r.active[unit] = verb == "start"
	case "enable", "disable":
		r.enabled[unit] = verb == "enable"
		r.active[unit] = r.active[unit] && !slices.Contains(command, "--now")
	}
	return "", nil
}

func (r *rig) Account() (Owner, error) {
	if os.Geteuid() == 0 {
		return Owner{UID: 65534, GID: 65534}, nil
	}
	return Owner{UID: os.Geteuid(), GID: os.Getegid()}, nil
}

func (r *rig) Serves(context.Context, *config.Config) error {
	if len(findProcesses(r.path(ownState))) > 0 || !r.isSilent && (r.active[ServeUnit] || r.active[MemberUnit]) {
		return nil
	}
	return errors.New("no pod")
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) put(file, text string) {
	r.t.Helper()
	r.must(os.MkdirAll(filepath.Dir(r.path(file)), 0o755))
	r.must(os.WriteFile(r.path(file), []byte(text), 0o644))
}

// files returns the content of each file, and the target of each link, without the machine's root.
func (r *rig) files() map[string]string {
	r.t.Helper()
	all := map[string]string{}
	r.must(filepath.WalkDir(r.Root, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, _ := os.ReadFile(file) // a link may lead to a directory
		if link, err := os.Readlink(file); err == nil {
			text = []byte("-> " + link)
		}
		all[file[len(r.Root):]] = strings.ReplaceAll(string(text), r.Root, "")
		return nil
	}))
	return all
}

func (r *rig) expectFiles(want map[string]string) {
	r.t.Helper()
	got := r.files()
	for file, text := range want {
		if got[file] != text {
			r.t.Errorf("%s has %q, want %q", file, got[file], text)
		}
	}
}

// serve starts a gateway with a key and a bill in alice's state directory.
func (r *rig) serve(environ ...string) *process {
	r.t.Helper()
	for name, text := range map[string]string{"serve.lock": "", "serve.json": "{}", "keys.yaml": "the keys", "usage.jsonl": "the bill"} {
		r.put(ownState+"/"+name, text)
	}
	r.flags.WorkDir = r.path("/users/alice")
	r.flags.Settings = map[string]any{"agent.backends": []string{"http://127.0.0.1:8000"}}
	program, err := os.Executable()
	r.must(err)
	cmd := exec.Command(program, "serve")
	cmd.Dir = r.path("/users/alice")
	cmd.Env = append(environ, home.Variable+"="+r.path(ownState))
	r.must(cmd.Start())
	r.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	rhumbtest.Eventually(r.t, waitLimit, func() bool { return len(findProcesses(r.path(ownState))) == 1 }, "the gateway runs")
	return &process{pid: cmd.Process.Pid}
}

func (r *rig) join(dir string) {
	r.t.Helper()
	r.put(dir+"/member/join.json", `{"version": 1, "name": "eu"}`)
	r.put(dir+"/member/agent.yaml", "agent: {backends: ['http://127.0.0.1:8000']}")
}

func (r *rig) install() (*Result, error) {
	return r.Install(r.t.Context(), Request{
		StateDirs: []string{r.path(ownState), r.path("/users/root/state")},
		Parse:     func([]string, string) (home.Launch, error) { return r.flags, nil },
	})
}

func (r *rig) mustInstall(unit string) *Result {
	r.t.Helper()
	result, err := r.install()
	r.must(err)
	if result.Unit != unit || !r.active[unit] || !r.enabled[unit] {
		r.t.Fatalf("installed %s; active: %v, enabled: %v", result.Unit, r.active, r.enabled)
	}
	return result
}

func (r *rig) expectOwner(file string, want Owner) {
	r.t.Helper()
	info, err := os.Stat(r.path(file))
	r.must(err)
	if got := ownerOf(info); got != want {
		r.t.Errorf("%s belongs to %v, want %v", file, got, want)
	}
}

// expectFailure fails the test unless an installation fails, and leaves files and units as they were.
func (r *rig) expectFailure(want string) {
	r.t.Helper()
	files, active, enabled := r.files(), maps.Clone(r.active), maps.Clone(r.enabled)
	daemons := len(findProcesses(r.path(ownState)))
	if _, err := r.install(); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "failed too") {
		r.t.Fatalf("got %v, want an error with %q", err, want)
	}
	if got := r.files(); !maps.Equal(got, files) {
		r.t.Errorf("the files are\n%q\nbut were\n%q", got, files)
	}
	for _, unit := range []string{ServeUnit, MemberUnit} {
		if r.active[unit] != active[unit] || r.enabled[unit] != enabled[unit] {
			r.t.Errorf("%s has changed; active: %v, enabled: %v", unit, r.active, r.enabled)
		}
	}
	if got := len(findProcesses(r.path(ownState))); got != daemons {
		r.t.Errorf("%d daemons run, want %d", got, daemons)
	}
}

func TestAGatewayBecomesAServiceAndReturns(t *testing.T) {
	r := newRig(t)
	gateway := r.serve("RHUMB_LOG_LEVEL=info", "RHUMB_AGENT_BACKENDS=http://overridden", "RHUMB_TOKEN=secret", `NO_PROXY=a"b`, "EDITOR=vi")
	r.put("/users/alice/conf/my.yaml", "# mine\ncors_origins: [https://a.example]\nagent:\n  upstream: {credential_file: backend.key}\n")
	r.put("/users/alice/conf/backend.key", "the backend's key")
	r.put("/srv/tls.crt", "a certificate")
	r.put(serveFile, "the package's example")
	r.flags.Config = r.path("/users/alice/conf/my.yaml")
	r.flags.Origins, r.flags.Hosts = []string{"https://b.example"}, []string{"llm.example"}
	r.flags.Settings["agent.tls.cert_file"] = r.path("/srv/tls.crt")
	r.flags.Settings["agent.tls.key_file"] = r.path(ownState + "/tls.key")
	r.must(os.Chmod(r.path("/srv"), 0o755))
	r.must(os.Chmod(r.path("/srv/tls.crt"), 0o644))

	result := r.mustInstall(ServeUnit)
	unit, _ := debian.Files.ReadFile("rhumb-serve.service")
	r.expectFiles(map[string]string{
		state + "/keys.yaml": "the keys", state + "/usage.jsonl": "the bill", ownState: "-> " + state,
		unitDir + "/rhumb-serve.service": string(unit), localBinary: "the program", unitBinary: "-> " + localBinary,
		serveFile + ".former": "the package's example", mirrorDir + r.path("/users/alice/conf/backend.key"): "the backend's key",
		configDir + "/serve.env": "RHUMB_LOG_LEVEL=\"info\"\nNO_PROXY=\"a\\\"b\"\nSERVE_FLAGS=\"--allow-host=llm.example\"\n",
	})
	cfg, err := config.Load(r.path(serveFile), config.Source{SkipFiles: true})
	r.must(err)
	a := cfg.Agent
	got := slices.Concat(a.Backends, cfg.CORSOrigins, []string{a.Upstream.CredentialFile, a.TLS.CertFile, a.TLS.KeyFile})
	want := "http://127.0.0.1:8000 https://a.example https://b.example /users/alice/conf/backend.key /srv/tls.crt /var/lib/rhumb/tls.key"
	if got := strings.ReplaceAll(strings.Join(got, " "), r.Root, ""); got != want {
		t.Errorf("the settings are %s, want %s", got, want)
	}
	if gateway.isRunning() || !strings.Contains(strings.Join(result.Warnings, "\n"), "in place of") {
		t.Errorf("the gateway still runs, or the new configuration is not named: %q", result.Warnings)
	}
	account, _ := r.Account()
	r.expectOwner(state+"/keys.yaml", account)

	before := r.files()
	r.failing = "stop " + ServeUnit
	if r.mustInstall(ServeUnit); !maps.Equal(r.files(), before) {
		t.Error("a second run has changed files")
	}

	r.put(state+"/usage.jsonl", "a longer bill")
	_, err = r.Uninstall(t.Context())
	r.must(err)
	r.expectFiles(map[string]string{ownState + "/usage.jsonl": "a longer bill", state + "/keys.yaml": "", unitDir + "/rhumb-serve.service": "", unitBinary: ""})
	r.expectOwner(ownState+"/keys.yaml", Owner{UID: os.Geteuid(), GID: os.Getegid()})
	if _, err := r.Uninstall(t.Context()); err == nil || r.active[ServeUnit] || r.enabled[ServeUnit] {
		t.Errorf("a second uninstall: %v; active: %v, enabled: %v", err, r.active, r.enabled)
	}
}

func TestAFailureBringsTheGatewayBack(t *testing.T) {
	for _, failing := range []string{"enable " + ServeUnit, "start " + ServeUnit, "is-active " + ServeUnit} {
		r := newRig(t)
		r.serve()
		r.put(serveFile, "the package's example")
		r.failing = failing
		r.expectFailure("the installation is as it was")
		r.expectOwner(ownState+"/keys.yaml", Owner{UID: os.Geteuid(), GID: os.Getegid()})
	}
}

// impatient gives up on the service at once, but waits for a gateway that returns.
type impatient struct{ *rig }

func (i impatient) Serves(ctx context.Context, cfg *config.Config) error {
	i.Patience = waitLimit
	return i.rig.Serves(ctx, cfg)
}

func (i impatient) Run(ctx context.Context, command ...string) (string, error) {
	if command[1] == "start" {
		i.Patience = 0
	}
	return i.rig.Run(ctx, command...)
}

func TestAServiceThatDoesNotServeIsNoSuccess(t *testing.T) {
	r := newRig(t)
	r.System, r.isSilent = impatient{r}, true
	r.serve()
	r.expectFailure("no pod\nthe unit's log")

	r = newRig(t)
	r.System, r.isSilent = impatient{r}, true
	r.join(ownState)
	if _, err := r.install(); err == nil || !strings.Contains(err.Error(), "does not serve yet: no pod") || !r.active[MemberUnit] {
		t.Errorf("a new member must stay, with an error: %v; active: %v", err, r.active)
	}
}

func TestRefusalsLeaveTheGatewayRunning(t *testing.T) {
	for want, prepare := range map[string]func(r *rig){
		"does not run systemd":          func(r *rig) { r.must(os.Remove(r.path(systemdDir))) },
		"already holds files":           func(r *rig) { r.put(state+"/keys.yaml", "other keys") },
		"choose one with $RHUMB_HOME":   func(r *rig) { r.join("/users/root/state") },
		"the service must not get":      func(r *rig) { r.put(ownState+"/fleet/keys/fleet.key", "the CA") },
		"which differs from":            func(r *rig) { r.put(unitBinary, "another version") },
		"a unit of your own":            func(r *rig) { r.put(unitDir+"/rhumb-serve.service", "mine") },
		"would refuse every client":     func(r *rig) { r.must(os.Remove(r.path(ownState + "/keys.yaml"))) },
		"keys.yaml (agent.auth.keys_fi": func(r *rig) { r.flags.Settings["agent.auth.keys_file"] = r.path("/srv/keys.yaml") },
		"bill (agent.usage.file)":       func(r *rig) { r.flags.Settings["agent.usage.file"] = r.path("/srv/bill") },
		"another rhumb service command": func(r *rig) {
			lock, err := r.lock()
			r.must(err)
			r.t.Cleanup(func() { _ = lock.Close() })
		},
	} {
		t.Run(want, func(t *testing.T) {
			r := newRig(t)
			gateway := r.serve()
			prepare(r)
			if r.expectFailure(want); !gateway.isRunning() {
				t.Error("the gateway was stopped")
			}
		})
	}
}

func TestAStoppedGatewayDoesNotGetThePackagesExample(t *testing.T) {
	r := newRig(t)
	r.put(serveFile, "agent: {backends: ['http://127.0.0.1:8000']}")
	r.put(ownState+"/serve.json", "{}")
	r.expectFailure("found no running rhumb serve")
}

func TestAJoinedMachineUsesThePackage(t *testing.T) {
	r := newRig(t)
	r.put(unitBinary, "the program")
	r.put(packagedUnits+"/rhumb.service", "the package's unit")
	r.must(os.Mkdir(r.StateDir, 0o750))
	r.join(ownState)
	stored := home.Context{Admin: []string{"127.0.0.1:8088"}, TokenFile: r.path(ownState + "/member/admin.token"), Operator: "/srv/fleet/keys/operator"}
	r.must(stored.SaveIn(r.path(ownState)))

	r.mustInstall(MemberUnit)
	r.expectFiles(map[string]string{unitDir + "/rhumb.service": "", localBinary: ""})
	if c, err := home.LoadContextIn(r.StateDir); err != nil || c.TokenFile != r.StateDir+"/member/admin.token" || c.Operator != stored.Operator {
		t.Errorf("the service's context is %+v, %v", c, err)
	}

	r.must(os.Remove(r.path(ownState)))
	r.put(ownState+"/keys.yaml", "newer keys")
	if _, err := r.Uninstall(t.Context()); err == nil || !r.active[MemberUnit] {
		t.Fatalf("an uninstall onto other files: %v; active: %v", err, r.active)
	}
	r.must(os.RemoveAll(r.path(ownState)))
	r.must(os.Symlink(r.path(systemdDir), r.path(ownState)))
	if _, err := r.Uninstall(t.Context()); err == nil || !isEmpty(r.path(systemdDir)) {
		t.Fatalf("an uninstall through another link: %v", err)
	}
	r.must(os.Remove(r.path(ownState)))
	_, err := r.Uninstall(t.Context())
	r.must(err)
	r.expectFiles(map[string]string{unitBinary: "the program", packagedUnits + "/rhumb.service": "the package's unit"})
	if c, err := home.LoadContextIn(r.path(ownState)); err != nil || c.TokenFile != stored.TokenFile {
		t.Errorf("the returned context is %+v, %v", c, err)
	}
}

func TestAServiceGrowsIntoAFleet(t *testing.T) {
	r := newRig(t)
	r.serve()
	r.mustInstall(ServeUnit)
	r.join(state)
	r.put(state+"/limits.json", "the counts")
	for _, file := range []string{"/pepper", "/member/pepper"} {
		r.put(state+file, strings.Repeat("A", 43)+"=\n")
	}
	r.put(state+"/serve.json", `{"directory": "/s", "pepper_file": "/s/pepper", "usage_file": "/s/usage.jsonl", "state_file": "/s/limits.json"}`)
	r.must(os.Chmod(filepath.Dir(r.Root), 0o755)) // for the service's account
	r.must(os.Chmod(r.Root, 0o755))

	r.put(state+"/identity/fleet.pem", "the CA")
	r.put(state+"/identity/operator.key", "the signer")
	r.put(state+"/policy.changes", "the changes")
	r.failing = "start " + MemberUnit
	r.onStart = func() { // a member takes over the usage before it binds its ports
		r.must(home.LastIn(r.StateDir).Store().Retire())
		r.must(os.Rename(r.path(state+"/usage.jsonl"), r.path(state+"/member/usage.jsonl")))
		r.must(os.Rename(r.path(state+"/limits.json"), r.path(state+"/member/usage.jsonl.limits")))
	}
	r.expectFailure("the installation is as it was")

	r.failing = ""
	if r.mustInstall(MemberUnit); r.active[ServeUnit] || r.enabled[ServeUnit] {
		t.Errorf("the gateway's unit remains; active: %v, enabled: %v", r.active, r.enabled)
	}
	_, err := r.Uninstall(t.Context())
	r.must(err)
	r.expectFiles(map[string]string{ownState + "/member/usage.jsonl": "the bill", unitDir + "/rhumb.service": "", unitDir + "/rhumb-serve.service": ""})
}

func TestACopyThatFailsKeepsTheOriginals(t *testing.T) {
	r := newRig(t)
	r.put(ownState+"/a/usage.jsonl", "the bill")
	r.must(os.Symlink("a/usage.jsonl", r.path(ownState+"/link")))
	before := r.files()
	r.must(syscall.Mkfifo(r.path(ownState+"/pipe"), 0o600)) // it is copied last, and fails as a full disk would
	err := moveByCopy(r.path(ownState), r.StateDir)
	r.must(os.Remove(r.path(ownState + "/pipe")))
	if got := r.files(); err == nil || !maps.Equal(got, before) {
		t.Fatalf("%v, and the files are %q", err, got)
	}
	r.must(moveByCopy(r.path(ownState), r.StateDir))
	r.expectFiles(map[string]string{state + "/a/usage.jsonl": "the bill", state + "/link": "-> a/usage.jsonl", ownState + "/a/usage.jsonl": ""})
}

func TestWaitingTellsAtOnceWhyABackendIsLeftOut(t *testing.T) {
	const reason = "lookup gpu-1: no such host"
	var isResolved atomic.Bool
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/api/v1/overview":
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write([]byte(`{"left_out": [{"pod": "gpu-1:8000", "reason": "` + reason + `"}]}`))
		case !isResolved.Load():
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	defer gateway.Close()
	t.Setenv(home.Variable, t.TempDir())
	address := gateway.Listener.Addr().String()
	cfg := &config.Config{Agent: &config.Agent{Listen: []string{address}}, Admin: config.Admin{Listen: address}}
	if err := Serves(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "gpu-1:8000: "+reason) {
		t.Fatalf("got %v, want the backend and the reason", err)
	}
	var said []string
	m := &Machine{System: local{}, Patience: waitLimit, Say: func(line string) {
		said = append(said, line)
		isResolved.Store(true)
	}}
	if err := m.awaitService(t.Context(), cfg); err != nil || len(said) != 1 || !strings.Contains(said[0], reason) {
		t.Errorf("got %v after the lines %q, want success after one line with the reason", err, said)
	}
}

func TestServesAsksTheGateway(t *testing.T) {
	var hasPod atomic.Bool
	gateway := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v2/health/ready" || !hasPod.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer gateway.Close()
	cfg := &config.Config{Agent: &config.Agent{Listen: []string{gateway.Listener.Addr().String()}, TLS: config.TLS{CertFile: "tls.crt"}}}
	for _, want := range []bool{false, true} {
		hasPod.Store(want)
		if err := Serves(t.Context(), cfg); (err == nil) != want {
			t.Errorf("with a pod: %v, got %v", want, err)
		}
	}
}

func TestADrainedGatewayServesIfItHasAPod(t *testing.T) {
	for _, c := range []struct {
		drain, models string
		want          bool
	}{
		{`{"draining":true}`, `[{"pods_taking":0},{"pods_taking":1}]`, true},
		{`{"draining":true}`, `[{"pods_taking":0}]`, false},
		{`{"draining":false}`, `[{"pods_taking":1}]`, false},
	} {
		agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, found := map[string]string{"/api/v1/drain": c.drain, "/api/v1/models": c.models}[r.URL.Path]
			if !found {
				w.WriteHeader(http.StatusBadRequest)
			}
			_, _ = w.Write([]byte(body))
		}))
		cfg := &config.Config{Agent: &config.Agent{Listen: []string{agent.Listener.Addr().String()}}}
		cfg.Admin.Listen = cfg.Agent.Listen[0]
		if err := Serves(t.Context(), cfg); (err == nil) != c.want {
			t.Errorf("%s and %s: %v", c.drain, c.models, err)
		}
		agent.Close()
	}
}
