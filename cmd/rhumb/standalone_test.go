package main

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// chatBackend starts a server of the model "m" whose responses use 1,000 tokens each, and returns its URL by name.
func chatBackend(t *testing.T) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/v1/models":
			_, _ = io.WriteString(w, `{"object":"list","data":[{"id":"m"}]}`)
		case "/v1/chat/completions":
			_, _ = io.WriteString(w, `{"choices":[{"message":{"content":"hi"},"finish_reason":"stop"}],"usage":{"prompt_tokens":400,"completion_tokens":600}}`)
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(s.Close)
	return strings.Replace(s.URL, "127.0.0.1", "localhost", 1)
}

// chatStatus sends a chat request and returns its status, or 0 if there is no response.
func chatStatus(t *testing.T, client *http.Client, base, token string) int {
	t.Helper()
	body := `{"model":"m","messages":[{"role":"user","content":"hi"}],"max_tokens":8}`
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, base+"/v1/chat/completions", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	req.Header.Set("Authorization", "Bearer "+token)
	res, err := client.Do(req)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, res.Body)
	return res.StatusCode
}

// startServe runs rhumb serve on free ports until stop is called or the test ends, and waits until it is ready.
func startServe(t *testing.T, args ...string) (s serving, stop func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*waitTimeout)
	output, stdout := io.Pipe()
	exit := make(chan int, 1)
	go func() {
		defer stdout.Close()
		exit <- run(ctx, append([]string{"serve", "-o", "json", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"}, args...), stdout, t.Output())
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		_, _ = io.Copy(io.Discard, output)
		if code := <-exit; code != exitOK {
			t.Errorf("exit code %d", code)
		}
		http.DefaultClient.CloseIdleConnections()
	})
	t.Cleanup(stop)
	if err := json.NewDecoder(output).Decode(&s); err != nil {
		t.Fatal(err)
	}
	return s, stop
}

func createKey(t *testing.T, args ...string) (token string) {
	t.Helper()
	code, out, errs := rhumb(t, append([]string{"keys", "create"}, args...)...)
	if code != exitOK {
		t.Fatalf("keys create: exit %d, %s", code, errs)
	}
	return strings.TrimSpace(out)
}

func expectOutput(t *testing.T, args, pattern string) {
	t.Helper()
	rhumbtest.Eventually(t, waitTimeout, func() bool {
		_, out, errs := rhumb(t, strings.Fields(args)...)
		return regexp.MustCompile(pattern).MatchString(out + errs)
	}, "rhumb "+args+" prints "+pattern)
}

// fetchText gets a page as the daemon's owner.
func fetchText(t *testing.T, url string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if token := adminToken(t, "http://"+req.URL.Host); token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return string(text)
}

func TestServeLimitsKeysAndKeepsUsage(t *testing.T) {
	t.Setenv(home.Variable, filepath.Join(t.TempDir(), "new"))
	backend, token := chatBackend(t), createKey(t, "alice", "--tokens-per-day", "1k")
	s, stop := startServe(t, "--backend", backend)
	if without, with := chatStatus(t, http.DefaultClient, s.URL, "wrong"), chatStatus(t, http.DefaultClient, s.URL, token); without != 401 || with != 200 {
		t.Fatalf("without the key %d, with it %d", without, with)
	}
	expectOutput(t, "status", `local +ready +m +1 `)
	expectOutput(t, "status pods", `localhost:\d+ +m +serving`)
	expectOutput(t, "usage --since 2000-01-01", `alice +m +1 +400 +0 +600`)
	for path, want := range map[string]string{"/": "<title>Rhumb", "/metrics": "rhumb_build_info", "/api/v1/overview": `"standalone":true`} {
		if text := fetchText(t, s.Dashboard+path); !strings.Contains(text, want) {
			t.Errorf("%s lacks %s: %s", path, want, text)
		}
	}
	stop()
	if stored, err := home.LoadContext(); err != nil || len(stored.Admin) > 0 {
		t.Errorf("left the context %+v, %v", stored, err)
	}

	s, _ = startServe(t, "--backend", backend)
	expectOutput(t, "usage --since 2000-01-01", `alice +m +1 +400 +0 +600`)
	rhumbtest.Eventually(t, waitTimeout, func() bool { return chatStatus(t, http.DefaultClient, s.URL, token) == 429 }, "the limit applies")
	expectOutput(t, "status limits", `alice +- +- +- +1000 of 1000 \(100%\) +[1-9]`)
	expectOutput(t, "status errors", `refused: limit-daily-tokens \(429\) +m +local`)
}

func TestServeFollowsTheKeysFile(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	fleet := home.Context{Source: "init", Admin: []string{"https://192.0.2.1:8088"}}
	if err := fleet.Save(); err != nil {
		t.Fatal(err)
	}
	s, _ := startServe(t, "--backend", chatBackend(t))
	if stored, _ := home.LoadContext(); stored.Source != fleet.Source {
		t.Errorf("replaced a fleet's context by %+v", stored)
	}
	await := func(token string, want int, what string) {
		t.Helper()
		rhumbtest.Eventually(t, waitTimeout, func() bool { return chatStatus(t, http.DefaultClient, s.URL, token) == want }, what)
	}
	await("", 200, "no key is needed at first")
	token := createKey(t, "alice")
	if _, _, errs := rhumb(t, "keys", "create", "bob"); !strings.Contains(errs, "for the fleet, pass --admin") {
		t.Errorf("no warning that the fleet will not see the key: %s", errs)
	}
	await("", 401, "a key is needed")
	await(token, 200, "the new key works")
	expectOutput(t, "keys revoke alice", "revoked alice")
	await(token, 401, "the revoked key is refused")
	if err := os.Remove(filepath.Join(dir, changefile.Name)); err != nil {
		t.Fatal(err)
	}
	expectOutput(t, "status --admin "+s.Dashboard, `warning: Configuration reload rejected\n  .*policy\.changes`)
	await("", 401, "a key is still needed")
}

func TestServeOverTLS(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	donor := httptest.NewTLSServer(nil) // its client trusts its certificate
	defer donor.Close()
	key, err := x509.MarshalPKCS8PrivateKey(donor.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	both := filepath.Join(dir, "tls.pem")
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: donor.Certificate().Raw}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := os.WriteFile(both, text, 0o600); err != nil {
		t.Fatal(err)
	}
	s, _ := startServe(t, "--backend", chatBackend(t), "--tls-cert", both, "--tls-key", both)
	if status := chatStatus(t, donor.Client(), s.URL, ""); status != 200 || !strings.HasPrefix(s.URL, "https://") {
		t.Errorf("%s: status %d", s.URL, status)
	}
}

func TestAgentWithoutFleetServesKeysAndStatus(t *testing.T) {
	dir, at := t.TempDir(), layout.Random()
	token, file := createKey(t, "alice", "--keys", filepath.Join(dir, home.KeysName)), filepath.Join(dir, "agent.yaml")
	text := `admin: {listen: "` + at.AgentAdmin(0).String() + `"}
agent:
  listen: ["` + at.Gateway(0).String() + `"]
  discovery: [{type: static, pods: [{name: a, openai: "` + chatBackend(t) + `/v1"}]}]
  auth: {mode: keys, keys_file: keys.yaml, pepper_file: pepper}
`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	expectOutput(t, "check config "+file, `^\S+: ok \(agent\)`)
	var agent sync.WaitGroup
	t.Cleanup(agent.Wait)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	agent.Go(func() { run(t.Context(), []string{"agent", "-c", file}, io.Discard, t.Output()) })
	rhumbtest.Eventually(t, waitTimeout, func() bool { return chatStatus(t, http.DefaultClient, at.GatewayURL(0), token) == 200 }, "the key works")
	if status := chatStatus(t, http.DefaultClient, at.GatewayURL(0), "wrong"); status != 401 {
		t.Errorf("wrong key: %d", status)
	}
	rhumbtest.Eventually(t, waitTimeout, func() bool {
		var o adminapi.Overview
		err := json.Unmarshal([]byte(fetchText(t, "http://"+at.AgentAdmin(0).String()+"/api/v1/overview")), &o)
		return err == nil && o.Standalone && len(o.Models) == 1 && len(o.Attention) == 0
	}, "the overview has a healthy model")
}

func TestServeTakesSettingsFromEverySource(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	token, file := filepath.Join(dir, "admin.token"), filepath.Join(dir, "serve.yaml")
	for path, text := range map[string]string{token: "a-secret-admin-token\n", file: "admin: {token_file: admin.token}\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	expectToken := func(args ...string) {
		s, stop := startServe(t, append(args, "--backend", chatBackend(t))...)
		defer stop()
		expectAnonymous(t, http.MethodGet, s.Dashboard+"/api/v1/overview", http.StatusUnauthorized)
	}
	expectToken("--config", file)
	t.Setenv("RHUMB_ADMIN_TOKEN_FILE", token)
	t.Setenv(adminVariable, "127.0.0.1:1") // the variables of other commands are no settings
	t.Setenv(zoneVariable, "inference.test")
	expectToken()
}

func TestAKeysUserCanBeFound(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	token := createKey(t, "portal", "--user-from", "header:X-User", "--user-requests-per-minute", "1")
	s, _ := startServe(t, "--backend", chatBackend(t))
	for _, user := range []string{"ana", "bo", "ana"} {
		chatStatus(t, &http.Client{Transport: asUser(user)}, s.URL, token)
	}
	expectOutput(t, "usage --since 2000-01-01 --by key,user --user bo", `ESTIMATED\nportal +bo +1 [^\n]*\n(Target|$)`)
	expectOutput(t, "requests --user bo", `USER[^\n]*\n[^\n]* portal +bo [^\n]*\n$`)
	expectOutput(t, "status limits --key portal --user ana", `KEY +USER[^\n]*\nportal +ana `)
}

// asUser is a transport that names a key's user.
type asUser string

func (user asUser) RoundTrip(r *http.Request) (*http.Response, error) {
	r.Header.Set("X-User", string(user))
	return http.DefaultTransport.RoundTrip(r)
}
