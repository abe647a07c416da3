package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

const localHead = "HTTP/1.1\r\nHost: localhost"

// proxiedHeads are the ends of the request line, with headers, as proxies send them.
var proxiedHeads = []string{
	localHead + "\r\nX-Forwarded-For: 203.0.113.9", localHead + "\r\nX-Forwarded-For: 127.0.0.1", localHead + "\r\nX-Forwarded-Proto: https",
	localHead + "\r\nForwarded: for=203.0.113.9", localHead + "\r\nX-Real-IP: 203.0.113.9", localHead + "\r\nVia: 1.1 Caddy",
	"HTTP/1.0\r\nHost: 127.0.0.1", "HTTP/1.1\r\nHost: llm.example.com",
}

// getRaw returns the status and body of a GET request, which are zero if there is no connection.
func getRaw(t *testing.T, base, path, head string) (status int, body string) {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", strings.TrimPrefix(base, "http://"))
	if err != nil {
		return 0, ""
	}
	defer conn.Close()
	fmt.Fprintf(conn, "GET %s %s\r\n\r\n", path, head)
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	failOn(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	failOn(t, err)
	return res.StatusCode, string(text)
}

// expectProxied checks whether requests through a proxy are served, and that no refusal advises opening the gateway.
func expectProxied(t *testing.T, base, path string, isServed bool) {
	t.Helper()
	for _, head := range proxiedHeads {
		status, body := getRaw(t, base, path, head)
		isRefused := status == http.StatusUnauthorized || status == http.StatusForbidden
		if (status == http.StatusOK) != isServed || isRefused == isServed || strings.Contains(body, "--allow-host") || strings.Contains(body, "--require-keys") {
			t.Errorf("%s %q: got %d %s", path, head, status, body)
		}
	}
}

func TestProxyDoesNotOpenAKeylessGateway(t *testing.T) {
	backend := chatBackend(t)
	for flags, c := range map[string]struct{ local, proxied bool }{
		"":                             {local: true},
		"--allow-host llm.example.com": {},
		"--allow-host *":               {},
		"--allow-host llm.example.com --require-keys=false": {local: true, proxied: true},
	} {
		t.Setenv(home.Variable, t.TempDir())
		s, stop := startServe(t, append(strings.Fields(flags), "--backend", backend)...)
		if status, _ := getRaw(t, s.URL, "/v1/models", localHead); (status == http.StatusOK) != c.local {
			t.Errorf("%q: a local client gets %d", flags, status)
		}
		expectProxied(t, s.URL, "/v1/models", c.proxied)
		expectProxied(t, s.Dashboard, "/api/v1/usage", false)
		if status, _ := getRaw(t, s.URL, "/v2/health/live", proxiedHeads[0]); status != http.StatusOK {
			t.Errorf("%q: the proxy's health check gets %d", flags, status)
		}
		token := createKey(t, "alice")
		rhumbtest.Eventually(t, waitTimeout, func() bool {
			status, _ := getRaw(t, s.URL, "/v1/models", proxiedHeads[0]+"\r\nX-Api-Key: "+token)
			return status == http.StatusOK
		}, "a key is served through the proxy")
		stop()
	}
}

func TestProxyDoesNotOpenAKeylessAgent(t *testing.T) {
	for auth, isOpen := range map[string]bool{"": false, ", auth: {mode: none}": true} {
		t.Run(auth, func(t *testing.T) {
			t.Setenv(home.Variable, t.TempDir())
			ports, file := layout.Random(), filepath.Join(t.TempDir(), "agent.yaml")
			base := "http://" + ports.Gateway(0).String()
			writeText(t, file, fmt.Sprintf(`{admin: {listen: "%s"}, agent: {listen: ["%s"], linger: 0s, backends: [%s]%s}}`, ports.AgentAdmin(0), ports.Gateway(0), chatBackend(t), auth))
			background(t, "agent", "-c", file)
			rhumbtest.Eventually(t, waitTimeout, func() bool {
				status, _ := getRaw(t, base, "/v1/models", localHead)
				return status == http.StatusOK
			}, "a local client is served")
			expectProxied(t, base, "/v1/models", isOpen)
		})
	}
}
