package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/baseline"
	"github.com/rhumb-lb/rhumb/simulations/drills"
	"github.com/rhumb-lb/rhumb/simulations/hunt"
	"github.com/rhumb-lb/rhumb/simulations/rival"
	"github.com/rhumb-lb/rhumb/simulations/stage"
)

func newDrill() *cobra.Command {
	return newGroup("drill", "Prove a failover before it is needed, in virtual time",
		newDrillRun(), newDrillFuzz(), newDrillList(), newDrillShow(), newDrillCheck(), newDrillPolicies(), newDrillFailover())
}

func newDrillList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the drills that the binary carries", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return show(cmd, lines(drills.Names())) },
	}
}

func newDrillShow() *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Print a drill's file, to begin an own one with", Args: cobra.ExactArgs(1),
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
		Use: "check FILE...", Short: "Say what is wrong with drill files, or that nothing is", Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			_, err := loadDrills(args)
			return err
		},
	}
}

// loadDrills finds drills by their names, or reads their files.
func loadDrills(args []string) (out []*simulations.Drill, wrong error) {
	for _, arg := range args {
		d, err := loadDrill(arg)
		out, wrong = append(out, d), errors.Join(wrong, err)
	}
	if wrong != nil {
		return nil, badInput{wrong}
	}
	return out, nil
}

func loadDrill(arg string) (*simulations.Drill, error) {
	if !strings.ContainsAny(arg, "./") {
		return drills.Load(arg)
	}
	data, err := os.ReadFile(filepath.Clean(arg))
	if err != nil {
		return nil, fmt.Errorf("drill: %w", err)
	}
	return simulations.Parse(arg, data)
}

func newDrillFuzz() *cobra.Command {
	o := hunt.Options{}
	cmd := &cobra.Command{
		Use: "fuzz", Short: "Search for trouble: drills drawn by seed, as many as there is time for", Args: cobra.NoArgs,
		Long: `Search for trouble: draw worlds and timelines of faults, run them in virtual time,
and hold what must hold in every one (docs/drills.md). What fails is made small
and written to --keep as a drill, which rhumb drill fuzz --again runs.

It ends with 1 if something was found.`,
		Example: "  rhumb drill fuzz --for 1h --keep found",
	}
	f := cmd.Flags()
	f.DurationVar(&o.For, "for", 10*time.Minute, "for how long; 0 for no end but --drills")
	f.IntVar(&o.Drills, "drills", 0, "how many drills at most; 0 for no end but --for")
	f.Uint64Var(&o.Seed, "seed", uint64(time.Now().Unix()), "the first drill's `seed`; the next ones follow")
	f.IntVar(&o.Workers, "workers", 0, "how many run side by side; 0 for one to a processor")
	f.StringVar(&o.Keep, "keep", "", "write what fails to this `directory`")
	again := f.StringSlice("again", nil, "hold these drill `files` instead of new ones")
	except := f.StringSlice("except", nil, "`invariants` that are not held, such as one that is known to fail")
	f.Lookup("seed").DefValue = "the time"
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.For < 0 || o.Drills < 0 || o.Workers < 0 || o.For == 0 && o.Drills == 0 {
			return badInput{errors.New("--for, --drills and --workers are not negative, and one of --for and --drills is not 0")}
		}
		for _, name := range *except {
			if !slices.Contains(hunt.Invariants(), hunt.Invariant(name)) {
				return badInput{fmt.Errorf("--except %s: the invariants are %v", name, hunt.Invariants())}
			}
			o.Except = append(o.Except, hunt.Invariant(name))
		}
		if len(*again) > 0 {
			return fuzzAgain(cmd, *again)
		}
		bar := newBar(cmd.ErrOrStderr())
		o.Progress = func(r hunt.Report) { bar.say(r.Line()) }
		report, err := hunt.Run(cmd.Context(), o)
		bar.clear()
		if err != nil {
			return err
		}
		if err := show(cmd, report); err != nil || len(report.Failed) == 0 {
			return err
		}
		return fmt.Errorf("something was found in %d drills", report.Drills)
	}
	return cmd
}

// fuzzAgain holds drills that are there.
func fuzzAgain(cmd *cobra.Command, files []string) error {
	drills, err := loadDrills(files)
	if err != nil {
		return err
	}
	report, err := hunt.Again(cmd.Context(), drills)
	if err != nil {
		return err
	}
	if err := show(cmd, report); err != nil || len(report.Failed) == 0 {
		return err
	}
	return errors.New("something does not hold")
}

func newDrillFailover() *cobra.Command {
	o, x := stage.DefaultOptions(), stage.Times{TTL: 20 * time.Second, Runs: 20}
	cmd := &cobra.Command{
		Use: "failover", Short: "Time on live processes how long clients notice a fault", Args: cobra.NoArgs,
		Long: `Strike a small world of live processes again and again: a pod, all pods of a
model, a region, the ways between directors and a region, a director. It prints
for how long clients noticed, by how they find a region.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if x.Runs < 1 {
				return badInput{fmt.Errorf("--runs %d: want at least 1", x.Runs)}
			}
			return stage.FailoverTimes(cmd.Context(), o, x, cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.Net, "net", o.Net, "what live processes stand on: `loopback`, wan (Linux, root) or auto")
	f.DurationVar(&x.TTL, "ttl", x.TTL, "of the directors' answers, 5s to 60s")
	f.IntVar(&x.Runs, "runs", x.Runs, "how often each fault strikes")
	f.StringVar(&x.Only, "only", "", "only faults whose name has this `text`")
	return cmd
}

func newDrillPolicies() *cobra.Command {
	return &cobra.Command{
		Use: "policies", Short: "List who can direct a drill's clients: Rhumb, and what it is compared with", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			out := lines{"rhumb"}
			for _, name := range baseline.Names() {
				out = append(out, fmt.Sprintf("%-14s %s", name, baseline.About(name)))
			}
			out = append(out, fmt.Sprintf("%-14s only live: Rhumb, whose answers hold for %v", brief, briefTTL))
			for _, r := range rival.All() {
				out = append(out, fmt.Sprintf("%-14s only live: %s", r, r.About()))
			}
			return show(cmd, out)
		},
	}
}
