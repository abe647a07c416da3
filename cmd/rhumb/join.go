package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/reload"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/invite"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

func newJoin() *cobra.Command {
	var backends []string
	var recovers bool
	cmd := &cobra.Command{
		Use:   "join INVITATION",
		Short: "Join a fleet with an invitation",
		Long: `Make this machine's private keys, and get its certificates and settings from the
machine that runs rhumb invite. Then start it with rhumb service install, or with
rhumb run. If INVITATION is -, it is read from standard input.

The files are in member/ under $RHUMB_HOME, by default ~/.local/state/rhumb, or
under /var/lib/rhumb for a service. Put your own settings in agent.own.yaml and
director.own.yaml there. If rhumb serve has run here, the first join puts its
settings into agent.own.yaml, and its backends are the default for --backend.

Joining again renews the certificates and updates the settings and API keys. Your
edits to the generated files are kept too; an update moves them to the own files.
If an edit contradicts an update, the update is written to FILE.new and the
command exits with 1.`,
		Example: "  rhumb join eu-west@192.0.2.10:7948/CODE --backend http://localhost:8000",
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return runJoin(cmd, args[0], backends, recovers) },
	}
	cmd.Flags().StringArrayVar(&backends, "backend", nil, "`URL` of one of the region's inference servers; can be repeated")
	cmd.Flags().BoolVar(&recovers, "recover", false, "move this machine, with its usage, to the new CA of rhumb init --recover")
	return cmd
}

func runJoin(cmd *cobra.Command, text string, backends []string, recovers bool) error {
	if text == "-" {
		text, _ = bufio.NewReader(io.LimitReader(cmd.InOrStdin(), 4<<10)).ReadString('\n') // Parse rejects a partial line
	}
	invitation, err := invite.Parse(text)
	if err != nil {
		return badInput{err}
	}
	if err := checkBackendFlags(backends); err != nil {
		return badInput{err}
	}
	dir, err := home.JoinedDir()
	if err != nil {
		return badInput{err}
	}
	before := loadMember(dir)
	member := home.MemberIn(filepath.Dir(dir))
	isFirst := scaffold.JoinedAs(dir) == ""
	var grown *home.Grown
	if isFirst {
		err = member.AsOwner(func() (err error) {
			grown, err = readEarlierSettings(dir)
			return err
		})
		if err != nil {
			return badInput{err}
		}
	}
	pods := backends
	if len(pods) == 0 && grown != nil {
		pods = grown.Backends
	}
	hadPods := home.IsFile(filepath.Join(dir, scaffold.PodsFile))
	var labels []string
	if agent := before["agent"]; agent != nil {
		labels = mapSlice(agent.Zone.Names, func(n config.ServiceName) string { return n.Name })
	}
	join := scaffold.Join{
		Dir: dir, Name: invitation.Name, Pins: invitation.Pins, Backends: pods, Labels: labels, DNSAddresses: nameServerAddresses(),
		Redeem: func(request []byte) ([]byte, error) { return invitation.Redeem(cmd.Context(), request) },
	}
	if recovers {
		if isAnyListening(cmd.Context(), before) {
			return errors.New("--recover: this machine's daemons are running; stop rhumb run first, and use the same invitation again")
		}
		join.Recover = func(seed *changeset.Batch) error { return backup.CheckSeed(dir, seed) }
	}
	var machine scaffold.Machine
	var result *scaffold.Result
	err = member.AsOwner(func() (err error) {
		if machine, result, err = join.Run(); err == nil && recovers {
			err = backup.SetAsideSigned(dir, time.Now())
		}
		return err
	})
	if err != nil {
		return err
	}
	out := joined{Zone: result.Spec.Zone, Roles: machine.Roles(), Dir: dir, Again: len(before) > 0, Edited: result.Edited, Moved: result.Moved, Unused: result.Unused, stopped: recovers}
	out.Conflicts = result.Conflicts
	if machine.Region == nil && len(backends) > 0 {
		out.Warnings = append(out.Warnings, "--backend has no effect, because this machine is not a region")
	}
	if home.ServeIsRunning() {
		out.Warnings = append(out.Warnings, "rhumb serve is running; stop it before you start rhumb run, which can then take over its usage; rhumb service install does both")
	}
	out.NoPods = machine.Region != nil && len(pods) == 0 && !hadPods
	var cfg *config.Config
	err = member.AsOwner(func() (err error) {
		if isFirst && machine.Region != nil {
			if err := out.keepSettings(grown, pods); err != nil {
				return err
			}
			if err := out.restoreRules(result.Rules); err != nil {
				return err
			}
		}
		cfg, err = out.inspect(machine, before, result.Seed)
		return err
	})
	if err == nil {
		err = out.saveContext(cfg)
	}
	if err != nil {
		return err
	}
	if err := show(cmd, out); err != nil {
		return err
	}
	return conflictError(mapSlice(out.Conflicts, func(name string) string { return filepath.Join(dir, name) }))
}

func isAnyListening(ctx context.Context, daemons map[string]*config.Config) bool {
	for _, cfg := range daemons {
		if isListening(ctx, cfg.Admin.Listen) {
			return true
		}
	}
	return false
}

