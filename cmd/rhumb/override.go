package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

const overridesPath = "/api/v1/overrides"

// issuer is who gives the fleet an order, and how.
type issuer struct {
	daemon    *adminclient.Options
	as, fleet string
	reason    string
	hold      time.Duration
	force     bool
}

// newOrder makes a command that says one thing. read makes it of the arguments.
func newOrder(use, short, long string, args cobra.PositionalArgs, read func([]string) (override.Override, error)) (*cobra.Command, *issuer) {
	op := &issuer{}
	cmd := &cobra.Command{
		Use: use, Short: short, Long: long, Args: args,
	}
	op.daemon = askFlags(cmd)
	cmd.RunE = asking(op.daemon, func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
		o, err := read(args)
		if err != nil {
			return badInput{fmt.Errorf("rhumb %s: %w", cmd.Name(), err)}
		}
		said, err := op.say(cmd, c, o)
		if err != nil {
			return err
		}
		return show(cmd, said)
	})
	op.signs(cmd)
	cmd.Flags().StringVar(&op.reason, "reason", "", "`text` explaining the override (required unless removing one)")
	return cmd, op
}

// signs adds the flags that say whose word it is.
func (op *issuer) signs(cmd *cobra.Command) {
	cmd.Flags().StringVar(&op.as, "as", "", "sign as operator `NAME`, using NAME.pem and NAME.key from rhumb keygen operator")
	cmd.Flags().StringVar(&op.fleet, "fleet", "", "the fleet's certificate `file` (default fleet.pem beside NAME.pem)")
}

// holds adds the flag of words that hold for a time.
func (op *issuer) holds(cmd *cobra.Command) {
	cmd.Flags().DurationVar(&op.hold, "for", 24*time.Hour, "`duration` until the override expires, at most 744h")
	cmd.Flags().BoolVar(&op.force, "force", false, "apply even if regions would be overloaded")
}

// say signs the word as an answer to all that the director knows, and hands it in.
func (op *issuer) say(cmd *cobra.Command, c *adminclient.Client, o override.Override) (*said, error) {
	if op.as == "" {
		return nil, badInput{fmt.Errorf("rhumb %s: --as NAME is required; create NAME.pem and NAME.key with rhumb keygen operator NAME", cmd.Name())}
	}
	id, err := op.identity()
	if err != nil {
		return nil, badInput{fmt.Errorf("--as %s: %w", op.as, err)}
	}
	var standing override.Standing
	if err := c.Get(cmd.Context(), overridesPath, &standing); err != nil {
		return nil, err
	}
	o.Owner, o.Reason = id.Cert.Name, op.reason
	out := &said{Ends: []override.Override{}}
	o, ends := standing.Answer(o, time.Now())
	out.Ends = append(out.Ends, ends...)
	if o.Lifts && o.Seen == 0 {
		return nil, badInput{fmt.Errorf("rhumb %s: no matching override to remove; see rhumb overrides", cmd.Name())}
	}
	if !o.Lifts {
		o.Expires = o.At.Time().Add(op.hold)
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
	err = c.Get(cmd.Context(), overridesPath, &standing)
	for i, l := range standing.Lost {
		if l.Owner == o.Owner && l.At == o.At {
			out.Lost = &standing.Lost[i]
		}
	}
	return out, err
}

func (op *issuer) identity() (*fleet.Identity, error) {
	name := strings.TrimSuffix(op.as, ".pem")
	if op.fleet == "" {
		op.fleet = filepath.Join(filepath.Dir(name), "fleet.pem")
	}
	roots, err := fleet.LoadRoots(op.fleet)
	if err != nil {
		return nil, fmt.Errorf("%w (set the CA certificate with --fleet)", err)
	}
	id, err := fleet.LoadIdentity(name+".pem", name+".key", roots, time.Now())
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w; create the certificate and key with rhumb keygen operator", err)
	}
	return id, err
}

// said is a word that the fleet has taken, what ended with it, and what still goes
// before it.
type said struct {
	override.Override
	Ends []override.Override `json:"ends"`
	Lost *override.Lost      `json:"lost,omitempty"`
}

