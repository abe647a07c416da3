package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestOnlyTheAdminTokenReadsWhatMayQuoteAPrompt(t *testing.T) {
	const prompt, adminSecret, readSecret = "confidential", "0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210"
	t.Setenv(home.Variable, t.TempDir())
	engine := startBackend(t, func(w http.ResponseWriter, r *http.Request) {
		switch body, _ := io.ReadAll(r.Body); {
		case strings.Contains(string(body), prompt):
			http.Error(w, `{"error":{"message":"cannot read `+prompt+`"}}`, http.StatusInternalServerError)
		case r.URL.Path == "/v1/models":
			_, _ = io.WriteString(w, `{"data":[{"id":"m"}]}`)
		case r.URL.Path == "/v1/completions":
			_, _ = io.WriteString(w, `{"choices":[{"text":"hi"}]}`)
		default:
			http.NotFound(w, r)
		}
	})
	dir := t.TempDir()
	for name, text := range map[string]string{
		"admin.token": adminSecret, "read.token": readSecret, "acme.key": "key-at-acme",
		"serve.yaml": fmt.Sprintf(`{admin: {token_file: admin.token, read_token_file: read.token}, agent: {backends: [%[1]s], `+
			`providers: [{name: acme, url: "%[1]s/v1", credential_file: acme.key, models: [{name: hosted}]}]}}`, engine),
	} {
		failOn(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	_, key, _ := rhumb(t, "keys", "create", "alice", "--provider", "acme")
	s, _ := startServe(t, "--config", filepath.Join(dir, "serve.yaml"))
	read := func(token, path string) string {
		_, body := getRaw(t, s.Dashboard, path, localHead+"\r\nAuthorization: Bearer "+token)
		return body
	}
	for _, model := range []string{"m", "hosted"} {
		body := fmt.Sprintf(`{"model":%q,"messages":[{"role":"user","content":%q}],%[2]q:1}`, model, prompt)
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.URL+"/v1/chat/completions", strings.NewReader(body))
		failOn(t, err)
		req.Header = http.Header{"X-Api-Key": {strings.TrimSpace(key)}, "Rhumb-Max-Wait": {"100ms"}}
		res, err := http.DefaultClient.Do(req)
		failOn(t, err)
		failOn(t, res.Body.Close())
	}
	for _, path := range []string{"/api/v1/requests", "/api/v1/backends"} {
		rhumbtest.Eventually(t, waitTimeout, func() bool { return strings.Contains(read(adminSecret, path), "cannot read "+prompt) }, "the admin reads the error at "+path)
	}
	rhumbtest.Eventually(t, waitTimeout, func() bool { return strings.Contains(read(readSecret, overviewPath), "500 Internal") }, "the overview has the provider's status")

	var api struct{ Paths map[string]any }
	failOn(t, json.Unmarshal([]byte(read(readSecret, "/api/v1/openapi.json")), &api))
	paths := append(slices.Collect(maps.Keys(api.Paths)), "/metrics", "/api/v1/requests", "/api/v1/backends", "/api/v1/pods", "/api/v1/engines", "/api/v1/uses")
	for _, path := range paths {
		if path == "/api/v1/stream" { // it repeats the overview
			continue
		}
		if body := read(readSecret, path); strings.Contains(body, prompt) {
			t.Errorf("the read-only token reads the prompt at %s: %s", path, body)
		}
	}
}
