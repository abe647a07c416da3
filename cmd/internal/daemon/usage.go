package daemon

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// This file chooses where a daemon keeps its usage if the operator has not.

// The settings that choose another place, or none.
const (
	agentSetting    = "agent.usage.file or $RHUMB_AGENT_USAGE_FILE"
	directorSetting = "director.state_file or $RHUMB_DIRECTOR_STATE_FILE"
)

// defaultUsageFile returns the usage file of the agent that file configures. The name keeps the agents of one state
// directory apart, as the names of their routes and changes do.
func defaultUsageFile(cfg *config.Config, file string) (string, error) {
	a := cfg.Agent
	if member := filepath.Dir(file); filepath.Base(member) == home.MemberName && scaffold.JoinedAs(member) != "" {
		return filepath.Join(member, home.UsageName), nil // where backups look for it
	}
	if a.StateFile != "" {
		return a.StateFile + "." + home.UsageName, nil
	}
	dir, err := home.Dir()
	owner := crc32.ChecksumIEEE([]byte(absolute(cmp.Or(cfg.Fleet.AnyCAFile(), file))))
	name := strings.ReplaceAll(fmt.Sprintf("agent-%08x-%s_%s.jsonl", owner, a.Region, a.Name), "/", "_")
	return filepath.Join(dir, name), err
}

// defaultTotalsDir is like [defaultUsageFile] for the totals of a director, whose certificate is its own.
func defaultTotalsDir(cfg *config.Config) (string, error) {
	dir, err := home.Dir()
	owner := crc32.ChecksumIEEE([]byte(absolute(cfg.Fleet.CertFile)))
	return filepath.Join(dir, fmt.Sprintf("director-%08x%s", owner, totals.DirectorSuffix)), err
}

// CheckUsage returns an error if a daemon that file configures has nowhere to keep its usage. It creates nothing.
func CheckUsage(cfg *config.Config, file string) error {
	if cfg.Agent != nil && cfg.NeedsUsageFile() {
		if err := checkCreatable(defaultUsageFile(cfg, file)); err != nil {
			return errNoUsage(err, agentSetting)
		}
	}
	if cfg.Director != nil && cfg.NeedsTotalsDir() {
		return errNoUsage(checkCreatable(defaultTotalsDir(cfg)), directorSetting)
	}
	return nil
}

// checkCreatable returns err, or else an error if this user cannot create path with its parents.
func checkCreatable(path string, err error) error {
	if err != nil {
		return err
	}
	dir := filepath.Dir(path)
	for home.IsAbsent(dir) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	const writeAndSearch = 3 // W_OK and X_OK of access(2)
	if err := syscall.Access(dir, writeAndSearch); err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	return nil
}

// errNoUsage adds the remedies to cause, unless that is nil.
func errNoUsage(cause error, setting string) error {
	if cause == nil {
		return nil
	}
	return fmt.Errorf("cannot keep usage across restarts in the state directory, which $%s selects: %w.\n"+
		"To keep it only in memory, set %s to off", home.Variable, cause, setting)
}

// prepareUsage remembers path as the daemon's place for usage, and creates its directory. It uses the disk only at the
// start, so that a failed one cannot hold up a reload.
func (k *daemonEnv) prepareUsage(path string, err error) error {
	if k.usagePath != "" {
		return nil
	}
	if err := checkCreatable(path, err); err != nil {
		return err
	}
	k.usagePath = path
	return os.MkdirAll(filepath.Dir(path), 0o700)
}

// keepUsage gives an agent its default files.
func (k *daemonEnv) keepUsage(cfg *config.Config, o *agent.Options) error {
	if !cfg.NeedsUsageFile() {
		return nil
	}
	err := k.prepareUsage(defaultUsageFile(cfg, k.file))
	stored := config.Agent{StateFile: cfg.Agent.StateFile, Usage: config.Usage{File: k.usagePath}}
	o.Usage.File, o.StateFile = k.usagePath, stored.CountsFile()
	return errNoUsage(err, agentSetting)
}

// keepTotals gives a director its default directory.
func (k *daemonEnv) keepTotals(cfg *config.Config, o *node.Options) error {
	if !cfg.NeedsTotalsDir() {
		return nil
	}
	err := k.prepareUsage(defaultTotalsDir(cfg))
	o.TotalsDir = k.usagePath
	return errNoUsage(err, directorSetting)
}
