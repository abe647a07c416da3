package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3" //nolint:depguard // it only edits examples, which the gateway then reads strictly

	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

var (
	manualYAML = regexp.MustCompile("(?ms)^```yaml\n(.*?)^```")
	// otherFormat matches the examples for LiteLLM, Prometheus, Helm and GitHub Actions, drills, keys files and a key's own settings.
	otherFormat = regexp.MustCompile(`(?m)^(apiVersion|model_list|scrape_configs|autoscaling|jobs|timeline|keys|team):`)
	// fleetSection matches the examples that are incomplete outside a fleet.
	fleetSection = regexp.MustCompile(`(?m)^(zone|director|gossip|fleet):`)
	remoteHost   = regexp.MustCompile(`^https?://[^/]+|^[\w.-]+:\d+$`)
)

// TestManualExamplesKeepKeys adds each configuration example to the file of a running gateway. Its key must still work,
// and still be required, after a reload and after a restart. A fleet's examples are only reloaded, and may be rejected.
func TestManualExamplesKeepKeys(t *testing.T) {
	slowtest.SkipSlow(t, "it runs many commands that shorter tests cover")
	examples := manualExamples(t)
	if len(examples) < 15 {
		t.Fatalf("found only %d examples", len(examples))
	}
	for _, place := range slices.Sorted(maps.Keys(examples)) {
		t.Run(place, func(t *testing.T) {
			t.Setenv(home.Variable, t.TempDir())
			site, token := newExampleSite(t), createKey(t, "alice")
			file := site.configure("{}")
			gateway, stop := startServe(t, "--config", file, "--require-keys")

			site.configure(examples[place])
			status := site.post(gateway.Dashboard+daemon.ReloadPath, adminToken(t, gateway.Dashboard), "{}")
			if status == http.StatusUnauthorized { // the example has already set its own token
				status = site.post(gateway.Dashboard+daemon.ReloadPath, strings.TrimSpace(configtest.Secret("admin.token")), "{}")
			}
			if status != http.StatusOK && status != http.StatusUnprocessableEntity {
				t.Fatalf("the reload got status %d", status)
			}
			site.expectOnlyKey(gateway.URL, token, "a reload")
			stop()
			if fleetSection.MatchString(examples[place]) {
				return
			}

			if code, out, errs := rhumb(t, "check", "config", file); code != exitOK {
				t.Fatalf("check config: exit %d: %s%s", code, out, errs)
			}
			gateway, _ = startServe(t, "--config", file, "--require-keys")
			site.expectOnlyKey(gateway.URL, token, "a restart")
		})
	}
}

// manualExamples returns the manual's configuration examples by page and line.
func manualExamples(t *testing.T) map[string]string {
	t.Helper()
	pages, _ := filepath.Glob(filepath.Join(repoRoot, "docs", "*.md")) // the pattern is valid
	examples := map[string]string{}
	for _, page := range pages {
		data, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		text := string(data)
		for _, at := range manualYAML.FindAllStringSubmatchIndex(text, -1) {
			example, line := text[at[2]:at[3]], 1+strings.Count(text[:at[2]], "\n")
			if !otherFormat.MatchString(example) {
				examples[fmt.Sprintf("%s:%d", filepath.Base(page), line)] = example
			}
		}
	}
	return examples
}

// exampleSite supplies the files and servers that an example names, so that the gateway contacts only the test's own.
type exampleSite struct {
	t      *testing.T
	dir    string
	secure *httptest.Server // its certificate stands for every certificate
}

func newExampleSite(t *testing.T) *exampleSite {
	s := &exampleSite{t: t, dir: t.TempDir()}
	s.secure = s.startEngine(true)
	return s
}

// startEngine starts a server of llama, the model of the examples.
func (s *exampleSite) startEngine(withTLS bool) *httptest.Server {
	routes := http.NewServeMux()
	for path, body := range map[string]string{
		"/v1/models":           `{"object":"list","data":[{"id":"llama"}]}`,
		"/v1/chat/completions": `{"choices":[{"message":{"content":"hi"},"finish_reason":"stop"}]}`,
	} {
		routes.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })
	}
	routes.Handle("/llm/", http.StripPrefix("/llm", routes)) // the examples' path prefix
	server := httptest.NewUnstartedServer(routes)
	server.Config.ErrorLog = slog.NewLogLogger(slog.NewTextHandler(s.t.Output(), nil), slog.LevelInfo)
	if withTLS {
		server.StartTLS()
	} else {
		server.Start()
	}
	s.t.Cleanup(server.Close)
	return server
}

