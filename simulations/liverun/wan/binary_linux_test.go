package wan

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

// TestBinary groups the tests that run the rhumb binary.
func TestBinary(t *testing.T) {
	needsRoot(t)
	bin := rhumbtest.Binary(t)
	t.Run("kill -9", func(t *testing.T) { testKill(t, bin) })
	t.Run("pod", func(t *testing.T) { testPod(t, bin) })
	t.Run("page", func(t *testing.T) { testPage(t, bin) })
}

// up starts "rhumb wan up" and waits for its control socket.
func up(t *testing.T, bin, socket, file string) (*process.Process, State) {
	t.Helper()
	p := &process.Process{
		Name: "wan", Bin: bin, Args: []string{"wan", "up", "--socket", socket, file}, Log: filepath.Join(t.TempDir(), "log"),
		Failed: func(s *process.Stray) { t.Error(s) },
	}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	var s State
	rhumbtest.Eventually(t, time.Minute, func() bool {
		var err error
		s, err = Client{socket}.State(t.Context())
		return err == nil
	}, "the control socket responds")
	return p, s
}

// testKill checks that a killed WAN leaves no namespace behind, and that its successor
// replaces the socket and removes it on exit.
func testKill(t *testing.T, bin string) {
	dir := t.TempDir()
	file, sock := filepath.Join(dir, "wan.yaml"), filepath.Join(dir, "sock")
	text := "sites: [{name: a}, {name: a-name-that-is-longer-than-15-bytes}]\nall: {delay: 5ms}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p, s := up(t, bin, sock, file)
	var inodes []uint64
	for _, site := range s.Sites {
		inodes = append(inodes, inode(t, site.Namespace))
	}
	if _, err := Listen(t.Context(), sock); err == nil || !strings.Contains(err.Error(), "already running") {
		t.Errorf("second WAN on the same socket: %v", err)
	}
	if err := p.Kill(); err != nil {
		t.Fatal(err)
	}
	for _, n := range inodes {
		if at := namespaceHolders(t, n); len(at) > 0 {
			t.Errorf("a namespace is held by %v", at)
		}
	}
	if _, err := (Client{sock}).State(t.Context()); err == nil || !strings.Contains(err.Error(), "rhumb wan up") {
		t.Errorf("call to a killed WAN: %v", err)
	}
	p, _ = up(t, bin, sock, file)
	done, err := Client{sock}.Do(t.Context(), Order{Do: "cut", From: "a"})
	if err != nil || len(done.Links) != 2 || !done.Links[0].Shape.Cut {
		t.Errorf("%+v, %v", done, err)
	}
	if _, err := (Client{sock}).Do(t.Context(), Order{Do: "cut", From: "b"}); !errors.Is(err, ErrRefused) {
		t.Errorf("%v", err)
	}
	if err := p.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(sock); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the socket: %v", err)
	}
}

// testPod runs a pod in one site and calls it from another, 100 ms away.
func testPod(t *testing.T, bin string) {
	w := open(t, link.Change{Delay: ptr(100 * ms)})
	site, err := w.Site("b")
	if err != nil {
		t.Fatal(err)
	}
	at := net.JoinHostPort(site.Host6(7).String(), "8000")
	cmd := w.Command("b", bin, "pod", "--listen", at, "--metrics-listen", "")
	pod := &process.Process{Name: "pod", Bin: cmd.Path, Args: cmd.Args[1:], Log: filepath.Join(t.TempDir(), "log"), Failed: func(s *process.Stray) { t.Error(s) }}
	if err := pod.Start(); err != nil {
		t.Fatal(err)
	}
	ask := func() (string, error) {
		transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return w.Dial(ctx, "a", network, address)
		}}
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+at+"/v2/models/llama/generate",
			strings.NewReader(`{"text_input": "hello", "parameters": {"max_tokens": 2}}`))
		if err != nil {
			return "", err
		}
		resp, err := transport.RoundTrip(req)
		if err != nil {
			return "", err
		}
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		return resp.Status + " " + string(text), err
	}
	rhumbtest.Eventually(t, time.Minute, func() bool {
		began := time.Now()
		got, err := ask()
		if err != nil {
			return false // still starting
		}
		if took := time.Since(began); took < 400*ms || !strings.Contains(got, "text_output") {
			t.Errorf("after %v: %s; a connection and a request take two round trips of 200 ms", took, got)
		}
		return true
	}, "the pod answers")
	if err := pod.Stop(t.Context()); err != nil {
		t.Error(err)
	}
}

// testPage runs the commands of README.md and compares their output with the page.
func testPage(t *testing.T, bin string) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("the page needs curl")
	}
	page, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	script, wants := "set -eo pipefail\n", []string{}
	for _, part := range strings.Split(string(page), "\n```")[1:] {
		kind, text, _ := strings.Cut(part, "\n")
		switch {
		case kind == "sh":
			script += fmt.Sprintf("echo '@@ %d'\n%s\n", len(wants), strings.ReplaceAll(text, "rhumb wan ", "rhumb wan --socket sock "))
			wants = append(wants, "")
		case kind == "text" && len(wants) > 0:
			wants[len(wants)-1] = text + "\n"
		}
	}
	cmd := exec.Command("bash", "-c", script+"echo '@@ end'\n") // no context: the process group is killed below
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(bin)+string(os.PathListSeparator)+os.Getenv("PATH"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	cmd.WaitDelay = 5 * time.Second // leftover processes keep the pipes open
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop := time.AfterFunc(time.Minute, func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
	err = cmd.Wait()
	stop.Stop()
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	if err != nil || len(wants) < 5 {
		t.Errorf("script error: %v; %d shell blocks", err, len(wants))
	}
	for i, want := range wants {
		_, rest, _ := strings.Cut(out.String(), fmt.Sprintf("@@ %d\n", i))
		if got, _, whole := strings.Cut(rest, "@@ "); !whole || (want != "" && got != want) {
			t.Errorf("block %d: want\n%s\ngot\n%s\n%s", i, want, got, errs.String())
		}
	}
}
