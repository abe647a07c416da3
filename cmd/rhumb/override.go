package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const overridesPath = "/api/v1/overrides"

// issuer signs and submits overrides on behalf of an operator.
type issuer struct {
	daemon    *adminclient.Options
	as, fleet string
	reason    string
	expiry    time.Duration
	force     bool
}

// newOverrideCommand returns a command that submits an override. The read function builds the
// override from the command's arguments.
func newOverrideCommand(use, short, long string, args cobra.PositionalArgs, read func([]string) (override.Override, error)) (*cobra.Command, *issuer) {
	op := &issuer{}
	cmd := &cobra.Command{
		Use: use, Short: short, Long: long, Args: args,
	}
	op.daemon = addAdminFlags(cmd)
	cmd.RunE = withClient(op.daemon, func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
		o, err := read(args)
		if err != nil {
			return badInput{fmt.Errorf("rhumb %s: %w", cmd.Name(), err)}
		}
		warnings := unprovenDrain(cmd.Context(), c, o)
		result, err := op.submit(cmd, c, o)
		if err != nil {
			return err
		}
		cmd.PrintErr(terminalWarnings(warnings))
		return show(cmd, result)
	})
	op.addIdentityFlags(cmd)
	cmd.Flags().StringVar(&op.reason, "reason", "", "`text` explaining the override (required unless removing one)")
	return cmd, op
}

// addIdentityFlags adds the flags that select the operator's certificate.
func (op *issuer) addIdentityFlags(cmd *cobra.Command) {
	stringFromEnv(cmd.Flags(), &op.as, "as", "RHUMB_OPERATOR", "", "sign as operator `NAME`, using NAME.pem and NAME.key from rhumb keygen operator")
	stringFromEnv(cmd.Flags(), &op.fleet, "fleet", "RHUMB_FLEET", "", "the fleet's certificate `file` (default: fleet.pem beside NAME.pem, or else in fleet/keys)")
}

// addCreateFlags adds the flags that apply when creating an override but not when removing one.
func (op *issuer) addCreateFlags(cmd *cobra.Command) {
	cmd.Flags().DurationVar(&op.expiry, "expires", day, "`lifetime` of the override, at most 31d")
	cmd.Flags().BoolVar(&op.force, "force", false, "apply even if regions would be overloaded")
}

// submit fetches the director's current overrides so that o can supersede the matching ones, then
// signs and posts o.
func (op *issuer) submit(cmd *cobra.Command, c *adminclient.Client, o override.Override) (*overrideResult, error) {
	id, err := op.signer(cmd)
	if err != nil {
		return nil, err
	}
	var active override.Standing
	if err := c.Get(cmd.Context(), overridesPath, &active); err != nil {
		return nil, err
	}
	o.Owner, o.Reason = id.Cert.Name, op.reason
	out := &overrideResult{Ends: []override.Override{}}
	o, ends := active.Answer(o, time.Now())
	out.Ends = append(out.Ends, ends...)
	if o.Lifts && o.Seen == 0 {
		return nil, badInput{fmt.Errorf("rhumb %s: no matching override to remove; see rhumb overrides", cmd.Name())}
	}
	if !o.Lifts {
		o.Expires = o.At.Time().Add(op.expiry)
	}
	if err := o.Validate(); err != nil {
		return nil, badInput{fmt.Errorf("rhumb %s: %w", cmd.Name(), err)}
	}
	record, err := trust.SignOverride(id, o)
	if err != nil {
		return nil, badInput{fmt.Errorf("--as %s: %w", op.as, err)}
	}
	in := map[string]any{"cert": id.Cert.DER, "record": record, "force": op.force}
	if err := c.Post(cmd.Context(), overridesPath, in, &out.Override); err != nil {
		return nil, err
	}
	err = c.Get(cmd.Context(), overridesPath, &active)
	for i, l := range active.Lost {
		if l.Owner == o.Owner && l.At == o.At {
			out.Lost = &active.Lost[i]
		}
	}
	return out, err
}

// signer returns the operator's identity, or a usage error.
func (op *issuer) signer(cmd *cobra.Command) (*fleet.Identity, error) {
	if op.as == "" {
		return nil, badInput{fmt.Errorf("%s: --as NAME is required; create NAME.pem and NAME.key with rhumb keygen operator NAME", cmd.CommandPath())}
	}
	id, err := op.identity()
	if err != nil {
		return nil, badInput{fmt.Errorf("--as %s: %w", op.as, err)}
	}
	return id, nil
}

// fleetCertOf returns the CA certificate beside an operator's files, or else the one with which rhumb keygen would have signed them.
func fleetCertOf(operator string) string {
	beside := scaffold.KeysOf(operator).FleetCert()
	ofInit := scaffold.Dir(home.DefaultFleetDir).Keys().FleetCert()
	if home.IsAbsent(beside) && !home.IsAbsent(ofInit) {
		return ofInit
	}
	return beside
}

func (op *issuer) identity() (*fleet.Identity, error) {
	name := strings.TrimSuffix(op.as, ".pem")
	op.fleet = cmp.Or(op.fleet, fleetCertOf(name))
	roots, err := fleet.LoadRoots(op.fleet)
	if err != nil {
		return nil, fmt.Errorf("%w (set the CA certificate with --fleet)", err)
	}
	// The members decide whether an issuer may certify an operator.
	id, err := fleet.LoadIdentity(name+".pem", name+".key", roots.WithIssuerOperators(true), time.Now())
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w; create the certificate and key with rhumb keygen operator", err)
	}
	return id, err
}

