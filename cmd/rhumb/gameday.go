package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/client"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
	"github.com/rhumb-lb/rhumb/simulations/report"
)

// realRun is how a drill is run against a real fleet.
type realRun struct {
	op   issuer
	ask  canary
	day  gameday.Options
	goes bool
}

func (r *realRun) flags(cmd *cobra.Command) {
	r.op.daemon = &client.Options{}
	f := cmd.Flags()
	f.StringVar(&r.op.daemon.Address, "target", "", "run a drill of drains and weights against the real fleet of the director whose admin API is at this `address`: https://HOST:PORT, or IP:port here")
	f.StringVar(&r.op.daemon.TokenFile, "token-file", "", "`file` with the target's admin token")
	f.StringVar(&r.op.daemon.CAFile, "ca-file", "", "certificate `file` of who signed the target's certificate; else the system's are trusted")
	r.op.signs(cmd)
	r.ask.flags(cmd)
	f.DurationVar(&r.day.Every, "every", 200*time.Millisecond, "`time` between two requests to the target's clients' URL")
	f.Float64Var(&r.day.Abort, "abort", 0.2, "`share` of the last 20 requests that may fail before all is put back")
	f.BoolVar(&r.goes, "yes", false, "do it to the target; without it is only said what would be done")
}

// run runs the only drill of d, or says what it would do.
func (r *realRun) run(cmd *cobra.Command, d *drillRun) error {
	if len(d.Drills) != 1 || d.isLive || len(d.compare) > 0 || d.Seeds > 1 || d.stage.Scale > 0 {
		return badInput{errors.New("--target takes one drill, as its file has it")}
	}
	c, err := client.New(*r.op.daemon)
	if err != nil {
		return badInput{err}
	}
	o := r.day
	o.Drill, o.Fleet, o.Say = d.Drills[0], newRealFleet(&r.op, cmd, c), func(s string) { cmd.PrintErrln(s) }
	if err := gameday.Can(o.Drill); err != nil {
		return badInput{err}
	}
	if !r.goes {
		return foretell(cmd, c, o.Drill)
	}
	if o.Every <= 0 {
		return badInput{fmt.Errorf("--every %s: want more than nothing", o.Every)}
	}
	if o.Ask, err = r.ask.asker(); err != nil {
		return badInput{err}
	}
	result, err := gameday.Run(cmd.Context(), o)
	if result == nil {
		return err
	}
	runs := []report.Run{{Drill: o.Drill, Result: result}}
	return errors.Join(err, d.write(cmd, runs), failures(runs))
}
