package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// restartRig runs rhumb serve as processes, and stands in for systemd.
type restartRig struct {
	serving
	t              *testing.T
	binary, config string
	listen         string
	log            *os.File
	systemd        *fakeSystemd
	first          *exec.Cmd
	exited         chan struct{} // closed when all of the processes have
}

func newRestartRig(t *testing.T) *restartRig {
	dir, err := os.MkdirTemp("", "rhumb") //nolint:usetesting // a socket's path must be short
	failOn(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	t.Setenv(home.Variable, filepath.Join(dir, "state"))
	r := &restartRig{t: t, listen: "127.0.0.1:0", binary: filepath.Join(dir, "rhumb"), config: filepath.Join(dir, "serve.yaml"), exited: make(chan struct{})}
	r.log, err = os.Create(filepath.Join(dir, "log"))
	failOn(t, err)
	r.systemd = newFakeSystemd(t, filepath.Join(dir, "notify"))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(r.logged())
		}
		_ = r.log.Close()
	})
	r.install("")
	return r
}

func failOn(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// install replaces the executable by a script or, without one, by a link under whose name this test binary acts as rhumb.
func (r *restartRig) install(script string) {
	self, err := os.Executable()
	failOn(r.t, errors.Join(err, os.RemoveAll(r.binary)))
	if script == "" {
		failOn(r.t, os.Symlink(self, r.binary))
	} else {
		failOn(r.t, os.WriteFile(r.binary, []byte(script), 0o700))
	}
}

// configure writes the settings of the section agent.
func (r *restartRig) configure(settings string) {
	failOn(r.t, os.WriteFile(r.config, []byte("agent: {"+settings+"}\n"), 0o600))
}

// start starts the first process, and waits until it is ready.
func (r *restartRig) start() {
	output, stdout, err := os.Pipe()
	failOn(r.t, err)
	r.first = exec.CommandContext(r.t.Context(), r.binary, "serve", "-o", "json", "-c", r.config, "--listen", r.listen, "--admin", "127.0.0.1:0")
	r.first.Env = append(os.Environ(), r.systemd.environ()...)
	r.first.Stdout, r.first.Stderr, r.first.SysProcAttr = stdout, r.log, &syscall.SysProcAttr{Setpgid: true}
	failOn(r.t, errors.Join(r.first.Start(), stdout.Close()))
	r.t.Cleanup(func() {
		_ = syscall.Kill(-r.first.Process.Pid, syscall.SIGKILL)
		_ = r.first.Wait()
		_ = output.Close()
		http.DefaultClient.CloseIdleConnections()
	})
	failOn(r.t, json.NewDecoder(output).Decode(&r.serving))
	go func() {
		_, _ = io.Copy(io.Discard, output)
		close(r.exited)
	}()
	r.systemd.expect("READY=1")
}

func (r *restartRig) restart() (result restarted) {
	r.t.Helper()
	code, out, errs := rhumb(r.t, "restart", "-o", "json")
	if code != exitOK {
		r.t.Fatalf("restart: exit %d, %s", code, errs)
	}
	http.DefaultClient.CloseIdleConnections() // as the command's exit would
	failOn(r.t, json.Unmarshal([]byte(out), &result))
	r.systemd.expect("MAINPID=" + strconv.Itoa(result.New.PID))
	return result
}

func (r *restartRig) awaitExit() {
	r.t.Helper()
	select {
	case <-r.exited:
	case <-time.After(4 * waitTimeout):
		r.t.Fatal("a process is still running")
	}
}

func (r *restartRig) logged() string {
	text, _ := os.ReadFile(r.log.Name())
	return string(text)
}

// recordedUsage returns the number of successful requests in the usage file, by key.
func recordedUsage(t *testing.T) map[string]int64 {
	text, err := os.ReadFile(filepath.Join(os.Getenv(home.Variable), home.UsageName))
	failOn(t, err)
	counts := map[string]int64{}
	_, _, err = usage.ReadRecords(bytes.NewReader(text), func(r *usage.Record) {
		if r.Status == http.StatusOK {
			counts[r.Key]++
		}
	})
	failOn(t, err)
	return counts
}

// holdingBackend is like chatBackend, but its streams end only when they are released.
type holdingBackend struct {
	url     string
	release func()
}

func newHoldingBackend(t *testing.T) *holdingBackend {
	held, release := context.WithCancel(t.Context())
	b := &holdingBackend{release: release}
	chats, err := url.Parse(chatBackend(t))
	failOn(t, err)
	mux := http.NewServeMux()
	mux.Handle("/", &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(chats) }, Transport: &http.Transport{DisableKeepAlives: true},
	})
	mux.HandleFunc("/v1/completions", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "text/event-stream")
		_, _ = io.WriteString(w, `data: {"choices":[{"text":"a"}]}`+"\n\n")
		_ = http.NewResponseController(w).Flush()
		select {
		case <-held.Done():
		case <-r.Context().Done():
		}
		_, _ = io.WriteString(w, `data: {"choices":[{"text":"b","finish_reason":"stop"}],"usage":{"prompt_tokens":400,"completion_tokens":600}}`+"\n\ndata: [DONE]\n\n")
	})
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	b.url = s.URL
	return b
}

// stream starts a stream. finish lets all streams end, and checks that this one is whole.
func (b *holdingBackend) stream(t *testing.T, base, token string) (finish func()) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, base+"/v1/completions", strings.NewReader(`{"model":"m","prompt":"go","stream":true,"max_tokens":8}`))
	failOn(t, err)
	req.Close = true
	req.Header.Set("Authorization", "Bearer "+token)
	res, err := http.DefaultClient.Do(req)
	failOn(t, err)
	t.Cleanup(func() { _ = res.Body.Close() })
	return func() {
		t.Helper()
		b.release()
		if text, err := io.ReadAll(res.Body); err != nil || !bytes.Contains(text, []byte("[DONE]")) {
			t.Errorf("the stream was cut: %s, %v", text, err)
		}
	}
}
