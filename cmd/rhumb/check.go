package main

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/director/shadow"
	"github.com/rhumb-lb/rhumb/dnsserver/delegation"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
)

func newCheck() *cobra.Command {
	return newGroup("check", "Check configuration, DNS, regions and backends", newCheckConfig(), newCheckAnswers(), newCheckDelegation(), newCheckFleet(), newCheckRegions(),
		newCheckBackends())
}

func newCheckConfig() *cobra.Command {
	src := config.Source{Environ: os.Environ()}
	var prints bool
	var backends []string
	var policy string
	cmd := &cobra.Command{
		Use:   "config FILE",
		Short: "Validate a configuration file",
		Long: `Validate a configuration file with the checks that a daemon runs at startup,
including RHUMB_ environment variables and the certificates, keys, zone file and
databases it references. Listen addresses are not bound, so a port that is in
use is not detected. Root checks a file in /etc/rhumb or /var/lib/rhumb with the
rights of the service's account.

Prints "FILE: ok (agent)" on success. Otherwise prints every error with its line
and a remedy, and exits with 2. Warns of likely mistakes and upcoming problems,
such as a CNAME without its final dot or a certificate that expires soon.

It also fails if a gateway would not start because other machines could use it
without a key, or because it has nowhere to keep usage. Run it before an upgrade.

If a daemon on this machine runs with FILE, also says whether it needs a restart
to apply the edits, warns of models that it leaves out, and fails if its saved
keys or routes do not load.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			v := checkResult{File: args[0]}
			if generated, isOwn := settingsfile.Generated(v.File); isOwn && !home.IsAbsent(v.File) && !home.IsAbsent(generated) {
				v.File = generated // own settings are only a part of a configuration
			}
			src.Warn = func(p strict.Problem) { v.Warnings = append(v.Warnings, p) }
			if len(backends) > 0 {
				src.Set = append(src.Set, "agent.backends="+strings.Join(backends, ","))
			}
			if policy != "" {
				src.Set = append(src.Set, "policy_file="+absolute(policy))
			}
			cfg, account, err := loadAsDaemon(v.File, src)
			if err == nil && policy != "" && src.SkipFiles {
				err = checkPolicyAlone(cfg)
			}
			if err != nil {
				return v.reportErrors(cmd, err)
			}
			v.OK, v.Roles = true, cfg.Roles()
			if !src.SkipFiles {
				v.Running = daemon.FindPending(cmd.Context(), v.File, cfg)
			}
			if p := v.Running; p != nil && p.StateError != "" {
				v.OK = false
				return v.reportErrors(cmd, fmt.Errorf("%s is valid, but the running rhumb %s can neither reload nor restart: %s", v.File, p.Command, p.StateError))
			}
			if err := v.checkStart(cfg, keyRule(cmd), len(backends) > 0, !src.SkipFiles && account == ""); err != nil {
				v.OK = false
				return v.reportErrors(cmd, fmt.Errorf("%s: %w", v.File, err))
			}
			if p := v.Running; p != nil && p.LeftOut != "" && !v.warnsOf(p.LeftOut) {
				v.Warnings = append(v.Warnings, strict.Problem{Source: v.File, What: "in the running rhumb " + p.Command + ", " + p.LeftOut, Remedy: roster.ExcessRemedy})
			}
			if prints {
				v.Settings = cfg.Effective()
			}
			return show(cmd, v)
		},
	}
	cmd.Flags().StringArrayVar(&src.Set, "set", nil, "override a setting with `path=value`; can be repeated")
	cmd.Flags().StringArrayVar(&src.Models, "model", nil, "warn if a static record hides this `model`, in addition to those in the state file; can be repeated")
	cmd.Flags().StringArrayVar(&backends, "backend", nil, "a `URL` that rhumb serve gets with this flag; can be repeated")
	cmd.Flags().BoolVar(&prints, "print", false, "also print the settings that apply, with defaults and overrides")
	cmd.Flags().BoolVar(&src.SkipFiles, "skip-files", false, "do not read the files that the configuration references")
	cmd.Flags().StringVar(&policy, "policy", "", "check this `file` in place of policy_file; with --skip-files, every key in it must work by itself")
	cmd.Flags().Bool(requireKeysFlag, false, "the value of this flag with which the daemon runs")
	return cmd
}

// checkStart applies the rules by which a daemon refuses to start, or to replace a running one. hasBackends means that
// --backend was given, and isOwner that the daemon would have this user's state directory.
func (v checkResult) checkStart(cfg *config.Config, rule home.KeyRule, hasBackends, isOwner bool) error {
	hasKeys := home.ServeHasKeys()
	isServe := cfg.IsStandalone() && (hasBackends || hasKeys || filepath.Base(v.File) == "serve.yaml")
	if p := v.Running; p != nil {
		isServe = cfg.IsStandalone() && p.Command == home.Serve
		if p.RequireKeys != nil && rule == home.KeysOnceCreated {
			rule = home.KeysIfFound
			if *p.RequireKeys {
				rule = home.KeysAlways
			}
		}
	}
	if isServe {
		if address := cfg.Agent.Auth.Unguarded(cfg.Agent.Listen); address != "" && v.Running != nil && rule == home.KeysOnceCreated && !hasKeys {
			return daemon.ErrWouldClose(address)
		}
		return nil
	}
	if err := daemon.CheckAgentKeys(cfg, rule); err != nil || !isOwner {
		return err
	}
	return daemon.CheckUsage(cfg, v.File)
}

// loadAsDaemon loads a configuration with the rights of the daemon that would read it. account is set if those are another user's.
func loadAsDaemon(file string, src config.Source) (cfg *config.Config, account string, err error) {
	account, err = home.AsReaderOf(file, func() (err error) {
		if cfg, err = config.Load(file, src); err == nil && !src.SkipFiles {
			err = checkPolicyFile(cfg, src.Warn)
		}
		return err
	})
	if err != nil && account != "" {
		return nil, account, fmt.Errorf("%w\nchecked as the user %s, who runs the service", err, account)
	}
	return cfg, account, err
}

// checkResult is the output of rhumb check config.
type checkResult struct {
	File     string           `json:"file"`
	OK       bool             `json:"ok"`
	Roles    []string         `json:"roles,omitempty"`
	Problems []strict.Problem `json:"problems,omitempty"`
	Warnings []strict.Problem `json:"warnings,omitempty"`
	Settings config.Values    `json:"settings,omitempty"`
	Running  *daemon.Pending  `json:"running,omitempty"`
}

// warnsOf reports whether a warning already has the given text.
func (v checkResult) warnsOf(text string) bool {
	return slices.ContainsFunc(v.Warnings, func(p strict.Problem) bool { return p.What == text })
}

// String formats the result for a valid file, with any warnings first.
func (v checkResult) String() string {
	var b strings.Builder
	b.WriteString(formatWarnings(mapSlice(v.Warnings, strict.Problem.String)))
	if v.Settings != nil {
		b.WriteString(v.Settings.String() + "# ")
	}
	fmt.Fprintf(&b, "%s: ok (%s)", v.File, strings.Join(v.Roles, ", "))
	if v.Running != nil {
		fmt.Fprintf(&b, "; the running rhumb %s %s", v.Running.Command, describePending(v.Running))
	}
	return b.String()
}

func describePending(p *daemon.Pending) string {
	needs := "needs a restart for " + strings.Join(p.NeedRestart, ", ")
	switch {
	case p.Error != "":
		return "cannot load it: " + strings.ReplaceAll(p.Error, "\n", "; ")
	case len(p.NeedRestart) == 0:
		return "needs no restart"
	case p.Command == home.Serve:
		return needs + "; run rhumb restart"
	default:
		return needs
	}
}

// reportErrors prints the warnings and, with -o json, the problems. It returns err as a usage
// error, so the problems always appear on stderr too.
func (v checkResult) reportErrors(cmd *cobra.Command, err error) error {
	cmd.PrintErr(formatWarnings(mapSlice(v.Warnings, strict.Problem.String)))
	var problems strict.Problems
	if hasDetails := errors.As(err, &problems) || v.Running != nil; hasDetails && wantsJSON(cmd) {
		v.Problems = problems
		if err := show(cmd, v); err != nil {
			return err
		}
	}
	return badInput{err}
}

func newCheckAnswers() *cobra.Command {
	var host string
	var resolver netip.AddrPort
	cmd := &cobra.Command{
		Use: "answers [NAME]", Args: cobra.MaximumNArgs(1),
		Short: "Compare an existing DNS name's answers with a director's",
		Long: `Compare the current DNS answers for NAME with a director's, for clients in each
country. Use it before delegating the name, or to see what has changed. The
resolver must forward EDNS Client Subnet; otherwise all countries get the same
answer.

Without NAME, print the latest comparison from a director in shadow mode
(director.shadow).`,
	}
	daemon := addAdminFlags(cmd)
	cmd.Flags().StringVar(&host, "host", "", "`label` in the director's zone that will replace NAME (default: the zone apex)")
	cmd.Flags().TextVar(&resolver, "resolver", netip.MustParseAddrPort("8.8.8.8:53"), "`ADDRESS:PORT` of the resolver to query")
	cmd.RunE = withClient(daemon, func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
		var predicted shadow.Answers
		if len(args) == 0 {
			if cmd.Flags().Changed("host") || cmd.Flags().Changed("resolver") {
				return badInput{errors.New("--host and --resolver require NAME; in shadow mode they are set in director.shadow")}
			}
			if err := c.Get(cmd.Context(), "/api/v1/shadow", &predicted); err != nil {
				return err
			}
			return show(cmd, &predicted)
		}
		if err := c.Get(cmd.Context(), "/api/v1/answers?host="+url.QueryEscape(host), &predicted); err != nil {
			return err
		}
		bar := newBar(cmd.ErrOrStderr())
		bar.setLine(fmt.Sprintf("querying %s for %d client locations", resolver, len(predicted.Cells)))
		err := predicted.Ask(cmd.Context(), shadow.Question{Name: args[0], Servers: []netip.AddrPort{resolver}})
		bar.clear()
		if err != nil {
			return err
		}
		return show(cmd, &predicted)
	})
	return cmd
}

func newCheckDelegation() *cobra.Command {
	var file, parent string
	var o delegation.Options
	cmd := &cobra.Command{
		Use: "delegation [ZONE]", Args: cobra.MaximumNArgs(1),
		Short: "Verify the zone's delegation and print the records its parent needs",
		Long: `Query the parent zone's name servers and every director over UDP and TCP, and
compare NS records, glue, serials, DNSSEC keys, DS records and clocks. Exits
with 1 on any error.

Give either ZONE or --config. With --config, the parent must list the name
servers in that file. If a director's admin API is reachable, the regions' TLS
certificates are checked too.`,
	}
	daemon := addAdminFlags(cmd)
	cmd.Flags().StringVar(&file, "config", "", "a director's configuration `file`")
	cmd.Flags().StringVar(&parent, "parent", "", "`ADDRESS:PORT` of a parent zone name server (default: looked up)")
	cmd.Flags().TextVar(&o.Resolver, "resolver", netip.MustParseAddrPort("8.8.8.8:53"), "`ADDRESS:PORT` of the resolver used to find the parent's name servers")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := setDelegationTarget(&o, file, parent, args); err != nil {
			return badInput{err}
		}
		regionsErr := addDelegationRegions(cmd, &o, daemon)
		report, err := delegation.Check(cmd.Context(), o)
		if err != nil {
			return badInput{err}
		}
		if regionsErr != nil {
			report.Findings = append(report.Findings, delegation.Finding{Grade: delegation.Warning, What: "skipped the regions' certificates: " + regionsErr.Error(), Do: "set --admin to a director's admin API"})
		}
		if err := show(cmd, report); err != nil || report.Errors() == 0 {
			return err
		}
		return fmt.Errorf("%s: %d errors found", report.Zone, report.Errors())
	}
	return cmd
}

// setDelegationTarget sets the zone, its name servers and its parent from the command line.
func setDelegationTarget(o *delegation.Options, file, parent string, args []string) (err error) {
	if parent != "" {
		at, err := netip.ParseAddrPort(parent)
		if err != nil {
			return fmt.Errorf("--parent %s: must be ADDRESS:PORT, such as 192.0.2.1:53", parent)
		}
		o.Parents = []netip.AddrPort{at}
	}
	if (file == "") == (len(args) == 0) {
		return errors.New("specify exactly one of ZONE and --config")
	}
	if file == "" {
		o.Zone = args[0]
		return nil
	}
	cfg, err := config.Load(file, config.Source{Environ: os.Environ(), SkipFiles: true})
	if err != nil {
		return err
	}
	o.Zone = cfg.Zone.Name
	for _, ns := range cfg.Zone.NS {
		server := delegation.Server{Name: ns.Name + "." + o.Zone, Addrs: ns.Addresses}
		if ns.Outside() {
			server = delegation.Server{Name: ns.Name} // has no glue records, so its addresses are looked up
		}
		o.Servers = append(o.Servers, server)
	}
	return nil
}

// addDelegationRegions fetches the regions' endpoints from a director and adds them to o.
func addDelegationRegions(cmd *cobra.Command, o *delegation.Options, daemon *adminclient.Options) error {
	if _, err := applyContext(cmd, daemon); err != nil {
		return err
	}
	c, err := adminclient.New(*daemon)
	if err != nil {
		return err
	}
	trusted, err := trustPrivateCA("", "")
	if err != nil {
		return err
	} else if trusted != nil {
		o.Roots = trusted.RootCAs
	}
	all, err := c.Regions(cmd.Context())
	for _, r := range all {
		if r.State != "draining" || r.Heard != "not" { // a drained region may be shut down
			o.Regions = append(o.Regions, delegation.Region{Name: r.ID, URLs: r.Endpoints})
		}
	}
	return err
}