// loadMember returns the valid configurations in a joined machine's directory, by daemon.
func loadMember(dir string) map[string]*config.Config {
	all := map[string]*config.Config{}
	for _, daemon := range []string{"agent", "director"} {
		if cfg, err := config.Load(filepath.Join(dir, daemon+".yaml"), config.Source{SkipFiles: true}); err == nil {
			all[daemon] = cfg
		}
	}
	return all
}

// nameServerAddresses returns the addresses on which a director must listen if a local resolver, such as
// systemd-resolved, has port 53 of a loopback address. Otherwise it returns nil, which means all.
func nameServerAddresses() []netip.Addr {
	resolvConf, _ := os.ReadFile("/etc/resolv.conf") // without the file, no local resolver is known
	if localResolver.Match(resolvConf) {
		return interfaceAddresses()
	}
	return nil
}

var localResolver = regexp.MustCompile(`(?m)^nameserver\s+(127\.|::1\s)`)

// joined is the output of rhumb join.
type joined struct {
	Zone  string `json:"zone"`
	Roles string `json:"roles"`
	Dir   string `json:"directory"`
	// Again is set if the machine had joined before. Restart then lists the changes that a running
	// daemon cannot apply.
	Again    bool     `json:"again"`
	Restart  []string `json:"restart,omitempty"`
	NoPods   bool     `json:"no_pods,omitempty"`
	Edited   []string `json:"edited,omitempty"`
	Moved    []string `json:"moved,omitempty"`
	Unused   []string `json:"unused,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Kept is the file that has got the settings of rhumb serve.
	Kept string `json:"kept_settings,omitempty"`
	// Conflicts are the edited files that were not updated.
	Conflicts []string `json:"conflicts,omitempty"`

	stopped bool // the daemons are known not to run
}

// inspect checks the machine's new files, and compares them with the earlier configurations. It returns that of the machine's
// director or, without one, its agent.
func (j *joined) inspect(machine scaffold.Machine, before map[string]*config.Config, seed *changeset.Batch) (cfg *config.Config, err error) {
	for _, daemon := range machine.Daemons() {
		if cfg, err = config.Load(filepath.Join(j.Dir, daemon+".yaml"), config.Source{}); err != nil {
			return nil, fmt.Errorf("this machine has joined, but its configuration needs a correction:\n%w", err)
		}
		if seed != nil {
			if err := backup.SeedMember(cfg, filepath.Dir(j.Dir), seed); err != nil {
				return nil, fmt.Errorf("save the fleet's keys and routes: %w; do not start this machine before it has joined again", err)
			}
		}
		if old := before[daemon]; old != nil {
			_, restart := reload.Diff(old, cfg)
			j.Restart = append(j.Restart, restart...)
		} else if j.Again {
			j.Restart = append(j.Restart, "the new "+daemon)
		}
	}
	j.Restart = slices.Compact(slices.Sorted(slices.Values(j.Restart)))
	return cfg, nil
}

// saveContext points the admin commands at a daemon.
func (j *joined) saveContext(cfg *config.Config) error {
	state := filepath.Dir(j.Dir)
	c := home.Context{Source: "join", Admin: []string{cfg.Admin.Listen}, TokenFile: cfg.Admin.TokenFile}
	// On the machine that ran rhumb init, overrides stay signed with the fleet's operator certificate.
	if old, err := home.LoadContextIn(state); err == nil && home.SameContent(old.Fleet, cfg.Fleet.CAFile) {
		c.Operator, c.Fleet = old.Operator, old.Fleet
	}
	if cfg.Admin.TLS.CertFile != "" {
		j.Warnings = append(j.Warnings, "the admin API uses TLS, so the stored context was left as it is")
		return nil
	}
	return c.SaveIn(state)
}

// String reports the result and the next step.
func (j joined) String() string {
	text := formatWarnings(j.Warnings) + fmt.Sprintf("Joined %s as %s. Files are in %s.\n", j.Zone, j.Roles, j.Dir)
	if j.Kept != "" {
		text += "The settings of rhumb serve are now in " + j.Kept + ".\n"
	}
	if len(j.Edited) > 0 {
		text += "Kept your edits in " + strings.Join(j.Edited, ", ") + ".\n"
	}
	for _, name := range j.Moved {
		text += fmt.Sprintf("Moved your edits of %s to %s, which joins leave alone. The edited file is now %[1]s%[3]s.\n", name, settingsfile.Own(name), scaffold.EditedSuffix)
	}
	for _, name := range j.Unused {
		text += fmt.Sprintf("Delete %s and restart, because this machine has lost that role.\n", shell.Word(filepath.Join(j.Dir, name)))
	}
	if j.NoPods {
		text += "List the region's inference servers in " + scaffold.PodsFile + " there.\n"
	}
	daemon, start, restart := "rhumb run", "rhumb run, or as a service: rhumb service install", "Restart rhumb run."
	if filepath.Dir(j.Dir) == home.ServiceDir {
		daemon, start, restart = "the service", "rhumb service install", "Run systemctl restart rhumb."
	}
	switch {
	case len(j.Conflicts) > 0:
		return text + "The update is incomplete until you have merged " + strings.Join(j.Conflicts, ".new and ") + ".new."
	case j.stopped || !j.Again:
		return text + "Start it: " + start
	case len(j.Restart) > 0:
		return text + restart + " Until then it applies none of the changes, because of " + strings.Join(j.Restart, ", ") + "."
	default:
		return text + "If " + daemon + " is running, it loads the changes within four seconds."
	}
}
