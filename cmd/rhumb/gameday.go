package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/cmd/internal/drill/rehearsal"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
	"github.com/rhumb-lb/rhumb/simulations/report"
)

// targetRun holds the flags for running a drill against a real fleet (a game day).
type targetRun struct {
	op        issuer
	canary    canary
	options   gameday.Options
	confirmed bool
}

func (r *targetRun) flags(cmd *cobra.Command) {
	r.op.daemon = &adminclient.Options{}
	f := cmd.Flags()
	f.StringVar(&r.op.daemon.Address, "target", "", "run against the real fleet whose director has this admin `address`: https://HOST:PORT, or IP:PORT on this host")
	addCredentialFlags(f, r.op.daemon)
	r.op.addIdentityFlags(cmd)
	r.canary.flags(cmd)
	f.DurationVar(&r.options.Every, "every", 200*time.Millisecond, "`interval` between canary requests")
	f.Float64Var(&r.options.Abort, "abort", 0.2, "roll back if more than this `fraction` of the last 20 canary requests fail")
	f.BoolVar(&r.confirmed, "yes", false, "apply the drill to the target instead of doing a dry run")
}

// run runs d's single drill against the target, or does a dry run without --yes.
func (r *targetRun) run(cmd *cobra.Command, d *drillRun) error {
	if len(d.Drills) != 1 || d.isLive || len(d.compare) > 0 || d.Seeds > 1 || d.stage.Scale > 0 {
		return badInput{errors.New("--target takes one drill and cannot be combined with --live, --compare, --seeds or --scale")}
	}
	return withClient(r.op.daemon, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error { return r.rehearse(cmd, c, d) })(cmd, nil)
}

func (r *targetRun) rehearse(cmd *cobra.Command, c *adminclient.Client, d *drillRun) (err error) {
	o := r.options
	o.Drill = rehearsal.WithDrains(d.Drills[0])
	o.Say = func(s string) { cmd.PrintErrln(s) }
	if err := gameday.Can(o.Drill); err != nil {
		return badInput{err}
	}
	fleet := newRealFleet(&r.op, cmd, c, o.Drill.For)
	if err := fleet.readKeys(cmd.Context()); err != nil {
		return err
	}
	if !r.confirmed {
		return dryRun(cmd, fleet, o.Drill)
	}
	if o.Every <= 0 {
		return badInput{fmt.Errorf("--every %s: must be positive", o.Every)}
	}
	operator, err := r.op.signer(cmd)
	if err != nil {
		return err
	}
	if o.Ask, err = r.canary.newSender(r.op.fleet); err != nil {
		return badInput{err}
	}
	zone, err := fleet.survey(cmd.Context())
	if err != nil {
		return err
	}
	result, found, err := rehearsal.Run(cmd.Context(), fleet, operator.Cert.Name, o)
	if result == nil {
		return err
	}
	found.Fleet = zone
	d.answer = found
	runs := []report.Run{{Drill: o.Drill, Result: result}}
	if slices.ContainsFunc(o.Drill.Timeline, func(f simulations.Fault) bool { return f.Do == simulations.Drain }) {
		err = errors.Join(err, found.Err()) // weights alone do not ask whether the fleet survives
	}
	return errors.Join(err, d.write(cmd, runs), failures(runs))
}

// dryRun prints each step of a drill with the reasons to refuse it, and the last copies that it would not test.
func dryRun(cmd *cobra.Command, fleet rehearsal.Fleet, d *simulations.Drill) error {
	out := lines{}
	for _, f := range d.Timeline {
		predicted, err := fleet.Forecast(cmd.Context(), rehearsal.OrdersAt(d, f.At))
		if err != nil {
			return err
		}
		out = append(out, fmt.Sprintf("after %s: %s", f.At, &f))
		if refusal := predicted.Refusal(d); refusal != nil {
			for reason := range strings.SplitSeq(refusal.Error(), "\n") {
				out = append(out, "  would be rejected at current load: "+reason)
			}
		}
		for _, c := range predicted.LastCopies(f.Region) {
			out = append(out, fmt.Sprintf("  would not be tested: only %s serves %s (%s)", c.Region, c.What, drillverdict.AcceptFlag(c.Name)))
		}
		for _, s := range predicted.Unproven {
			out = append(out, "  "+s)
		}
	}
	out = append(out, fmt.Sprintf("it ends after %s, and needs requests for each of its models from clients that follow the directors", d.For))
	return show(cmd, append(out, "dry run: nothing was changed or tested; add --yes to run the drill"))
}
