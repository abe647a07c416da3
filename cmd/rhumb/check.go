package main

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/smoketest"
	"github.com/rhumb-lb/rhumb/director/today"
	"github.com/rhumb-lb/rhumb/dnsserver/delegation"
)

func newCheck() *cobra.Command {
	return newGroup("check", "Find mistakes before they are live", newCheckConfig(), newCheckAnswers(), newCheckDelegation(), newCheckRegions())
}

func newCheckConfig() *cobra.Command {
	src := config.Source{Environ: os.Environ()}
	cmd := &cobra.Command{
		Use:   "config FILE",
		Short: "Check a configuration file as the daemon would read it",
		Long: `Check a configuration file as the daemon would read it, with the RHUMB_
variables of this environment, and the files that it names: certificates, keys,
databases. Prints "FILE: ok (agent)", or every mistake with its line and what to
do, and exits with 2. Of what will be wrong soon, such as a certificate that
expires within 14 days, it warns.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			v := verdict{File: args[0]}
			src.Warn = func(p config.Problem) { v.Warnings = append(v.Warnings, p) }
			cfg, err := config.Load(v.File, src)
			if err != nil {
				return v.refuse(cmd, err)
			}
			v.OK, v.Roles = true, cfg.Roles()
			return show(cmd, v)
		},
	}
	cmd.Flags().StringArrayVar(&src.Set, "set", nil, "set one `path=value` over the file; can be repeated")
	cmd.Flags().BoolVar(&src.SkipFiles, "skip-files", false, "don't look at the files that the configuration names")
	return cmd
}

// verdict is what a check found.
type verdict struct {
	File     string           `json:"file"`
	OK       bool             `json:"ok"`
	Roles    []string         `json:"roles,omitempty"`
	Problems []config.Problem `json:"problems,omitempty"`
	Warnings []config.Problem `json:"warnings,omitempty"`
}

// String is the line for a file without mistakes, with the warnings before it.
func (v verdict) String() string {
	var b strings.Builder
	for _, p := range v.Warnings {
		fmt.Fprintf(&b, "warning: %v\n", p)
	}
	fmt.Fprintf(&b, "%s: ok (%s)", v.File, strings.Join(v.Roles, ", "))
	return b.String()
}

// refuse reports a file's mistakes: as JSON on the output if asked for, always
// as text beside the exit code.
func (v verdict) refuse(cmd *cobra.Command, err error) error {
	for _, p := range v.Warnings {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %v\n", p)
	}
	var problems config.Problems
	if errors.As(err, &problems) && cmd.Flag("output").Value.String() == "json" {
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
		Short: "Compare what DNS answers for a name today with what a director would",
		Long: `Compare what DNS answers for a name today with what a director would, for clients in
each country: before the name is delegated to it, or to see what has changed. Who the
clients are the resolver is told by EDNS client subnet; one that does not pass that on
is answered alike for all. Without NAME it shows what a director that only compares
(director.shadow) has found last.`,
	}
	daemon := askFlags(cmd)
	cmd.Flags().StringVar(&host, "host", "", "`label` in the director's zone that is to take the place of NAME; the zone itself without it")
	cmd.Flags().TextVar(&resolver, "resolver", netip.MustParseAddrPort("8.8.8.8:53"), "`ADDRESS:PORT` of whom to ask")
	cmd.RunE = asking(daemon, func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
		var would today.Answers
		if len(args) == 0 {
			if cmd.Flags().Changed("host") || cmd.Flags().Changed("resolver") {
				return badInput{errors.New("--host and --resolver are for a NAME; a shadow has its own in its configuration")}
			}
			if err := c.Get(cmd.Context(), "/api/v1/shadow", &would); err != nil {
				return err
			}
			return show(cmd, &would)
		}
		if err := c.Get(cmd.Context(), "/api/v1/answers?host="+url.QueryEscape(host), &would); err != nil {
			return err
		}
		bar := newBar(cmd.ErrOrStderr())
		bar.say(fmt.Sprintf("asking %s for clients in %d places", resolver, len(would.Cells)))
		err := would.Ask(cmd.Context(), today.Question{Name: args[0], Servers: []netip.AddrPort{resolver}})
		bar.clear()
		if err != nil {
			return err
		}
		return show(cmd, &would)
	})
	return cmd
}

func newCheckDelegation() *cobra.Command {
	var file, parent string
	var o delegation.Options
	cmd := &cobra.Command{
		Use: "delegation [ZONE]", Args: cobra.MaximumNArgs(1),
		Short: "Find out whether the world reaches the zone, and what to enter at its parent",
		Long: `Find out whether the world reaches the zone, and what to enter at its parent: asks the
parent zone's name servers and every director, by UDP and TCP, and compares name servers, glue,
serials, DNSSEC keys with DS records, and clocks. Name the zone, or by --config a director's file,
whose name servers then are what the parent must have. If a director's admin API is reached, the
regions' certificates are looked at, too. Exits with 1 if something is wrong.`,
	}
	daemon := askFlags(cmd)
	cmd.Flags().StringVar(&file, "config", "", "a director's configuration `file`")
	cmd.Flags().StringVar(&parent, "parent", "", "`ADDRESS:PORT` of a name server of the parent zone; else they are asked for")
	cmd.Flags().TextVar(&o.Resolver, "resolver", netip.MustParseAddrPort("8.8.8.8:53"), "`ADDRESS:PORT` of whom to ask for them")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := delegated(&o, file, parent, args); err != nil {
			return badInput{err}
		}
		unseen := regionsOf(cmd, &o, daemon)
		report, err := delegation.Check(cmd.Context(), o)
		if err != nil {
			return badInput{err}
		}
		if unseen != nil {
			report.Findings = append(report.Findings, delegation.Finding{Grade: delegation.Warning, What: "the regions' certificates were not looked at: " + unseen.Error(), Do: "name a director's admin API by --admin"})
		}
		if err := show(cmd, report); err != nil || report.Errors() == 0 {
			return err
		}
		return fmt.Errorf("%s: %d errors", report.Zone, report.Errors())
	}
	return cmd
}