// overrideResult is an accepted override, the overrides it replaced, and the one that takes
// precedence over it, if any.
type overrideResult struct {
	override.Override
	Ends []override.Override `json:"ends"`
	Lost *override.Lost      `json:"lost,omitempty"`
}

// String describes the override and its effect.
func (s *overrideResult) String() string {
	var b strings.Builder
	if s.Lifts {
		fmt.Fprintf(&b, "done: %s", s.Override.String())
	} else {
		fmt.Fprintf(&b, "%s, until %s", s.Override.String(), s.Expires.Local().Format(timeLayout))
	}
	for _, o := range s.Ends {
		if !o.Lifts {
			fmt.Fprintf(&b, "\nends: %s, since %s, %s", o.String(), o.At.Time().Local().Format(timeLayout), o.By())
		}
	}
	if s.Lost != nil {
		fmt.Fprintf(&b, "\nbut it has no effect: %s, since %s, %s (%s)", s.Lost.To.String(), s.Lost.To.At.Time().Local().Format(timeLayout), s.Lost.To.By(), s.Lost.Why)
	}
	return b.String()
}

// ofRegion returns a parser that sets o.Region from the first argument.
func ofRegion(o override.Override) func([]string) (override.Override, error) {
	return func(args []string) (override.Override, error) {
		o.Region = core.RegionID(args[0])
		return o, o.Region.Validate()
	}
}

func newWeight() *cobra.Command {
	cmd, op := newOverrideCommand("weight REGION PERCENT", "Reduce a region's traffic to a percentage of its planned share",
		`Reduce a region's traffic to a percentage of its planned share, such as 50%. At
0% it receives clients only when no other region can take them. 100% removes the
override.`, cobra.ExactArgs(2),
		func(args []string) (override.Override, error) {
			percent, err := strconv.ParseFloat(strings.TrimSuffix(args[1], "%"), 64)
			if err != nil || !(percent >= 0 && percent <= 100) {
				return override.Override{}, fmt.Errorf("weight %q: want 0%% to 100%%", args[1])
			}
			if percent > 0 && percent < 1 && !strings.HasSuffix(args[1], "%") {
				return override.Override{}, fmt.Errorf("weight %s is ambiguous: write %s%% or %g%%", args[1], args[1], percent*100)
			}
			o := override.Override{Do: override.Weight, Weight: core.Permille(percent*10 + 0.5)}
			if o.Weight == core.Whole {
				o.Weight, o.Lifts = 0, true
			}
			return ofRegion(o)(args)
		})
	op.addCreateFlags(cmd)
	return cmd
}

func newFreeze(remove bool) *cobra.Command {
	use, short, long := "freeze", "Freeze the traffic plan, except for failover",
		`Freeze the traffic plan, so that load no longer shifts clients. The plan still
changes when a region fails, drains or recovers.`
	if remove {
		use, short, long = "unfreeze", "Resume load-based planning", ""
	}
	cmd, op := newOverrideCommand(use, short, long, cobra.NoArgs, func([]string) (override.Override, error) {
		return override.Override{Do: override.Freeze, Lifts: remove}, nil
	})
	if !remove {
		op.addCreateFlags(cmd)
	}
	return cmd
}

// parsePinTarget interprets name as a client prefix or address, or else as a model name.
func parsePinTarget(name string) override.Override {
	o := override.Override{Do: override.Pin}
	if p, err := netip.ParsePrefix(name); err == nil {
		o.Clients = p.Masked()
	} else if a, err := netip.ParseAddr(name); err == nil {
		o.Clients = core.Unit(a)
	} else {
		o.Model = core.ModelName(name)
	}
	return o
}

func newPin() *cobra.Command {
	cmd, op := newOverrideCommand("pin CLIENTS|MODEL REGION", "Pin a client network or a model to one region",
		`Route a client network (203.0.113.0/24) or a model (llama) to one region, as
long as no other region is healthier. A network pin takes precedence over a
model pin.`, cobra.ExactArgs(2),
		func(args []string) (override.Override, error) { return ofRegion(parsePinTarget(args[0]))(args[1:]) })
	op.addCreateFlags(cmd)
	return cmd
}

func newUnpin() *cobra.Command {
	cmd, _ := newOverrideCommand("unpin CLIENTS|MODEL", "Remove a pin", "", cobra.ExactArgs(1), func(args []string) (override.Override, error) {
		o := parsePinTarget(args[0])
		o.Lifts = true
		return o, nil
	})
	return cmd
}

func newOverrides() *cobra.Command {
	cmd := &cobra.Command{
		Use: "overrides", Short: "List active and superseded overrides", Args: cobra.NoArgs,
	}
	cmd.RunE = showFrom[overrideList](addAdminFlags(cmd), overridesPath)
	return cmd
}

// overrideList is the output of rhumb overrides.
type overrideList struct{ override.Standing }

// String formats the active and the superseded overrides as tables.
func (s overrideList) String() string {
	if len(s.Holds)+len(s.Lost) == 0 {
		return "no active overrides"
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "ACTIVE\tBY\tSINCE\tUNTIL\tREASON")
	for _, o := range s.Holds {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", o.String(), o.Owner, o.At.Time().Local().Format(timeLayout), o.Expires.Local().Format(timeLayout), o.Reason)
	}
	if len(s.Lost) > 0 {
		fmt.Fprintln(w, "\t\t\t\t\nSUPERSEDED\tBY\tSINCE\tWINNER\tREASON")
	}
	for _, l := range s.Lost {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s by %s\t%s\n", l.Override.String(), l.Owner, l.At.Time().Local().Format(timeLayout), l.To.String(), l.To.Owner, l.Why)
	}
	_ = w.Flush() // a strings.Builder cannot fail
	return strings.TrimRight(b.String(), "\n")
}
