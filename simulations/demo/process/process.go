// Package process runs daemons as child processes that can be killed, paused and
// restarted.
package process

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Process is a restartable child process.
type Process struct {
	Name string
	Bin  string
	Args []string
	Env  []string // variables besides those of this process
	Log  string   // file to which stdout and stderr are appended
	// Failed is called after an unexpected exit. It must not be nil.
	Failed func(*Stray)

	mu         sync.Mutex
	cmd        *exec.Cmd     // nil while not running
	exited     chan struct{} // closed when cmd has exited
	expectExit bool          // set once the caller has requested the exit
}

// Stray is the error for an unexpected process exit.
type Stray struct {
	Name    string
	State   string // exit status or signal
	logTail string
}

// Error returns the process name, its exit status and the tail of its log.
func (s *Stray) Error() string {
	return fmt.Sprintf("%s exited unexpectedly (%s): %s", s.Name, s.State, s.logTail)
}

// Find returns the path of an installed program, or its name and false. It also searches
// the sbin directories, which are often missing from PATH.
func Find(name string) (string, bool) {
	for _, at := range []string{name, "/usr/sbin/" + name, "/usr/local/sbin/" + name} {
		if bin, err := exec.LookPath(at); err == nil {
			return bin, true
		}
	}
	return name, false
}

// Start starts the process unless it is already running. It does not wait for readiness.
func (p *Process) Start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd != nil {
		return nil
	}
	out, err := os.OpenFile(p.Log, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = out.Close() }() // the child has its own descriptor
	//nolint:noctx // the process outlives the caller and is stopped by signals
	cmd := exec.Command(p.Bin, p.Args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), p.Env...), out, out
	// A separate process group keeps Ctrl-C from reaching the child, so the parent controls
	// the shutdown order.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	dieWithParent(cmd.SysProcAttr)
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	exited := make(chan struct{})
	p.cmd, p.exited, p.expectExit = cmd, exited, false
	go p.wait(cmd, exited)
	return nil
}

// wait waits for cmd to exit and reports the exit if it was unexpected.
func (p *Process) wait(cmd *exec.Cmd, exited chan struct{}) {
	_ = cmd.Wait() // the outcome is in cmd.ProcessState
	p.mu.Lock()
	expectExit := p.expectExit
	p.cmd = nil
	p.mu.Unlock()
	if !expectExit {
		p.Failed(&Stray{p.Name, cmd.ProcessState.String(), p.LastWords()})
	}
	close(exited)
}

// LastWords returns the last few lines of the process's log.
func (p *Process) LastWords() string {
	text, err := os.ReadFile(p.Log)
	if err != nil {
		return err.Error()
	}
	const tailSize = 600 // bytes
	text = bytes.TrimSpace(text)
	if cut := len(text) - tailSize; cut > 0 {
		text = text[cut:]
		text = text[bytes.IndexByte(text, '\n')+1:] // drop the partial first line, unless it is the only one
	}
	return string(text)
}

// PID returns the process ID, or 0 if the process is not running.
func (p *Process) PID() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil {
		return 0
	}
	return p.cmd.Process.Pid
}

// ErrNotRunning is returned when signaling a process that is not running.
var ErrNotRunning = errors.New("process is not running")

// Signal sends s and returns a channel that is closed when the process exits. Set expectExit if the
// signal terminates the process; otherwise the exit is reported to Failed.
func (p *Process) Signal(s syscall.Signal, expectExit bool) (exited <-chan struct{}, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil {
		return nil, fmt.Errorf("%s: %w", p.Name, ErrNotRunning)
	}
	p.expectExit = p.expectExit || expectExit
	// As in a container, SIGTERM goes to the main process only, while killing and pausing
	// affect the whole process group.
	send := p.cmd.Process.Signal
	if s != syscall.SIGTERM {
		send = func(os.Signal) error { return syscall.Kill(-p.cmd.Process.Pid, s) }
	}
	if err := send(s); err != nil {
		return nil, fmt.Errorf("signal %s: %w", p.Name, err)
	}
	return p.exited, nil
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() error {
	exited, err := p.Signal(syscall.SIGKILL, true)
	if err != nil {
		return err
	}
	<-exited
	return nil
}

// stopTimeout bounds a graceful stop. It exceeds the 30 s drain_timeout of the agents in
// deploy/example, so that they can finish draining.
const stopTimeout = 40 * time.Second

// Stop sends SIGTERM and waits for the process to exit. After 40 s, or when ctx is
// canceled, it kills the process and returns an error.
func (p *Process) Stop(ctx context.Context) error {
	exited, err := p.Signal(syscall.SIGTERM, true)
	if errors.Is(err, ErrNotRunning) {
		return nil
	}
	if err != nil {
		return err
	}
	select {
	case <-exited:
		return nil
	case <-time.After(stopTimeout):
	case <-ctx.Done():
	}
	return errors.Join(fmt.Errorf("%s did not exit within %v of SIGTERM: %s", p.Name, stopTimeout, p.LastWords()), p.Kill())
}

// Run runs a command in dir to completion. The error includes the command's output.
func Run(ctx context.Context, dir, bin string, args ...string) error {
	cmd := exec.CommandContext(ctx, bin, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", filepath.Base(bin), strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
