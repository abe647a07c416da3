package localonly

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestGuard(t *testing.T) {
	const here, local = "127.0.0.1:5000", "127.0.0.1:8400"
	listed := &Rule{Hosts: []string{"LLM.example.com"}, Origins: []string{"https://*.example.com"}, HostRemedy: "pass --allow-host"}
	for _, c := range []struct {
		rule                     *Rule
		from, host, origin, want string
	}{
		{listed, here, local, "", ""},
		{listed, here, "[::1]:8400", "http://[::1]:3000", ""},
		{listed, here, "LocalHost.:8400", "http://localhost:3000", ""},
		{listed, here, "host.docker.internal:8400", "", ""},
		{listed, here, "rhumb:8400", "", ""},
		{listed, here, local, "vscode-webview://abc", ""},
		{listed, here, local, "https://app.example.com", ""},
		{listed, here, "llm.example.com", "https://llm.example.com", ""},
		{listed, here, local, "https://site.example", "--allow-origin"},
		{listed, "[::ffff:127.0.0.1]:5000", local, "null", "--allow-origin"},
		{listed, here, local, "http://192.0.2.1", "--allow-origin"},
		{listed, here, local, "http://localhost.site.example", "--allow-origin"},
		{listed, here, "site.example:8400", "http://site.example:8400", "--allow-host"},
		{listed, here, "127.0.0.1.site.example", "", "--allow-host"},
		{&Rule{Hosts: []string{AnyHost}}, here, "site.example", "", ""},
		{&Rule{Hosts: []string{AnyHost}}, "192.0.2.1:5000", "site.example", "https://other.example", ""},
		{nil, here, "site.example", "https://other.example", ""},
	} {
		r, w := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/completions", nil), httptest.NewRecorder()
		r.RemoteAddr, r.Host = c.from, c.host
		r.Header.Set("Origin", c.origin)
		passed := false
		var logged strings.Builder
		log := slog.New(slog.NewTextHandler(&logged, nil))
		Guard(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { passed = true }), func() *Rule { return c.rule }, log).ServeHTTP(w, r)
		cause := map[string]string{"--allow-host": c.host, "--allow-origin": c.origin}[c.want]
		if passed != (logged.Len() == 0) || !strings.Contains(logged.String(), cause) {
			t.Errorf("%+v: logged %q", c, &logged)
		}
		if passed != (c.want == "") || passed == (w.Code == http.StatusForbidden) || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%+v: got %d %s", c, w.Code, w.Body)
		}
	}
}
