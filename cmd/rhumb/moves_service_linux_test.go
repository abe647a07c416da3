package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/service"
)

// This file runs the code of rhumb service for [TestMovesLoseNothing] in a directory, because the command would change this machine.

// testService is a machine's systemd. It only keeps books, and [mover.launch] starts the daemon.
type testService struct {
	*service.Machine
	mover           *mover
	machine         *testMachine
	origin          string // the machine's state directory without the service
	active, enabled map[string]bool
}

// toggleService installs or uninstalls a machine's service, and leaves the machine stopped.
func (m *mover) toggleService(machine *testMachine) {
	m.stop(machine)
	if s := m.services[machine]; s != nil {
		m.count("uninstall")
		_, err := s.Uninstall(m.t.Context())
		m.must(err)
		machine.home = s.origin
		delete(m.services, machine)
		return
	}
	m.count("install")
	root := machine.home + "-root"
	s := &testService{mover: m, machine: machine, origin: machine.home, active: map[string]bool{}, enabled: map[string]bool{}}
	s.Machine = &service.Machine{System: s, Root: root, StateDir: root + "/var/lib/rhumb", Executable: root + "/rhumb", Say: func(string) {}}
	for _, dir := range []string{"/run/systemd/system", "/etc/systemd/system", "/usr/bin", "/usr/local/bin"} {
		m.must(os.MkdirAll(root+dir, 0o700))
	}
	writeText(m.t, s.Executable, "the program")
	m.services[machine] = s
	if !m.isFleet() {
		defer s.standIn()()
	}
	s.install()
}

// standIn starts a process that looks like the gateway, whose real daemon is a part of the test's process. It is a shell that
// has the gateway's command line and state directory, and runs a script named serve.
func (s *testService) standIn() (collect func()) {
	m := s.mover
	writeText(m.t, "serve", "echo started; read line\n")
	open, err := os.Create(filepath.Join(s.origin, "stand-in"))
	m.must(err)
	defer open.Close()
	cmd := exec.CommandContext(m.t.Context(), "sh", strings.Fields(m.serveLine)...)
	cmd.Env, cmd.ExtraFiles = []string{}, []*os.File{open}
	_, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	m.must(errors.Join(inErr, outErr, cmd.Start()))
	_, err = out.Read(make([]byte, 16))
	m.must(err)
	return func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
}

func (s *testService) install() {
	_, err := s.Install(s.mover.t.Context(), service.Request{StateDirs: []string{s.origin}, Parse: parseDaemonFlags})
	s.mover.must(err)
	s.machine.home = s.StateDir
}

func (s *testService) Run(_ context.Context, command ...string) (string, error) {
	switch verb, unit := command[1], command[len(command)-1]; verb {
	case "start", "stop":
		s.active[unit] = verb == "start"
	case "enable", "disable":
		s.enabled[unit] = verb == "enable"
		s.active[unit] = s.active[unit] && !slices.Contains(command, "--now")
	case "is-active", "is-enabled":
		if verb == "is-active" && !s.active[unit] || verb == "is-enabled" && !s.enabled[unit] {
			return "", errors.New("exit status 1")
		}
	}
	return "", nil
}

func (*testService) Account() (service.Owner, error) {
	return service.Owner{UID: os.Geteuid(), GID: os.Getegid()}, nil
}

func (*testService) Serves(context.Context, *config.Config) error { return nil }
