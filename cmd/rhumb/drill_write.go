package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/simulations/report"
)

// write writes all that is asked for.
func (d *drillRun) write(cmd *cobra.Command, runs []report.Run) error {
	as := report.Text
	if cmd.Flag("output").Value.String() == "json" {
		as = report.JSON
	}
	return errors.Join(as(cmd.OutOrStdout(), runs), d.files(runs, report.Compare))
}

// files writes the files that are asked for, the table as it is in this case.
func (d *drillRun) files(runs []report.Run, table func(io.Writer, []report.Run) error) (err error) {
	for _, f := range []struct {
		path string
		as   func(io.Writer, []report.Run) error
	}{{d.html, report.HTML}, {d.json, report.JSON}, {d.xml, report.JUnit}, {d.table, table}} {
		if f.path != "" && err == nil {
			err = writeTo(f.path, func(w io.Writer) error { return f.as(w, runs) })
		}
	}
	return err
}

func writeTo(path string, write func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("report: %w", err)
	}
	return errors.Join(write(f), f.Close())
}

// writeLive writes what is to be written when all drills are over.
func (d *drillRun) writeLive(cmd *cobra.Command, runs []report.Run, table func(io.Writer, []report.Run) error) error {
	var err error
	if cmd.Flag("output").Value.String() == "json" {
		err = report.JSON(cmd.OutOrStdout(), runs)
	}
	return errors.Join(err, d.files(runs, table))
}

// failures names the runs that did not pass.
func failures(runs []report.Run) error {
	var failed []string
	for _, r := range runs {
		if !r.OK() {
			failed = append(failed, fmt.Sprintf("%s (seed %d)", r.Drill.Name, r.Drill.Seed))
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("%d of %d runs failed: %s", len(failed), len(runs), strings.Join(failed, ", "))
	}
	return nil
}
