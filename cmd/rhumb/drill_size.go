package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillexport"
	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/cmd/internal/drill/fleetsize"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/campaign"
	"github.com/rhumb-lb/rhumb/simulations/report"
)

// sizeSeeds is the default of --seeds with --size.
const sizeSeeds = 3

// runSize finds the pods that d's single drill needs.
func (d *drillRun) runSize(cmd *cobra.Command, progress *bar) error {
	if len(d.Drills) != 1 || d.isLive || len(d.compare) > 0 || d.stage.Scale > 0 || d.target.op.daemon.Address != "" {
		return badInput{errors.New("--size takes one drill and cannot be combined with --live, --compare, --scale or --target")}
	}
	drill := d.Drills[0]
	if err := fleetsize.Can(drill); err != nil {
		return badInput{fmt.Errorf("drill %s: %w", drill.Name, err)}
	}
	if !cmd.Flags().Changed("seeds") {
		d.Seeds = sizeSeeds
	}
	sizer := fleetsize.Sizer{Options: d.Options, Tried: func(line string) {
		progress.clear()
		cmd.PrintErrln(terminalCell(line))
	}}
	found, runs, err := sizer.Size(cmd.Context(), drill, time.Now())
	progress.clear()
	if err != nil {
		return err
	}
	d.answer = found
	return errors.Join(show(cmd, found), d.writeFiles(runs, report.Compare), found.Err())
}

// simulateModel returns the verdict that an export of the fleet and --size would give for one model.
func simulateModel(ctx context.Context, fleet *drillexport.Fleet, model string) (*drillverdict.Answer, error) {
	text, _, err := drillexport.Write(fleet)
	if err != nil {
		return nil, err
	}
	drill, err := simulations.Parse("fleet.yaml", text)
	if err != nil {
		return nil, err
	}
	sizer := fleetsize.Sizer{Options: campaign.Options{Seeds: sizeSeeds}, Tried: func(string) {}}
	return sizer.JudgeModel(ctx, drill, model, time.Now())
}

// writeAnswered is like [drillRun.write] for an exported drill, which passes only if its fleet is proven to survive.
func (d *drillRun) writeAnswered(cmd *cobra.Command, runs []report.Run) (err error) {
	sizer := fleetsize.Sizer{Options: d.Options}
	sizer.Options.Progress = nil
	if d.answer, err = sizer.Judge(cmd.Context(), d.Drills[0], runs, time.Now()); err != nil {
		return err
	}
	return errors.Join(d.write(cmd, runs), d.answer.Err())
}

// writeHTML writes a report that opens with the answer, if there is one.
func (d *drillRun) writeHTML(w io.Writer, runs []report.Run) error {
	if d.answer == nil {
		return report.HTML(w, runs)
	}
	opening, err := d.answer.HTML()
	if err != nil {
		return err
	}
	return report.HTMLAfter(w, opening, runs)
}
