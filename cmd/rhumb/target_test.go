package main

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// modelStatus returns the status of a request for a model's description.
func modelStatus(t *testing.T, base, token, model string) int {
	t.Helper()
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, base+"/v1/models/"+model, http.NoBody)
	req.Close = true
	req.Header.Set("X-Api-Key", token)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	return res.StatusCode
}

func writeText(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// startAgentAlone runs an agent outside any fleet, with the keys file of dir, and returns its URL once it serves.
func startAgentAlone(t *testing.T, dir, token string) string {
	t.Helper()
	at, file := layout.Random(), filepath.Join(dir, "agent.yaml")
	writeText(t, file, `admin: {listen: "`+at.AgentAdmin(0).String()+`"}
agent:
  listen: ["`+at.Gateway(0).String()+`"]
  backends: ["`+chatBackend(t)+`"]
  auth: {mode: keys, keys_file: keys.yaml, pepper_file: pepper}
`)
	background(t, "agent", "-c", file, "--require-keys")
	rhumbtest.Eventually(t, waitTimeout, func() bool { return chatStatus(t, http.DefaultClient, at.GatewayURL(0), token) == 200 }, "it serves")
	return at.GatewayURL(0)
}

// Each command returns only once its change is in effect, so nothing here waits.
func TestCommandsAffectTheRunningGateway(t *testing.T) {
	for name, start := range map[string]func(*testing.T) string{
		"serve": func(t *testing.T) string {
			s, _ := startServe(t, "--backend", chatBackend(t), "--require-keys")
			return s.URL
		},
		"agent": func(t *testing.T) string {
			dir := t.TempDir()
			return startAgentAlone(t, dir, createKey(t, "first", "--keys", filepath.Join(dir, home.KeysName)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			t.Setenv(home.Variable, t.TempDir())
			t.Cleanup(http.DefaultClient.CloseIdleConnections)
			createKey(t, "alice", "--keys", home.KeysName) // a stale file
			url := start(t)
			expect := func(token, model string, want int) {
				t.Helper()
				if got := modelStatus(t, url, token, model); got != want {
					t.Fatalf("%s: status %d, want %d", model, got, want)
				}
			}
			rotate := func(args ...string) string {
				t.Helper()
				code, out, errs := rhumb(t, append([]string{"keys", "rotate", "alice", "-o", "json"}, args...)...)
				var key apiKey
				if err := json.Unmarshal([]byte(out), &key); err != nil || code != exitOK || !key.Applied {
					t.Fatalf("exit %d: %s%s", code, out, errs)
				}
				return key.Token
			}
			expect("", "m", 401)
			first := createKey(t, "alice", "--model", "m,chat")
			expect(first, "m", 200)
			mustRun(t, "Target: rhumb "+name+", running", "routes", "set", "chat", "m")
			expect(first, "chat", 200)
			mustRun(t, "chat  m", "routes", "list")
			if code, _, errs := rhumb(t, "routes", "set", "other", "typo"); code != exitFailed || !strings.Contains(errs, "has pods for") {
				t.Errorf("a route to nowhere: exit %d, %s", code, errs)
			}
			mustRun(t, "applied by rhumb "+name, "routes", "remove", "chat")
			expect(first, "chat", 404)

			second := rotate("--grace", "7d")
			expect(first, "m", 200)
			expect(second, "m", 200)
			expect(second, "other", 403)
			third := rotate()
			expect(first, "m", 401)
			expect(second, "m", 401)
			expect(third, "m", 200)
			mustRun(t, "Target: rhumb "+name, "usage")
			mustRun(t, "applied by rhumb "+name, "keys", "revoke", "alice")
			expect(third, "m", 401)
		})
	}
}

func TestKeysSayWhenNoGatewayIsAffected(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	mustRun(t, "No running gateway is affected", "keys", "create", "alice")
	mustRun(t, "No running gateway is affected", "routes", "set", "chat", "m", "--force")
	config := filepath.Join(dir, "serve.yaml")
	writeText(t, config, `agent: {backends: ["`+chatBackend(t)+`"]}`)
	mustRun(t, "ok", "check", "config", config)
	s, _ := startServe(t, "--config", config)
	bob := createKey(t, "bob")
	writeText(t, config, "agent: {typo: 1}")
	mustRun(t, "the changed settings are not", "keys", "revoke", "bob")
	if status := modelStatus(t, s.URL, bob, "m"); status != 401 {
		t.Errorf("a mistake in the settings has held up a revocation: status %d", status)
	}
	writeText(t, filepath.Join(dir, home.KeysName), "damaged")
	expectFailure(t, exitFailed, "has not applied it", "keys revoke alice")
}

func TestKeysReachAStoppedService(t *testing.T) {
	service, usual := t.TempDir(), home.ServiceDir
	home.ServiceDir = service
	t.Cleanup(func() { home.ServiceDir = usual })
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	t.Setenv(home.Variable, "")
	mustRun(t, "does not affect a gateway that uses "+service, "keys", "create", "alice")
	t.Setenv(home.Variable, service)
	_, stop := startServe(t, "--backend", chatBackend(t), "--require-keys")
	t.Setenv(home.Variable, "")
	mustRun(t, "applied by rhumb serve", "keys", "create", "alice")
	stop()
	mustRun(t, "Target: "+service, "keys", "revoke", "alice")
}

func TestServeRefusesKeysThatMovedToAFleet(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	createKey(t, "alice", "--keys", filepath.Join(dir, home.KeysName))
	member := filepath.Join(dir, home.MemberName)
	if err := errors.Join(os.Mkdir(member, 0o700), os.Link(filepath.Join(dir, home.PepperName), filepath.Join(member, home.PepperName))); err != nil {
		t.Fatal(err)
	}
	_, stop := startServe(t, "--backend", chatBackend(t)) // the member has not run yet
	stop()
	writeText(t, filepath.Join(member, home.UsageName), "")
	expectFailure(t, exitUsage, "have moved to a fleet", "serve --listen 127.0.0.1:0 --backend http://127.0.0.1:1")
}

func TestRootCreatesKeysThatTheServiceCanRead(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const service = 65534
	dir := filepath.Join(t.TempDir(), "state")
	for _, err := range []error{os.Mkdir(dir, 0o750), os.Chown(dir, service, service), os.Chmod(filepath.Dir(dir), 0o711), os.Chmod(filepath.Dir(filepath.Dir(dir)), 0o711)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv(home.Variable, dir)
	createKey(t, "alice")
	for _, name := range []string{changefile.Name, changefile.IdentityName + "/operator.key"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Sys().(*syscall.Stat_t).Uid != service {
			t.Errorf("%s does not belong to the service: %v", name, err)
		}
	}
	if os.Geteuid() != 0 {
		t.Error("the process is still acting as the service")
	}
}

func TestServeDoesNotOpenByAccident(t *testing.T) {
	dir, backend := t.TempDir(), chatBackend(t)
	t.Setenv(home.Variable, dir)
	createKey(t, "alice", "--keys", filepath.Join(dir, home.KeysName))
	lost := t.TempDir()
	failOn(t, os.Mkdir(filepath.Join(lost, changefile.IdentityName), 0o700))
	t.Setenv(home.Variable, lost)
	expectFailure(t, exitUsage, changefile.Name, "serve --listen 127.0.0.1:0 --backend "+backend)
	unmounted := filepath.Join(dir, "unmounted")
	if err := os.Remove(filepath.Join(dir, home.KeysName)); err != nil || os.Symlink("absent", unmounted) != nil {
		t.Fatal(err)
	}
	t.Setenv("RHUMB_AGENT_USAGE_FILE", "off")
	for state, want := range map[string]string{dir: "has had API keys", filepath.Join(unmounted, "rhumb"): "cannot look for API keys", "": "$HOME is not set"} {
		t.Setenv(home.Variable, state)
		t.Setenv("XDG_STATE_HOME", "")
		t.Setenv("HOME", "")
		if code, _, errs := rhumb(t, "serve", "--backend", backend, "--listen", "127.0.0.1:0"); code != exitUsage || !strings.Contains(errs, want) {
			t.Errorf("%s: exit %d, %s", state, code, errs)
		}
		s, stop := startServe(t, "--backend", backend, "--require-keys=false")
		if status := chatStatus(t, http.DefaultClient, s.URL, ""); status != 200 {
			t.Errorf("%s: status %d although keys are not required", state, status)
		}
		stop()
	}
	config := filepath.Join(dir, "agent.yaml")
	writeText(t, config, `agent: {listen: ["127.0.0.1:8400"], backends: ["`+backend+`"]}`)
	if code, _, errs := rhumb(t, "agent", "-c", config, "--require-keys"); code != exitUsage || !strings.Contains(errs, "agent.auth.mode is not keys") {
		t.Errorf("an agent without keys: exit %d, %s", code, errs)
	}
}

func TestServeReloadsBackendsAndDrains(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	arrived, finish := make(chan struct{}), make(chan struct{})
	slow := startBackend(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/models":
			_, _ = io.WriteString(w, `{"object":"list","data":[{"id":"slow"}]}`)
		case "/v1/completions":
			close(arrived)
			<-finish
			_, _ = io.WriteString(w, `{"choices":[]}`)
		default:
			http.NotFound(w, r)
		}
	})
	config := filepath.Join(dir, "serve.yaml")
	writeText(t, config, `agent: {backends: ["`+chatBackend(t)+`"]}`)
	s, stop := startServe(t, "--config", config)
	writeText(t, config, `agent: {backends: ["`+slow+`"]}`)
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	expectOutput(t, "status pods", `slow +serving`)

	status := make(chan int)
	go func() {
		status <- statusOfRequest(t.Context(), http.MethodPost, s.URL+"/v1/completions", `{"model":"slow"}`)
	}()
	<-arrived
	go stop()
	rhumbtest.Eventually(t, waitTimeout, func() bool { return modelStatus(t, s.URL, "", "slow") == 0 }, "it takes no new requests")
	close(finish)
	if got := <-status; got != 200 {
		t.Errorf("the running request got %d", got)
	}
}

func TestGatewayThatIgnoresSignedChangesDoesNotConfirmThem(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	createKey(t, "alice", "--keys", filepath.Join(dir, home.KeysName))
	earlier := home.ServeIn(dir)
	earlier.Admin = strings.TrimPrefix(startBackend(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") }), "http://")
	release, err := earlier.Claim()
	failOn(t, err)
	defer release()
	failOn(t, earlier.Announce())
	expectFailure(t, exitFailed, "still runs an earlier release", "keys revoke alice")
}
