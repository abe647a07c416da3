package main

import (
	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/simulations/campaign"
	"github.com/rhumb-lb/rhumb/simulations/stage"
)

// drillRun is the command's flags.
type drillRun struct {
	campaign.Options

	all             bool
	compare         []string
	seed            uint64
	html, json, xml string
	table           string
	trace, matrix   string

	isLive bool
	stage  stage.Options

	target realRun
}

func newDrillRun() *cobra.Command {
	d := &drillRun{stage: stage.DefaultOptions()}
	cmd := &cobra.Command{
		Use: "run [NAME|FILE...]", Short: "Run drills in virtual time, or live, and say what held",
		Long: `Run drills in virtual time and say what held. A name is of a drill that the
binary carries (rhumb drill list), anything with a dot or a slash is a file.

It ends with 1 if something that was to hold did not. With --compare others
direct the same clients in the same worlds, which is for comparison and fails
nothing.

With --live each runs on processes of this binary, in as much time as it lasts,
and is compared with the same in virtual time, or, with --compare, with others'
servers in the places of Rhumb's (docs/comparison.md).

With --target a drill of drains and weights, and nothing else, is run against a
real fleet, while requests of its own tell what clients see. Without --yes it only
says what it would do. When it is interrupted, when too many requests fail, when an
order has no effect or somebody else ends one, it puts all back; what it orders ends
by itself, too.`,
		RunE: func(cmd *cobra.Command, args []string) error { return d.run(cmd, args) },
	}
	d.flags(cmd.Flags())
	d.target.flags(cmd)
	return cmd
}

func (d *drillRun) run(cmd *cobra.Command, args []string) error {
	if err := d.complete(cmd, args); err != nil {
		return err
	}
	switch {
	case d.target.op.daemon.Address != "":
		return d.target.run(cmd, d)
	case d.isLive:
		return d.live(cmd)
	}
	campaign.Collect(3 << 30)
	bar := newBar(cmd.ErrOrStderr())
	d.Progress = bar.show
	runs, err := campaign.Run(cmd.Context(), d.Options)
	bar.clear()
	if err != nil {
		return err
	}
	if err := d.write(cmd, runs); err != nil {
		return err
	}
	return failures(runs)
}
