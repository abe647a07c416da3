package main

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// serveFromFile starts rhumb serve with a configuration file. edit adds settings to the section agent, and applies them.
func serveFromFile(t *testing.T, settings string) (s serving, edit func(more string)) {
	file := filepath.Join(t.TempDir(), "serve.yaml")
	write := func(more string) { failOn(t, os.WriteFile(file, []byte("agent: {"+settings+", "+more+"}"), 0o600)) }
	write("")
	s, _ = startServe(t, "--config", file)
	c, err := adminclient.New(adminclient.Options{Address: s.Dashboard, TokenFile: s.TokenFile})
	failOn(t, err)
	return s, func(more string) {
		t.Helper()
		write(more)
		expectOutput(t, "check config "+file, "needs no restart")
		var result daemon.ReloadResult
		if err := c.Post(t.Context(), daemon.ReloadPath, struct{}{}, &result); err != nil || len(result.Warnings) > 0 {
			t.Fatal(err, result.Warnings)
		}
	}
}

func TestServeKeepsItsKeysBesideAnIssuer(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	backend, pepper := chatBackend(t), filepath.Join(t.TempDir(), "pepper")
	rhumb(t, "keygen", "pepper", "--out", pepper)
	auth := "auth: {mode: keys, issuers: [{name: corp, url: " + backend + ", audience: inference}]"
	s, edit := serveFromFile(t, "backends: ["+backend+"]")
	edit(auth + "}")
	expectChat(t, s.URL, "stranger", http.StatusUnauthorized)
	token := createKey(t, "team")
	for _, more := range []string{"", auth + "}", auth + ", pepper_file: " + pepper + "}"} {
		edit(more)
		expectChat(t, s.URL, token, http.StatusOK)
		expectChat(t, s.URL, "stranger", http.StatusUnauthorized)
	}
}

func TestQueueLimitsReloadLive(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	backend := newHoldingBackend(t)
	s, edit := serveFromFile(t, "discovery: [{type: static, pods: [{name: p, openai: "+strings.TrimPrefix(backend.url, "http://")+"}]}], models: [{name: m, slots: 1}], listen: [127.0.0.1:8400]")
	rhumbtest.Eventually(t, waitTimeout, func() bool { return strings.Contains(fetchText(t, s.Dashboard+"/api/v1/pods"), `"slots":1,`) }, "the backend has one slot")
	defer backend.stream(t, s.URL, "")()
	for limits, reason := range map[string]string{"queue_wait: 10ms": "queue-timeout", "queue: 0": "queue-full"} {
		edit("limits: {" + limits + "}")
		expectChat(t, s.URL, "", http.StatusTooManyRequests)
		expectOutput(t, "requests", reason)
	}
}

func TestBalancingReloadsLive(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	a, b := newHoldingBackend(t), newHoldingBackend(t)
	s, edit := serveFromFile(t, "backends: ["+a.url+", "+b.url+"]")
	expectOutput(t, "status pods", `(?s)serving.*serving`)
	a.stream(t, s.URL, "") // least-connections would now avoid one of them
	edit("balance: round-robin")
	for range 10 {
		expectChat(t, s.URL, "", http.StatusOK)
	}
	rhumbtest.Eventually(t, waitTimeout, func() bool {
		return strings.Count(fetchText(t, s.Dashboard+"/api/v1/pods"), `"served":5,`) == 2
	}, "the backends take turns")
}

func TestCheckConfigNamesOtherFiles(t *testing.T) {
	for text, want := range map[string]string{"pods: [{name: a}]": "agent.discovery", "keys: []": "agent.auth.keys_file", "agnet: {}": "neither an agent"} {
		file := filepath.Join(t.TempDir(), "file.yaml")
		failOn(t, os.WriteFile(file, []byte(text), 0o600))
		code, _, errs := rhumb(t, "check", "config", file)
		if code != exitUsage || !strings.Contains(errs, want) || strings.Count(errs, file) > 2 {
			t.Errorf("%s: exit %d, %s", text, code, errs)
		}
	}
}

func TestCheckConfigReadsTheGatewaysState(t *testing.T) {
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "serve.yaml")
	t.Setenv(home.Variable, dir)
	createKey(t, "alice", "--keys", filepath.Join(dir, home.KeysName))
	rhumb(t, "teams", "set", "research")
	failOn(t, os.WriteFile(file, []byte("agent: {backends: ["+chatBackend(t)+"]}"), 0o600))
	startServe(t, "--config", file)
	for _, name := range []string{home.KeysName, changefile.Name} {
		path := filepath.Join(dir, name)
		intact, err := os.ReadFile(path)
		failOn(t, err)
		failOn(t, os.WriteFile(path, []byte("x: ["), 0o600))
		if code, out, errs := rhumb(t, "check", "config", file); code != exitUsage || out != "" || !strings.Contains(errs, path) {
			t.Errorf("with a damaged %s: got status %d, %q and %q", name, code, out, errs)
		}
		failOn(t, os.WriteFile(path, intact, 0o600))
		expectOutput(t, "check config "+file, "needs no restart")
	}
}
