// Package service turns the installation in a state directory into a systemd service, and back.
//
// install.go has the steps and their undoing. process.go finds and stops the daemon that a terminal has started,
// settings.go turns its flags and variables into files, mirror.go supplies the files that it cannot open, and move.go moves the
// state directory.
package service

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/deploy/release/debian"
)

// The units that this package manages.
const (
	MemberUnit = "rhumb"
	ServeUnit  = "rhumb-serve"
)

// Paths below [Machine.Root].
const (
	configDir     = "/etc/rhumb"
	serveFile     = configDir + "/serve.yaml"
	recordFile    = configDir + "/service.json"
	mirrorDir     = configDir + "/mirror" // see [config.MirrorDir]
	unitDir       = "/etc/systemd/system"
	packagedUnits = "/usr/lib/systemd/system"
	unitBinary    = "/usr/bin/rhumb"
	localBinary   = "/usr/local/bin/rhumb"
	systemdDir    = "/run/systemd/system"
)

// System is what the package asks of the operating system, apart from files and processes.
type System interface {
	// Run runs one of systemd's commands, and returns its output.
	Run(ctx context.Context, command ...string) (string, error)
	// Account returns the services' account.
	Account() (Owner, error)
	// Serves returns nil if the daemon with the given configuration can serve a client.
	Serves(ctx context.Context, cfg *config.Config) error
}

// Owner is an account.
type Owner struct {
	UID int `json:"uid"`
	GID int `json:"gid"`
}

func ownerOf(info fs.FileInfo) Owner {
	stat := info.Sys().(*syscall.Stat_t)
	return Owner{UID: int(stat.Uid), GID: int(stat.Gid)}
}

// Machine is where the service runs.
type Machine struct {
	System
	// Root precedes the paths of the units, the binary and /etc/rhumb. Only tests set it.
	Root string
	// StateDir is the services' state directory.
	StateDir string
	// Hidden are the directories that the units hide from the service.
	Hidden []string
	// Executable is this program.
	Executable string
	// Patience is how long a daemon that has started may take to serve.
	Patience time.Duration
	// Say reports progress.
	Say func(line string)
}

// Local returns this machine.
func Local(say func(string)) (*Machine, error) {
	executable, err := os.Executable()
	return &Machine{
		System: local{}, StateDir: home.ServiceDir, Executable: executable, Patience: 90 * time.Second, Say: say,
		Hidden: []string{"/home", "/root", "/run/user", "/tmp", "/var/tmp"},
	}, err
}

type local struct{}

func (local) Run(ctx context.Context, command ...string) (string, error) {
	out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		return text, fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, text)
	}
	return text, nil
}

func (local) Account() (Owner, error) {
	account, err := user.Lookup("rhumb")
	if err != nil {
		return Owner{}, err
	}
	uid, uidErr := strconv.Atoi(account.Uid)
	gid, gidErr := strconv.Atoi(account.Gid)
	return Owner{UID: uid, GID: gid}, errors.Join(uidErr, gidErr)
}

func (local) Serves(ctx context.Context, cfg *config.Config) error { return Serves(ctx, cfg) }

func (m *Machine) path(name string) string { return m.Root + name }

func (m *Machine) systemctl(ctx context.Context, args ...string) error {
	_, err := m.Run(ctx, append([]string{"systemctl"}, args...)...)
	return err
}

func (m *Machine) isActive(ctx context.Context, unit string) bool {
	return m.systemctl(ctx, "is-active", unit) == nil
}

func (m *Machine) isEnabled(ctx context.Context, unit string) bool {
	return m.systemctl(ctx, "is-enabled", unit) == nil
}

// lock fails unless systemd runs, and keeps other runs of this package out until the caller closes the result.
func (m *Machine) lock() (*os.File, error) {
	dir, err := os.Open(m.path(systemdDir))
	if err != nil {
		return nil, errors.New("this machine does not run systemd; have its service manager start rhumb serve or rhumb run")
	}
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		_ = dir.Close()
		return nil, fmt.Errorf("another rhumb service command is running: %w", err)
	}
	return dir, nil
}

// createAccount returns the services' account, which it creates as the package would.
func (m *Machine) createAccount(ctx context.Context) (Owner, error) {
	line, _ := debian.Files.ReadFile("sysusers.conf") // embedded files can always be read
	if _, err := m.Run(ctx, "systemd-sysusers", "--inline", strings.TrimSpace(string(line))); err != nil {
		return Owner{}, err
	}
	return m.Account()
}

// record is what [Machine.Uninstall] must undo. It is not in the state directory, which the service can write.
type record struct {
	// Origin is where the state directory was, if it has been moved, and Owner whose it was. Name is its path as
	// daemons know it, which may lead through links.
	Origin string `json:"origin,omitempty"`
	Name   string `json:"name,omitempty"`
	Owner  Owner  `json:"owner"`
	// Units are those that did not come with the package.
	Units []string `json:"units,omitempty"`
	// Mirrored holds the owner of each file that has a mirror, by its path.
	Mirrored map[string]int `json:"mirrored,omitempty"`
}

func (m *Machine) readRecord() (r record, err error) {
	text, err := os.ReadFile(m.path(recordFile))
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return r, fmt.Errorf("read %s: %w", m.path(recordFile), err)
	}
	return r, nil
}

func (m *Machine) unitFile(unit string) string {
	if filepath.Ext(unit) == "" {
		unit += ".service"
	}
	return filepath.Join(m.path(unitDir), unit)
}

func isInside(file, dir string) bool { return strings.HasPrefix(file+"/", dir+"/") }
