package main

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

const lineToAdd = "\n  auth: {mode: none}\n"

// adminToken returns the generated token of the daemon at a URL, or "".
func adminToken(t *testing.T, url string) string {
	t.Helper()
	file := home.FindToken(strings.TrimPrefix(url, "http://"))
	if file == "" {
		return ""
	}
	text, err := os.ReadFile(file)
	failOn(t, err)
	return strings.TrimSpace(string(text))
}

// expectAnonymous checks the status of a request without any credential.
func expectAnonymous(t *testing.T, method, url string, want int) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(`{"draining": true, "reason": "test"}`))
	failOn(t, err)
	req.Header.Set("Content-Type", "application/json")
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	failOn(t, err)
	if _ = res.Body.Close(); res.StatusCode != want {
		t.Errorf("%s %s: status %d, want %d", method, url, res.StatusCode, want)
	}
}

func expectRefusal(t *testing.T, want string, args ...string) {
	t.Helper()
	if code, _, errs := rhumb(t, args...); code != exitUsage || !strings.Contains(errs, want) {
		t.Errorf("rhumb %s: exit %d, %s; want %q", strings.Join(args, " "), code, errs, want)
	}
}

func TestPublicServeIsClosedUnlessOpened(t *testing.T) {
	backend, file := chatBackend(t), filepath.Join(t.TempDir(), "serve.yaml")
	writeText(t, file, "agent: {auth: {mode: none}}")
	for flag, want := range map[string]int{"--cache-aware": http.StatusUnauthorized, "--require-keys=false": http.StatusOK, "--config=" + file: http.StatusOK} {
		t.Setenv(home.Variable, t.TempDir())
		s, stop := startServe(t, "--backend", backend, "--listen", "0.0.0.0:0", flag)
		expectChat(t, s.URL, "stranger", want)
		expectChat(t, s.URL, createKey(t, "alice"), http.StatusOK)
		expectChat(t, s.URL, "stranger", http.StatusUnauthorized)
		stop()
	}
}

func TestRestartDoesNotCloseAnOpenGateway(t *testing.T) {
	r, backends := newRestartRig(t), "listen: [0.0.0.0:8400], backends: ["+chatBackend(t)+"]"
	r.listen = "0.0.0.0:0"
	r.configure(backends + ", auth: {mode: none}")
	r.start()
	r.configure(backends)
	expectRefusal(t, lineToAdd, "check", "config", r.config)
	if code, _, errs := rhumb(t, "restart"); code != exitFailed || !strings.Contains(errs, lineToAdd) {
		t.Errorf("restart: exit %d, %s", code, errs)
	}
	rhumbtest.Eventually(t, waitTimeout, func() bool { return chatStatus(t, http.DefaultClient, r.URL, "") == http.StatusUnauthorized },
		"the old process closes on its reload")
	token := createKey(t, "alice")
	r.restart()
	expectChat(t, r.URL, token, http.StatusOK)
}

func TestPublicAgentNeedsKeysOrASetting(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	replaceDuring(t, &daemon.AdaptOptions, func(o any) { o.(*agent.Options).Listen = []string{"127.0.0.1:0"} }) // after the rule has seen the file
	dir, adminAddr := t.TempDir(), layout.Random().AgentAdmin(0).String()
	file := filepath.Join(dir, "agent.yaml")
	settings := `{admin: {listen: "` + adminAddr + `"}, agent: {listen: [127.0.0.1:8400, ":8401"], backends: [` + chatBackend(t) + `]`
	writeText(t, file, settings+"}}")
	expectRefusal(t, lineToAdd, "agent", "-c", file)
	expectRefusal(t, lineToAdd, "run", dir)
	expectRefusal(t, lineToAdd, "check", "config", file)
	expectOutput(t, "check config --require-keys=false "+file, `ok \(agent\)`)

	writeText(t, file, settings+", auth: {mode: none}}}")
	background(t, "agent", "-c", file)
	expectOutput(t, "status", `local +ready`)
	writeText(t, file, settings+"}}")
	c, err := target{Installation: home.Find(home.Selection{})}.client()
	failOn(t, err)
	var result daemon.ReloadResult
	failOn(t, c.Post(t.Context(), daemon.ReloadPath, struct{}{}, &result))
	if len(result.Warnings) != 1 || !strings.Contains(result.Warnings[0], lineToAdd) {
		t.Errorf("a reload without the setting reports %q", result.Warnings)
	}
}