// String tells a person what holds now.
func (s *said) String() string {
	var b strings.Builder
	if s.Lifts {
		fmt.Fprintf(&b, "done: %s", s.Override.String())
	} else {
		fmt.Fprintf(&b, "%s, until %s", s.Override.String(), s.Expires.Local().Format(moment))
	}
	for _, o := range s.Ends {
		if !o.Lifts {
			fmt.Fprintf(&b, "\nends: %s, since %s, %s", o.String(), o.At.Time().Local().Format(moment), o.By())
		}
	}
	if s.Lost != nil {
		fmt.Fprintf(&b, "\nbut it has no effect: %s, since %s, %s (%s)", s.Lost.To.String(), s.Lost.To.At.Time().Local().Format(moment), s.Lost.To.By(), s.Lost.Why)
	}
	return b.String()
}

func newDrain() *cobra.Command {
	var over time.Duration
	cmd, op := newOrder("drain REGION", "Stop routing new clients to a region",
		`Stop routing new clients to a region. Running requests finish, and clients with
cached DNS answers are still served. --over reduces traffic gradually. --wait
blocks until the region is idle, or fails after --timeout; the region stays
drained either way.`, cobra.ExactArgs(1), func(args []string) (override.Override, error) {
			return ofRegion(override.Override{Do: override.Drain, Over: over})(args)
		})
	op.holds(cmd)
	cmd.Flags().DurationVar(&over, "over", 0, "reduce traffic to zero over this `duration`, such as 10m")
	wait := cmd.Flags().Bool("wait", false, "wait until the region is idle")
	timeout := cmd.Flags().Duration("timeout", 10*time.Minute, "maximum `time` for --wait")
	say := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := say(cmd, args); err != nil || !*wait {
			return err
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), *timeout)
		defer cancel()
		return asking(op.daemon, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
			return awaitEmpty(ctx, cmd, c, args[0])
		})(cmd, args)
	}
	return cmd
}

func newUndrain() *cobra.Command {
	cmd, _ := newOrder("undrain REGION", "End a region's drain", "", cobra.ExactArgs(1),
		ofRegion(override.Override{Do: override.Drain, Lifts: true}))
	return cmd
}

// lookEvery is how often a region is looked at while it empties: as often as it speaks.
const lookEvery = 500 * time.Millisecond

// awaitEmpty waits until a drained region has neither requests nor clients who can still
// come by an answer of before the drain. It fails as soon as the drain has ended.
func awaitEmpty(ctx context.Context, cmd *cobra.Command, c *adminclient.Client, region string) error {
	var plan struct {
		TTL float64 `json:"ttl_ms"`
	}
	if err := c.Get(ctx, "/api/v1/plan", &plan); err != nil {
		return err
	}
	expired := time.Now().Add(time.Duration(plan.TTL * float64(time.Millisecond)))
	progress := newBar(cmd.ErrOrStderr())
	defer progress.clear()
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	var unsure error // why it is not known what the region has left, if it is not
	left, ends := 0, ""
	for {
		var standing override.Standing
		said, err := regionOf(ctx, c, region)
		if err == nil {
			left, _ = said.load()
			ends = said.ends(time.Now())
			err = c.Get(ctx, overridesPath, &standing)
		}
		if begins := standing.Weighed(regions.ID(region)); err == nil && begins != nil && begins.Do == override.Drain { // --over
			expired = time.Now().Add(time.Duration(plan.TTL * float64(time.Millisecond)))
		} else if err == nil && standing.Drained(regions.ID(region)) == nil {
			return fmt.Errorf("%s is no longer drained: the drain was removed before the region was empty", region)
		}
		if err == nil && left == 0 && time.Now().After(expired) {
			return nil
		}
		if ctx.Err() == nil {
			unsure = err
		}
		more := ""
		if time.Now().Before(expired) {
			more = ", new ones may arrive until " + expired.Format(time.TimeOnly)
		}
		progress.say(fmt.Sprintf("%s: %d requests left%s%s", region, left, more, ends))
		select {
		case <-tick.C:
		case <-ctx.Done():
			if unsure != nil {
				return fmt.Errorf("%s is drained, but its remaining load is unknown: %w", region, unsure)
			}
			if left == 0 {
				return fmt.Errorf("%s is drained and idle, but clients with cached DNS answers may arrive until %s", region, expired.Format(time.TimeOnly))
			}
			return fmt.Errorf("%s is drained, but not empty: %d requests left%s; rhumb status shows when they are done", region, left, ends)
		}
	}
}

