package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// start runs a shell script and waits for its first output. An unexpected exit fails the test.
func start(t *testing.T, script string) *Process {
	t.Helper()
	p := &Process{
		Name: "child", Bin: "sh", Args: []string{"-c", script}, Log: filepath.Join(t.TempDir(), "log"),
		Failed: func(s *Stray) { t.Error(s) },
	}
	must(t, p.Start())
	t.Cleanup(func() { _ = p.Kill() })
	rhumbtest.Eventually(t, time.Minute, func() bool { return p.LastWords() != "" }, "the script's first output")
	return p
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// waitState waits until a process is in one of the given proc(5) states. X matches a reaped process.
func waitState(t *testing.T, pid int, states string) {
	t.Helper()
	rhumbtest.Eventually(t, time.Minute, func() bool {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		_, state, found := strings.Cut(string(stat), ") ")
		if !found {
			state = "X"
		}
		return strings.Contains(states, state[:1])
	}, "process state "+states)
}

func TestKillAndRestart(t *testing.T) {
	p := start(t, "echo up; exec sleep 600")
	pid := p.PID()
	must(t, p.Start())
	if pid == 0 || p.PID() != pid {
		t.Errorf("PID = %d after a redundant Start, was %d", p.PID(), pid)
	}
	must(t, p.Kill())
	if err := p.Kill(); !errors.Is(err, ErrNotRunning) || p.PID() != 0 {
		t.Errorf("second Kill = %v with PID %d, want ErrNotRunning and 0", err, p.PID())
	}
	must(t, p.Start())
	rhumbtest.Eventually(t, time.Minute, func() bool { return p.LastWords() == "up\nup" }, "both runs in the log")
}

func TestSignalsReachChildren(t *testing.T) {
	p := start(t, "sleep 600 & echo $!; wait")
	child, err := strconv.Atoi(p.LastWords())
	must(t, err)
	_, err = p.Signal(syscall.SIGSTOP, false)
	must(t, err)
	waitState(t, child, "T")
	_, err = p.Signal(syscall.SIGCONT, false)
	must(t, err)
	waitState(t, child, "S")
	must(t, p.Kill())
	waitState(t, child, "ZX")
}

func TestStopIsGraceful(t *testing.T) {
	p := start(t, "sleep 600 & trap 'kill -9 $!; echo bye; exit' TERM; echo up; wait")
	must(t, p.Stop(t.Context()))
	if got := p.LastWords(); !strings.Contains(got, "bye") {
		t.Errorf("log = %q, want the output of the SIGTERM handler", got)
	}
	must(t, p.Stop(t.Context())) // no longer running
}

func TestStopKillsUnresponsiveProcess(t *testing.T) {
	p := start(t, "trap '' TERM; echo up; exec sleep 600")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := p.Stop(ctx); err == nil || p.PID() != 0 {
		t.Errorf("Stop = %v with PID %d, want an error and 0", err, p.PID())
	}
}

func TestUnexpectedExitAfterRestart(t *testing.T) {
	p := start(t, "echo up; exec sleep 600")
	must(t, p.Kill())
	exits := make(chan *Stray, 1)
	p.Args, p.Failed = []string{"-c", "seq 1000; echo broken >&2; exit 3"}, func(s *Stray) { exits <- s }
	must(t, p.Start())
	s := <-exits
	if msg := s.Error(); s.State != "exit status 3" || !strings.HasSuffix(msg, "1000\nbroken") || strings.Contains(msg, "\n500\n") {
		t.Errorf("got %q, want exit status 3 and only the tail of the log", msg)
	}
}
