package service

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// process is a running rhumb serve or rhumb run.
type process struct {
	pid           int
	args, environ []string
	program, dir  string
	owner         Owner
}

func (p *process) proc(name string) string { return fmt.Sprintf("/proc/%d/%s", p.pid, name) }

func (p *process) command() string { return p.args[1] }

func (p *process) readList(name string) []string {
	text, _ := os.ReadFile(p.proc(name)) // it has exited, or is not this user's
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == 0 })
}

// findProcesses returns the daemons that have a file of a state directory open: its lock, usage file or journal.
func findProcesses(state string) (all []*process) {
	state, err := filepath.EvalSymlinks(state)
	if err != nil {
		return nil
	}
	entries, _ := os.ReadDir("/proc") // a machine with systemd has it
	for _, entry := range entries {
		p := new(process)
		if p.pid, err = strconv.Atoi(entry.Name()); err != nil {
			continue
		}
		p.args = p.readList("cmdline")
		if len(p.args) < 2 || p.command() != home.Serve && p.command() != "run" || !p.uses(state) {
			continue
		}
		if p.describe() == nil {
			all = append(all, p)
		}
	}
	return all
}

func (p *process) uses(state string) bool {
	descriptors, _ := filepath.Glob(p.proc("fd/*")) // the pattern is valid
	for _, descriptor := range descriptors {
		// In a container, the same path is another file.
		if file, _ := os.Readlink(descriptor); isInside(file, state) && home.SameFile(descriptor, file) {
			return true
		}
	}
	return false
}

// describe reads what is needed to start the process again. The owner of its /proc entry would be root if it has capabilities.
func (p *process) describe() error {
	program, programErr := os.Readlink(p.proc("exe"))
	dir, dirErr := os.Readlink(p.proc("cwd"))
	status, statusErr := os.ReadFile(p.proc("status"))
	_, ids, _ := strings.Cut(string(status), "\nUid:")
	var other int
	_, idErr := fmt.Sscanf(ids, "%d %d %d %d\nGid: %d", &p.owner.UID, &other, &other, &other, &p.owner.GID)
	p.program = strings.TrimSuffix(program, " (deleted)")
	p.dir = dir
	p.environ = p.readList("environ")
	return errors.Join(programErr, dirErr, statusErr, idErr)
}

// stop lets the process finish its requests, and returns once it has exited. restart starts it again, in the background.
func (p *process) stop() (restart func() error, err error) {
	log, _ := os.Readlink(p.proc("fd/2")) // without one, the output is discarded
	logInfo, _ := os.Stat(p.proc("fd/2"))
	if err := syscall.Kill(p.pid, syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
		return nil, fmt.Errorf("stop process %d: %w", p.pid, err)
	}
	_ = syscall.Kill(p.pid, syscall.SIGCONT) // its shell may have suspended it
	for p.isRunning() {
		time.Sleep(pollInterval)
	}
	return func() error {
		cmd := &exec.Cmd{Path: p.program, Args: p.args, Dir: p.dir, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
		for _, variable := range p.environ {
			if isSetting(variable) || !strings.HasPrefix(variable, "RHUMB_") || strings.HasPrefix(variable, home.Variable+"=") {
				cmd.Env = append(cmd.Env, variable) // not those with which rhumb restart has passed its sockets
			}
		}
		if p.owner.UID != os.Geteuid() {
			cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(p.owner.UID), Gid: uint32(p.owner.GID)}
		}
		if out, err := os.OpenFile(log, os.O_WRONLY|os.O_APPEND|syscall.O_NOCTTY, 0); err == nil {
			defer func() { _ = out.Close() }()
			if info, err := out.Stat(); err == nil && os.SameFile(info, logInfo) {
				cmd.Stdout, cmd.Stderr = out, out
			}
		}
		if err := cmd.Start(); err != nil {
			return fmt.Errorf("start rhumb %s again: %w", p.command(), err)
		}
		return cmd.Process.Release()
	}, nil
}

// isRunning reports whether a thread is left, which may still have the files and ports. A process that its parent has not
// collected yet has one entry, in the state Z.
func (p *process) isRunning() bool {
	status, err := os.ReadFile(p.proc("status"))
	text := string(status)
	return err == nil && (!strings.Contains(text, "\nState:\tZ") || !strings.Contains(text, "\nThreads:\t1\n"))
}