func TestFirstKeyClosesTheAdminAPI(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	s, _ := startServe(t, "--backend", chatBackend(t))
	expectAnonymous(t, http.MethodGet, s.Dashboard+"/api/v1/usage", http.StatusOK)
	expectChat(t, s.URL, createKey(t, "alice"), http.StatusOK)
	for path, want := range map[string]int{"/api/v1/usage": 401, "/api/v1/requests": 401, "/api/v1/stream": 401, "/healthz": 200, "/metrics": 200, "/": 200} {
		expectAnonymous(t, http.MethodGet, s.Dashboard+path, want)
	}
	expectAnonymous(t, http.MethodPost, s.Dashboard+"/api/v1/drain", http.StatusUnauthorized)
	for _, flags := range []string{"", "--admin " + s.Dashboard, "--admin " + strings.Replace(s.Dashboard, "http://127.0.0.1", "localhost", 1)} {
		expectOutput(t, "requests "+flags, "alice")
	}
	if info, err := os.Stat(s.TokenFile); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the token's file: %v, %v", info, err)
	}
}

func TestOnlyATerminalGetsTheToken(t *testing.T) {
	for isWatched, want := range map[bool]string{true: "http://127.0.0.1:8488/#/?token=SECRET ", false: "/state/admin.token"} {
		s := serving{Dashboard: "http://127.0.0.1:8488", hasKeys: true}
		s.signIn(admin.Options{Token: "SECRET", Generated: true}, "/state/admin.token", isWatched)
		if text := s.String(); !strings.Contains(text, want) || strings.Contains(text, "SECRET") != isWatched {
			t.Errorf("terminal %v: %s", isWatched, text)
		}
	}
}

func TestServeKeepsUsageOrRefuses(t *testing.T) {
	dir, backend := t.TempDir(), chatBackend(t)
	t.Setenv(home.Variable, dir)
	token := createKey(t, "alice", "--keys", filepath.Join(dir, home.KeysName))
	startServe(t, "--backend", backend)
	second := []string{"serve", "--backend", backend, "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"}
	expectRefusal(t, "set $RHUMB_HOME to another directory", second...)

	t.Setenv(home.Variable, filepath.Join(dir, home.KeysName, "unusable"))
	expectRefusal(t, "RHUMB_AGENT_USAGE_FILE to off", append(second, "--require-keys=false")...)

	t.Setenv(home.Variable, t.TempDir())
	s, _ := startServe(t, "--backend", backend, "--keys", filepath.Join(dir, home.KeysName))
	expectChat(t, s.URL, token, http.StatusOK)
	expectOutput(t, "usage --since 2000-01-01", `alice +m +1 `)
}

func TestAgentKeepsUsageOrRefuses(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	dir := t.TempDir()
	token := createKey(t, "alice", "--keys", filepath.Join(dir, home.KeysName), "--tokens-per-day", "1k")
	t.Run("first run", func(t *testing.T) { startAgentAlone(t, dir, token) }) // its request uses up the limit
	t.Run("second run", func(t *testing.T) {
		background(t, "agent", "-c", filepath.Join(dir, "agent.yaml"))
		expectOutput(t, "status limits", `alice .* 1000 of 1000`)
		expectOutput(t, "usage --since 2000-01-01", `alice +m +1 `)
	})

	for _, variable := range []string{home.Variable, "XDG_STATE_HOME", "HOME"} {
		t.Setenv(variable, "")
	}
	file := filepath.Join(dir, "agent.yaml")
	expectRefusal(t, "RHUMB_AGENT_USAGE_FILE to off", "agent", "-c", file)
	expectRefusal(t, "RHUMB_AGENT_USAGE_FILE to off", "check", "config", file)
	t.Setenv("RHUMB_AGENT_USAGE_FILE", "off")
	expectOutput(t, "check config --print "+file, `file: "off"`)
	output, _ := background(t, "agent", "-c", file)
	rhumbtest.Eventually(t, waitTimeout, func() bool { return output.count("agent started") > 0 }, "it starts without a state directory")
}
