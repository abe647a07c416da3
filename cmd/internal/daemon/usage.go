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
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// This file chooses where an agent without agent.usage.file keeps its usage and its keys' counts.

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
	owner := crc32.ChecksumIEEE([]byte(absolute(cmp.Or(cfg.Fleet.CAFile, file))))
	name := strings.ReplaceAll(fmt.Sprintf("agent-%08x-%s_%s.jsonl", owner, a.Region, a.Name), "/", "_")
	return filepath.Join(dir, name), err
}

// CheckAgentUsage returns an error if the agent that file configures has nowhere to keep its usage. It creates nothing.
func CheckAgentUsage(cfg *config.Config, file string) error {
	if !cfg.NeedsUsageFile() {
		return nil
	}
	usage, err := defaultUsageFile(cfg, file)
	if err != nil {
		return errNoUsage(err)
	}
	dir := filepath.Dir(usage)
	for home.IsAbsent(dir) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	const writeAndSearch = 3 // W_OK and X_OK of access(2)
	if err := syscall.Access(dir, writeAndSearch); err != nil {
		return errNoUsage(fmt.Errorf("%s: %w", dir, err))
	}
	return nil
}

func errNoUsage(cause error) error {
	return fmt.Errorf("cannot keep usage across restarts in the state directory, which $%s selects: %w.\n"+
		"To keep it only in memory, set agent.usage.file or $RHUMB_AGENT_USAGE_FILE to off", home.Variable, cause)
}

// keepUsage gives o its default files. It checks the disk only at the start, so that a failed one cannot hold up a reload.
func (k *daemonEnv) keepUsage(cfg *config.Config, o *agent.Options) error {
	if !cfg.NeedsUsageFile() {
		return nil
	}
	if k.usageFile == "" {
		if err := CheckAgentUsage(cfg, k.file); err != nil {
			return err
		}
		k.usageFile, _ = defaultUsageFile(cfg, k.file) // it has just succeeded
		if err := os.MkdirAll(filepath.Dir(k.usageFile), 0o700); err != nil {
			return errNoUsage(err)
		}
	}
	stored := config.Agent{StateFile: cfg.Agent.StateFile, Usage: config.Usage{File: k.usageFile}}
	o.Usage.File, o.StateFile = k.usageFile, stored.CountsFile()
	return nil
}