// ofRegion reads a word on the region that is named.
func ofRegion(o override.Override) func([]string) (override.Override, error) {
	return func(args []string) (override.Override, error) {
		o.Region = regions.ID(args[0])
		return o, o.Region.Validate()
	}
}

func newWeight() *cobra.Command {
	cmd, op := newOrder("weight REGION PERCENT", "Reduce a region's traffic to a percentage of its planned share",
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
			o := override.Override{Do: override.Weight, Weight: regions.Permille(percent*10 + 0.5)}
			if o.Weight == regions.Whole {
				o.Weight, o.Lifts = 0, true
			}
			return ofRegion(o)(args)
		})
	op.holds(cmd)
	return cmd
}

func newFreeze(lifts bool) *cobra.Command {
	use, short, long := "freeze", "Freeze the traffic plan, except for failover",
		`Freeze the traffic plan, so that load no longer shifts clients. The plan still
changes when a region fails, drains or recovers.`
	if lifts {
		use, short, long = "unfreeze", "Resume load-based planning", ""
	}
	cmd, op := newOrder(use, short, long, cobra.NoArgs, func([]string) (override.Override, error) {
		return override.Override{Do: override.Freeze, Lifts: lifts}, nil
	})
	if !lifts {
		op.holds(cmd)
	}
	return cmd
}

// pinned reads what is pinned: clients by an address or block, else a model.
func pinned(name string) override.Override {
	o := override.Override{Do: override.Pin}
	if p, err := netip.ParsePrefix(name); err == nil {
		o.Clients = p.Masked()
	} else if a, err := netip.ParseAddr(name); err == nil {
		o.Clients = regions.Unit(a)
	} else {
		o.Model = regions.ModelName(name)
	}
	return o
}

func newPin() *cobra.Command {
	cmd, op := newOrder("pin CLIENTS|MODEL REGION", "Pin a client network or a model to one region",
		`Route a client network (203.0.113.0/24) or a model (llama) to one region, as
long as no other region is healthier. A network pin takes precedence over a
model pin.`, cobra.ExactArgs(2),
		func(args []string) (override.Override, error) { return ofRegion(pinned(args[0]))(args[1:]) })
	op.holds(cmd)
	return cmd
}

func newUnpin() *cobra.Command {
	cmd, _ := newOrder("unpin CLIENTS|MODEL", "Remove a pin", "", cobra.ExactArgs(1), func(args []string) (override.Override, error) {
		o := pinned(args[0])
		o.Lifts = true
		return o, nil
	})
	return cmd
}

func newOverrides() *cobra.Command {
	cmd := &cobra.Command{
		Use: "overrides", Short: "List active and superseded overrides", Args: cobra.NoArgs,
	}
	cmd.RunE = asking(askFlags(cmd), func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
		var s standing
		if err := c.Get(cmd.Context(), overridesPath, &s); err != nil {
			return err
		}
		return show(cmd, s)
	})
	return cmd
}

// standing is what holds, for people.
type standing struct{ override.Standing }

// String is a table of what holds, and one of what lost.
func (s standing) String() string {
	if len(s.Holds)+len(s.Lost) == 0 {
		return "no active overrides"
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "ACTIVE\tBY\tSINCE\tUNTIL\tREASON")
	for _, o := range s.Holds {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", o.String(), o.Owner, o.At.Time().Local().Format(moment), o.Expires.Local().Format(moment), o.Reason)
	}
	if len(s.Lost) > 0 {
		fmt.Fprintln(w, "\t\t\t\t\nSUPERSEDED\tBY\tSINCE\tWINNER\tREASON")
	}
	for _, l := range s.Lost {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s by %s\t%s\n", l.Override.String(), l.Owner, l.At.Time().Local().Format(moment), l.To.String(), l.To.Owner, l.Why)
	}
	_ = w.Flush() // into memory
	return strings.TrimRight(b.String(), "\n")
}