// configure writes the gateway's file, with a backend unless the example has its own, and returns its path.
func (s *exampleSite) configure(example string) string {
	settings := map[string]any{"agent": map[string]any{}}
	if err := yaml.Unmarshal([]byte(example), &settings); err != nil {
		s.t.Fatal(err)
	}
	s.localize("", settings)
	agent, _ := settings["agent"].(map[string]any)
	agent["listen"] = []string{"127.0.0.1:8400"} // as in deploy/serve.yaml; a flag overrides it
	if agent["backends"] == nil && agent["discovery"] == nil {
		upstream, _ := agent["upstream"].(map[string]any)
		agent["backends"] = []string{s.startEngine(upstream["tls"] != nil).URL}
	}
	if hasSecureBackend := strings.Contains(fmt.Sprint(agent["backends"]), "https:"); hasSecureBackend && agent["upstream"] == nil {
		agent["upstream"] = map[string]any{"tls": map[string]any{"enabled": true, "ca_file": s.localizeText("ca_file", "ca.pem")}}
	}
	if acme, isSet := agent["acme"].(map[string]any); isSet {
		s.storeCertificate(acme)
	}
	text, err := yaml.Marshal(settings)
	if err != nil {
		s.t.Fatal(err)
	}
	return s.write("serve.yaml", text)
}

// storeCertificate makes it look as if the authority of an acme section had already issued the site's certificate.
func (s *exampleSite) storeCertificate(acme map[string]any) {
	account, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		s.t.Fatal(err)
	}
	accountDER, _ := x509.MarshalECPrivateKey(account) // the curve is supported
	chain, _ := os.ReadFile(s.localizeText("cert_file", "acme.crt"))
	key, _ := os.ReadFile(s.localizeText("key_file", "acme.key"))
	state, _ := json.Marshal(map[string]any{
		"version": 1, "directory": acme["directory"], "certificate": string(chain), "key": string(key),
		"account_key": string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: accountDER})),
	})
	acme["hosts"], acme["state_file"] = s.secure.Certificate().DNSNames[:1], s.write("acme.json", state)
}

// localize replaces the hosts and paths in the value of a setting.
func (s *exampleSite) localize(setting string, value any) any {
	switch v := value.(type) {
	case map[string]any:
		for name := range v {
			v[name] = s.localize(name, v[name])
		}
	case []any:
		for i := range v {
			v[i] = s.localize(setting, v[i])
		}
	case string:
		return s.localizeText(setting, v)
	}
	return value
}

func (s *exampleSite) localizeText(setting, value string) string {
	switch {
	case setting == "listen", setting == "cors_origins":
		return value // flags override the first, and the second is never contacted
	case setting == "policy_file":
		return s.write(value, []byte("teams: [{name: lab}]"))
	case setting == "server_name":
		return s.secure.Certificate().DNSNames[0]
	case setting == "cert_file", setting == "ca_file":
		return s.write(value, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.secure.Certificate().Raw}))
	case setting == "key_file":
		key, err := x509.MarshalPKCS8PrivateKey(s.secure.TLS.Certificates[0].PrivateKey)
		if err != nil {
			s.t.Fatal(err)
		}
		return s.write(value, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	case strings.HasPrefix(value, "/var/"):
		return filepath.Join(s.dir, filepath.Base(value))
	case strings.HasSuffix(setting, "_file"):
		return s.write(value, []byte(configtest.Secret(value)))
	default:
		return remoteHost.ReplaceAllStringFunc(value, s.standIn)
	}
}

// standIn starts a server, and returns its address in the form of remote, which is a URL or HOST:PORT.
func (s *exampleSite) standIn(remote string) string {
	server := s.startEngine(strings.HasPrefix(remote, "https:"))
	if strings.Contains(remote, "://") {
		return server.URL
	}
	return server.Listener.Addr().String()
}

func (s *exampleSite) write(name string, content []byte) (path string) {
	path = filepath.Join(s.dir, filepath.Base(name))
	if err := os.WriteFile(path, content, 0o600); err != nil {
		s.t.Fatal(err)
	}
	return path
}

func (s *exampleSite) expectOnlyKey(gateway, token, after string) {
	s.t.Helper()
	rhumbtest.Eventually(s.t, waitTimeout, func() bool { return s.chat(gateway, token) == http.StatusOK }, "the key works after "+after)
	if status := s.chat(gateway, "stranger"); status != http.StatusUnauthorized {
		s.t.Errorf("a stranger gets %d after %s", status, after)
	}
}

func (s *exampleSite) chat(gateway, token string) (status int) {
	return s.post(gateway+"/v1/chat/completions", token, `{"model":"llama","messages":[{"role":"user","content":"hi"}]}`)
}

func (s *exampleSite) post(url, token, body string) (status int) {
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	req.Close = true
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Authorization", "Bearer "+token)
	res, err := s.secure.Client().Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer res.Body.Close()
	return res.StatusCode
}
