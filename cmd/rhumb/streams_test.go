package main

import (
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// brokenPipe returns the writing end of a pipe whose reader is "blocked" or "closed".
func brokenPipe(t *testing.T, reader string) *os.File {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = r.Close()
		_ = w.Close()
	})
	if reader == "closed" {
		_ = r.Close()
		return w
	}
	raw, err := w.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			for full := error(nil); full == nil; { // the descriptor does not block yet
				_, full = syscall.Write(int(fd), []byte{'\n'})
			}
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// startProcess starts the binary with both output streams connected to out. A process that hangs is killed.
func startProcess(t *testing.T, bin string, out *os.File, args ...string) *exec.Cmd {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*waitTimeout)
	cmd := exec.CommandContext(ctx, bin, args...)
	cmd.Stdout = out
	cmd.Stderr = out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // most tests have waited already
	})
	return cmd
}

func expectCleanExit(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("after SIGTERM: %v", err)
	}
}

// expectService waits for the gateway, and sends requests that each produce a line of the access log.
func (s *testAgent) expectService() {
	s.t.Helper()
	for range 20 {
		rhumbtest.Eventually(s.t, waitTimeout, func() bool {
			status, err := s.request("", "/v2/models/llama/generate", `{"text_input":"a","max_tokens":1}`)
			return err == nil && status == http.StatusOK
		}, "a request is served")
	}
}

var someLinesDropped = regexp.MustCompile(`(?m)^rhumb_log_lines_dropped_total [1-9]`)

func (s *testAgent) hasDroppedLines() bool {
	res, err := (&http.Client{Timeout: waitTimeout}).Get("http://" + s.at.String() + ":8088/metrics")
	if err != nil {
		return false
	}
	defer res.Body.Close()
	metrics, _ := io.ReadAll(res.Body)
	return someLinesDropped.Match(metrics)
}

func TestBrokenLogReaderStopsNothing(t *testing.T) {
	bin := rhumbtest.Binary(t)
	for _, reader := range []string{"blocked", "closed"} {
		t.Run(reader+"/agent", func(t *testing.T) {
			s := prepareAgent(t)
			config, err := os.ReadFile(s.path)
			if err != nil {
				t.Fatal(err)
			}
			open := strings.Replace(string(config), "mode: keys, keys_file: keys.yaml, pepper_file: pepper", "mode: none", 1)
			cmd := startProcess(t, bin, brokenPipe(t, reader), "agent", "-c", s.Write("open.yaml", open))
			s.expectService()
			if reader == "closed" {
				rhumbtest.Eventually(t, waitTimeout, s.hasDroppedLines, "dropped lines are counted")
			}
			expectCleanExit(t, cmd)
		})
		t.Run(reader+"/serve", func(t *testing.T) {
			s := prepareAgent(t)
			cmd := startProcess(t, bin, brokenPipe(t, reader), "serve", "--backend", "http://"+s.pod.Addr(), "--listen", s.at.String()+":8080")
			s.expectService()
			expectCleanExit(t, cmd)
		})
		t.Run(reader+"/failed start", func(t *testing.T) {
			cmd := startProcess(t, bin, brokenPipe(t, reader), "director", "-c", t.TempDir()+"/missing.yaml")
			if err := cmd.Wait(); cmd.ProcessState.ExitCode() != exitUsage {
				t.Errorf("got %v, want exit status %d", err, exitUsage)
			}
		})
	}
}
