package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/baseline"
	"github.com/rhumb-lb/rhumb/simulations/drills"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/fuzz"
	"github.com/rhumb-lb/rhumb/simulations/liverun"
	"github.com/rhumb-lb/rhumb/simulations/liverun/thirdparty"
)

func newDrill() *cobra.Command {
	return newGroup("drill", "Rehearse failures in simulation, on local processes or on a real fleet",
		newDrillRun(), newDrillLoad(), newDrillFuzz(), newDrillList(), newDrillShow(), newDrillExport(), newDrillCheck(), newDrillPolicies(), newDrillFailover())
}

func newDrillList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the built-in drills", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return show(cmd, lines(drills.Names())) },
	}
}

func newDrillShow() *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Print a built-in drill, for use as a template", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			source, err := drills.Source(args[0])
			if err != nil {
				return badInput{err}
			}
			_, err = cmd.OutOrStdout().Write(source)
			return err
		},
	}
}

func newDrillCheck() *cobra.Command {
	return &cobra.Command{
		Use: "check FILE...", Short: "Validate drill files", Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := loadDrills(cmd, args)
			if err != nil {
				return err
			}
			// An unreadable data file is only a warning. Paths in a drill are relative to the directory
			// that the drill will be run in, which may not be the current one.
			if err := checkDataFiles(cmd, new(engine.Files), all); err != nil {
				cmd.PrintErrln("warning:", err)
			}
			return nil
		},
	}
}

// loadDrills loads each argument as a built-in drill or a file and reports all errors together.
func loadDrills(cmd *cobra.Command, args []string) ([]*simulations.Drill, error) {
	return loadTracedDrills(cmd, args, "")
}

// loadTracedDrills is like loadDrills, and applies --trace.
func loadTracedDrills(cmd *cobra.Command, args []string, trace string) (out []*simulations.Drill, errs error) {
	for _, arg := range args {
		d, err := loadDrill(cmd, arg, trace)
		out, errs = append(out, d), errors.Join(errs, err)
	}
	if errs != nil {
		return nil, badInput{errs}
	}
	return out, nil
}

// maxDrillSize is the size limit of a drill file in bytes.
const maxDrillSize = 1 << 20

// loadDrill loads a file if arg contains a dot or slash, and otherwise a built-in drill.
func loadDrill(cmd *cobra.Command, arg, trace string) (*simulations.Drill, error) {
	if !strings.ContainsAny(arg, "./") {
		data, err := drills.Source(arg)
		if err != nil {
			return nil, err
		}
		return simulations.ParseWithTrace(arg+".yaml", data, trace)
	}
	data, err := userfile.Read(arg, maxDrillSize)
	if errors.Is(err, userfile.ErrEmpty) {
		cmd.PrintErrf("warning: %s is empty, so the drill has the default fleet and no faults\n", arg)
		err = nil
	}
	if err != nil {
		return nil, fmt.Errorf("read drill: %w", err)
	}
	return simulations.ParseWithTrace(arg, data, trace)
}

func newDrillFuzz() *cobra.Command {
	o := fuzz.Options{}
	cmd := &cobra.Command{
		Use: "fuzz", Short: "Run randomly generated drills and check invariants", Args: cobra.NoArgs,
		Long: `Generate random fleets and fault timelines, run them in virtual time and check
the invariants that simulations/README.md lists in the source tree. Failing
drills are minimized and written to --keep; rerun them with --again. Exits with
1 if an invariant is violated.`,
		Example: "  rhumb drill fuzz --for 1h --keep found",
	}
	f := cmd.Flags()
	f.DurationVar(&o.For, "for", 10*time.Minute, "time limit; 0 for none")
	f.IntVar(&o.Drills, "drills", 0, "maximum number of drills; 0 for no limit")
	f.Uint64Var(&o.Seed, "seed", uint64(time.Now().Unix()), "`seed` of the first drill; later drills use consecutive seeds")
	f.IntVar(&o.Workers, "workers", 0, "number of parallel runs; 0 for one per CPU")
	f.StringVar(&o.Keep, "keep", "", "write failing drills to this `directory`")
	again := f.StringSlice("again", nil, "check these drill `files` instead of generating drills")
	except := f.StringSlice("except", nil, "`invariants` to skip")
	f.Lookup("seed").DefValue = "current time"
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.For < 0 || o.Drills < 0 || o.Workers < 0 || o.For == 0 && o.Drills == 0 {
			return badInput{errors.New("--for, --drills and --workers must not be negative, and --for or --drills must be positive")}
		}
		for _, name := range *except {
			if !slices.Contains(fuzz.Invariants(), fuzz.Invariant(name)) {
				return badInput{fmt.Errorf("--except %s: unknown invariant; choose from %v", name, fuzz.Invariants())}
			}
			o.Except = append(o.Except, fuzz.Invariant(name))
		}
		report, err := fuzzDrills(cmd, o, *again)
		if err != nil {
			return err
		}
		if err := show(cmd, report); err != nil || len(report.Failed) == 0 {
			return err
		}
		return fmt.Errorf("found invariant violations after running %d drills", report.Drills)
	}
	return cmd
}

// fuzzDrills checks the invariants on the given drill files or, without any, on generated drills.
func fuzzDrills(cmd *cobra.Command, o fuzz.Options, files []string) (report fuzz.Report, err error) {
	all, err := loadDrills(cmd, files)
	if err != nil {
		return report, err
	}
	if len(all) > 0 {
		return fuzz.Again(cmd.Context(), all)
	}
	bar := newBar(cmd.ErrOrStderr())
	defer bar.clear()
	o.Progress = func(r fuzz.Report) { bar.setLine(r.Line()) }
	return fuzz.Run(cmd.Context(), o)
}

func newDrillFailover() *cobra.Command {
	o, x := liverun.DefaultOptions(), liverun.Times{TTL: 20 * time.Second, Runs: 20}
	cmd := &cobra.Command{
		Use: "failover", Short: "Measure how long faults affect clients, on local processes", Args: cobra.NoArgs,
		Long: `Repeatedly inject faults into a small cluster of local processes: the loss of a
pod, all pods of a model, a region, the links between directors and a region, or
a director. Prints how long clients were affected, for each routing method.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if x.Runs < 1 {
				return badInput{fmt.Errorf("--runs %d: must be at least 1", x.Runs)}
			}
			return liverun.FailoverTimes(cmd.Context(), o, x, cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.Net, "net", o.Net, "network `backend` for live runs: loopback, wan (Linux, root) or auto")
	f.DurationVar(&x.TTL, "ttl", director.DefaultTTL, "TTL of DNS answers, 0s to 60s")
	f.IntVar(&x.Runs, "runs", x.Runs, "number of runs per fault")
	f.StringVar(&x.Only, "only", "", "run only faults whose name contains this `text`")
	return cmd
}

func newDrillPolicies() *cobra.Command {
	return &cobra.Command{
		Use: "policies", Short: "List the routing policies available to --compare", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			out := lines{"rhumb"}
			for _, name := range baseline.Names() {
				out = append(out, fmt.Sprintf("%-14s %s", name, baseline.About(name)))
			}
			out = append(out, fmt.Sprintf("%-14s with --live only: Rhumb with a TTL of %v", shortTTLPolicy, shortTTL))
			for _, r := range thirdparty.All() {
				out = append(out, fmt.Sprintf("%-14s with --live only: %s", r, r.About()))
			}
			return show(cmd, out)
		},
	}
}
