package main

import (
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/rehearsal"
	"github.com/rhumb-lb/rhumb/director/adminapi"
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
	if !r.confirmed {
		return dryRun(cmd, c, o.Drill)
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
	fleet := newRealFleet(&r.op, cmd, c)
	zone, err := fleet.survey(cmd.Context())
	if err != nil {
		return err
	}
	result, found, err := rehearsal.Run(cmd.Context(), fleet, o)
	if result == nil {
		return err
	}
	found.Fleet = zone
	found.Method = fmt.Sprintf("Tried on the real fleet by %s.", operator.Cert.Name)
	d.answer = found
	runs := []report.Run{{Drill: o.Drill, Result: result}}
	return errors.Join(err, d.write(cmd, runs), failures(runs))
}

// dryRun prints each step of a drill and any overload that the director predicts for it.
func dryRun(cmd *cobra.Command, c *adminclient.Client, d *simulations.Drill) error {
	out := lines{}
	for _, f := range d.Timeline {
		q := url.Values{}
		for _, g := range d.Timeline { // collect the steps active at f.At
			switch {
			case g.At > f.At || g.For > 0 && f.At >= g.At+g.For:
			case g.Do == simulations.Weight:
				q.Add("weight", fmt.Sprintf("%s=%d", g.Region, g.Share))
			default:
				q.Add("drain", string(g.Region))
			}
		}
		var predicted adminapi.Preflight
		if err := c.Get(cmd.Context(), "/api/v1/preflight?"+q.Encode(), &predicted); err != nil {
			return err
		}
		out = append(out, fmt.Sprintf("after %s: %s", f.At, &f))
		for _, s := range predicted.Strains {
			out = append(out, "  would be rejected at current load: "+s)
		}
		for _, s := range predicted.Unproven {
			out = append(out, "  "+s)
		}
	}
	out = append(out, fmt.Sprintf("it ends after %s, and needs requests for each of its models from clients that follow the directors", d.For))
	return show(cmd, append(out, "dry run: nothing was changed; add --yes to run the drill"))
}