// delegated fills in what the command line says of the zone.
func delegated(o *delegation.Options, file, parent string, args []string) (err error) {
	if parent != "" {
		at, err := netip.ParseAddrPort(parent)
		if err != nil {
			return fmt.Errorf("--parent %s: write ADDRESS:PORT, like 192.0.2.1:53", parent)
		}
		o.Parents = []netip.AddrPort{at}
	}
	if (file == "") == (len(args) == 0) {
		return errors.New("name either the zone or a director's file by --config")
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
		o.Servers = append(o.Servers, delegation.Server{Name: ns.Name + "." + o.Zone, Addrs: ns.Addresses})
	}
	return nil
}

// regionsOf asks a director for the regions.
func regionsOf(cmd *cobra.Command, o *delegation.Options, daemon *adminclient.Options) error {
	c, err := adminclient.New(*daemon)
	if err != nil {
		return err
	}
	var all []struct {
		ID        string   `json:"id"`
		Endpoints []string `json:"endpoints"`
	}
	err = c.Get(cmd.Context(), "/api/v1/regions", &all)
	for _, r := range all {
		o.Regions = append(o.Regions, delegation.Region{Name: r.ID, URLs: r.Endpoints})
	}
	return err
}

func newCheckRegions() *cobra.Command {
	var o smoketest.Options
	var key, metrics string
	cmd := &cobra.Command{
		Use: "regions ZONE", Args: cobra.ExactArgs(1),
		Short: "Ask each region for one token of each of its models, the whole way that clients go",
		Long: `Ask each region for one token of each of its models, one after the other, the whole way that
clients go who are redirected to REGION.route.ZONE: name, connection, TLS, key, first token. What
regions there are, and which models each has, a director says. Exits with 1 if one fails,
so that it can run every few minutes and alarm; -o json has how long each step took.`,
	}
	daemon := askFlags(cmd)
	cmd.Flags().StringVar(&o.Scheme, "scheme", "https", "how the gateways listen: http or https")
	cmd.Flags().Uint16Var(&o.Port, "port", 0, "their `port`; else the scheme's own")
	cmd.Flags().StringVar(&key, "key-file", "", "`file` with an API key")
	cmd.Flags().StringVar(&metrics, "metrics", "", "leave the results for Prometheus, too: in a `file` that its node exporter reads, or at the URL of a Pushgateway")
	cmd.Flags().TextVar(&o.Resolver, "resolver", netip.AddrPort{}, "`ADDRESS:PORT` of whom to ask for names; else the system's")
	cmd.RunE = asking(daemon, func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
		if o.Zone = args[0]; key != "" {
			text, err := os.ReadFile(key)
			if err != nil {
				return badInput{err}
			}
			o.Key = strings.TrimSpace(string(text))
		}
		var known regionList
		if err := c.Get(cmd.Context(), "/api/v1/regions", &known); err != nil {
			return err
		}
		all := smoketest.Trials{}
		for _, r := range known {
			for _, m := range r.Models {
				all = append(all, o.Make(cmd.Context(), r.ID, m.Name))
			}
		}
		if len(all) == 0 {
			return errors.New("nothing was asked: the director knows no region with a model")
		}
		var left error
		if metrics != "" {
			left = all.Leave(cmd.Context(), metrics)
		}
		if err := show(cmd, all); err != nil || all.Failed() == 0 {
			return errors.Join(left, err)
		}
		return errors.Join(left, fmt.Errorf("%d of %d failed", all.Failed(), len(all)))
	})
	return cmd
}
