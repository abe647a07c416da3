package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

// curlArgs returns the URL and body that a shell passes to curl for an example.
func curlArgs(t *testing.T, example string) (url, body string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `curl() { printf '%s\n%s' "$1" "$5"; }; `+example).Output()
	if err != nil {
		t.Fatalf("%s: %v", example, err)
	}
	url, body, _ = strings.Cut(string(out), "\n")
	return url, body
}

func TestServePrintsAWorkingRequest(t *testing.T) {
	o := tritontest.DefaultOptions()
	model := tritontest.DefaultModel("llama")
	model.InterToken = time.Millisecond
	o.Models = append(o.Models, model)
	pod := tritontest.New(o)
	if err := pod.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pod.Close)
	locked := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") != "Bearer secret":
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/v1/models", r.URL.Path == "/v1/chat/completions":
			_, _ = io.WriteString(w, `{"object":"list","data":[{"id":"org/name:q4"}]}`)
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(locked.Close)
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, args := range map[string][]string{
		"kserve": {"http://" + pod.Addr()},
		"openai": {"http://" + strings.Replace(pod.OpenAIAddr(), "127.0.0.1", "localhost", 1) + "/v1"},
		"key":    {locked.URL, "--backend-key-file", key},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(home.Variable, t.TempDir())
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			output, stdout := io.Pipe()
			exit := make(chan int, 1)
			go func() {
				defer stdout.Close()
				exit <- run(ctx, append([]string{"serve", "-o", "json", "--listen", "127.0.0.1:0", "--allow-origin", "https://app.example", "--backend"}, args...), stdout, t.Output())
			}()
			defer func() {
				stop()
				_, _ = io.Copy(io.Discard, output)
				if code := <-exit; code != exitOK {
					t.Errorf("exit code %d", code)
				}
			}()
			var s serving
			if err := json.NewDecoder(output).Decode(&s); err != nil {
				t.Fatal(err)
			}
			url, body := curlArgs(t, s.Example)
			res, err := locked.Client().Post(url, "application/json", strings.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()
			if text, _ := io.ReadAll(res.Body); res.StatusCode != http.StatusOK {
				t.Errorf("%s: %s %s", s.Example, res.Status, text)
			}
			for origin, want := range map[string]int{"https://app.example": http.StatusOK, "https://site.example": http.StatusForbidden} {
				r, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
				r.Header = http.Header{"Origin": {origin}, "Content-Type": {"application/json"}}
				res, err := locked.Client().Do(r)
				if err != nil {
					t.Fatal(err)
				}
				if _ = res.Body.Close(); res.StatusCode != want {
					t.Errorf("a page of %s got %s", origin, res.Status)
				}
			}
		})
	}
}

func TestServeQuotesModelNames(t *testing.T) {
	const name = "it's \"$(echo x)\" `echo y` \\\n\x1b"
	example := exampleRequest("http://[::1]:1", name, core.OpenAI)
	_, body := curlArgs(t, example)
	var got struct{ Model string }
	if err := json.Unmarshal([]byte(body), &got); err != nil || got.Model != name || strings.Contains(example, "\x1b") {
		t.Errorf("%q: model %q, %v", example, got.Model, err)
	}
}

func TestServeRejectsBadInput(t *testing.T) {
	taken := httptest.NewServer(http.NotFoundHandler())
	defer taken.Close()
	addr := taken.Listener.Addr().String()
	for args, want := range map[string]string{
		"":                        "--backend is required",
		"--backend ftp://" + addr: "--backend 1 of 1: ",
		"--backend " + taken.URL + " --backend-key-file absent": "--backend-key-file: ",
		"--backend " + taken.URL + " --listen 8400":             "HOST:PORT",
		"--backend " + taken.URL + " --listen=":                 "HOST:PORT",
		"--backend " + taken.URL + " --listen " + addr:          "already in use",
	} {
		if code, _, stderr := rhumb(t, strings.Fields("serve "+args)...); code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit %d, %s", args, code, stderr)
		}
	}
}

func TestServeAddresses(t *testing.T) {
	for _, c := range []struct {
		listen, url string
		exposed     bool
	}{
		{defaultServeAddr, "http://127.0.0.1:8400", false},
		{"[::1]:80", "http://[::1]:80", false},
		{"[::]:8400", "http://127.0.0.1:8400", true},
		{"192.0.2.1:8400", "http://192.0.2.1:8400", true},
	} {
		addr := netip.MustParseAddrPort(c.listen)
		url, exposed := localURL(addr), strings.Contains(listenNotice(addr, &agent.Options{}), "Warning")
		if url != c.url || exposed != c.exposed {
			t.Errorf("%s: URL %s, exposed %v", c.listen, url, exposed)
		}
	}
}

func TestServeLogAddsHints(t *testing.T) {
	var out strings.Builder
	newServeLogger(&out, slog.LevelWarn).With("region", "local").Warn("failed", "error", fmt.Errorf("dial: %w", syscall.ECONNREFUSED))
	if !strings.Contains(out.String(), `msg=failed error="dial: connection refused" hint="start the backend`) {
		t.Error(out.String())
	}
	for key, want := range map[string]bool{"error": true, "err": false} { // of a health check, and of a request
		out.Reset()
		newServeLogger(&out, slog.LevelWarn).Warn("failed", key, io.ErrUnexpectedEOF)
		if strings.Contains(out.String(), "https://") != want {
			t.Errorf("want a hint about TLS: %v: %s", want, out.String())
		}
	}
}
