package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/cmd/internal/drill/fleetsize"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/baseline"
	"github.com/rhumb-lb/rhumb/simulations/campaign"
	"github.com/rhumb-lb/rhumb/simulations/drills"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/liverun"
	"github.com/rhumb-lb/rhumb/simulations/liverun/size"
	"github.com/rhumb-lb/rhumb/simulations/liverun/thirdparty"
	"github.com/rhumb-lb/rhumb/simulations/report"
)

// drillMemory is the soft limit on the memory of simulations, in bytes.
const drillMemory = 3 << 30

// drillRun holds the flags of rhumb drill run.
type drillRun struct {
	campaign.Options

	all             bool
	compare         []string
	seed            uint64
	html, json, xml string
	table           string
	trace, matrix   string

	isLive bool
	stage  liverun.Options

	target targetRun

	findsSize bool
	accept    []string
	answer    *drillverdict.Answer // opens the report; may be nil
}

func newDrillRun() *cobra.Command {
	d := &drillRun{stage: liverun.DefaultOptions()}
	cmd := &cobra.Command{
		Use: "run [NAME|FILE...]", Short: "Run drills and report their checks",
		Long: `Run drills in virtual time. An argument containing a dot or slash is a file; any
other names a built-in drill (rhumb drill list). Exits with 1 if a check fails.
--compare repeats the drills with other routing policies, whose results do not
affect the exit code.

--live runs each drill in real time on local processes and compares it with the
simulation or, with --compare, with third-party servers
(docs/drill-format.md).

--size loses each region in turn, with three seeds by default, and prints the
fewest pods that meet the drill's expectations.

--target runs a drill of only drains and weights against a real fleet, and judges
it by the requests of real clients. In an exported drill, the loss of a region
becomes a drain. Without --yes it is a dry run. It removes its overrides if
clients are harmed, it loses sight of the fleet or is interrupted, or an override
has no effect or is removed by someone else. Unless it renews them, they expire
within 15 seconds. A drained region keeps serving what no other region can, so
the report names such last copies as unproven.

An exported drill, --size and --target give a verdict for the recorded peak. They
exit with 0 if the fleet survives, 1 if it does not, and 3 if that is unproven.`,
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
	bar := newBar(cmd.ErrOrStderr())
	d.Progress = bar.show
	switch {
	case d.findsSize:
		campaign.Collect(drillMemory)
		return d.runSize(cmd, bar)
	case d.target.op.daemon.Address != "":
		return d.target.run(cmd, d)
	case d.isLive:
		return d.live(cmd)
	}
	campaign.Collect(drillMemory)
	runs, err := campaign.Run(cmd.Context(), d.Options)
	bar.clear()
	if err != nil {
		return err
	}
	if len(d.Drills) == 1 && d.Drills[0].Recorded != nil && d.Drills[0].Awaits == "" {
		return d.writeAnswered(cmd, runs)
	}
	if err := d.write(cmd, runs); err != nil {
		return err
	}
	return failures(runs)
}

func (d *drillRun) flags(f *pflag.FlagSet) {
	f.BoolVar(&d.all, "all", false, "run all built-in drills")
	f.StringSliceVar(&d.compare, "compare", nil, "also run with these `policies`, or \"all\"; see rhumb drill policies")
	f.Uint64Var(&d.seed, "seed", 0, "override each drill's `seed`")
	f.IntVar(&d.Seeds, "seeds", 1, "number of consecutive seeds to run per drill")
	f.IntVar(&d.Workers, "workers", 0, "number of parallel runs; 0 for one per CPU")
	f.StringVar(&d.html, "html", "", "write an HTML report to this `file`")
	f.StringVar(&d.json, "record", "", "write the results as JSON to this `file`")
	f.StringVar(&d.xml, "junit", "", "write the checks as JUnit XML to this `file`")
	f.BoolVar(&d.findsSize, "size", false, "find the pods that each region needs to survive the loss of any one region")
	f.StringArrayVar(&d.accept, "accept", nil, "accept that this `name` from the report depends on one region, and judge the rest; may be repeated")
	f.BoolVar(&d.isLive, "live", false, "run on local processes in real time, one drill at a time")
	f.StringVar(&d.stage.Net, "net", d.stage.Net, "network `backend` for live runs: loopback, wan (Linux, root) or auto")
	f.StringVar(&d.stage.Resolvers, "resolvers", d.stage.Resolvers, "resolver `type` for live clients: \"played\" for simulated resolvers, or \"unbound\"")
	f.StringVar(&d.stage.Triton, "triton", "", "run real Triton servers as live pods, from the `directory` that make test-triton creates")
	f.Float64Var(&d.stage.Scale, "scale", 0, "scale slots, clients and load by this `factor` (default: 1, or sized for two cores with --live)")
	f.StringVar(&d.table, "table", "", "write a Markdown table comparing policies, or simulated and live results, to this `file`")
	f.StringVar(&d.trace, "trace", "", "replace constant loads with the request trace in this CSV or JSON Lines `file`")
	f.StringVar(&d.matrix, "matrix", "", "read RTTs between cloud regions from this `file`")
}

// complete validates the flags and arguments and fills in the campaign options.
func (d *drillRun) complete(cmd *cobra.Command, args []string) (err error) {
	switch {
	case d.all == (len(args) > 0):
		return badInput{errors.New("specify either drills to run or --all; see rhumb drill list")}
	case d.Seeds < 1 || d.Workers < 0:
		return badInput{fmt.Errorf("--seeds %d, --workers %d: seeds must be at least 1 and workers must not be negative", d.Seeds, d.Workers)}
	case d.all:
		args = drills.Names()
	}
	if d.Drills, err = loadTracedDrills(cmd, args, d.trace); err != nil {
		return err
	}
	for _, x := range d.Drills {
		if cmd.Flags().Changed("seed") {
			x.Seed = d.seed
		}
		d.applyDataFiles(cmd, x)
		x.Accept = append(x.Accept, d.accept...)
		if err := fleetsize.CheckAccepted(x); err != nil && d.target.op.daemon.Address == "" { // a game day finds the fleet's copies itself
			return badInput{fmt.Errorf("drill %s: %w", x.Name, err)}
		}
	}
	if err := d.scale(); err != nil {
		return badInput{err}
	}
	if err := d.selectPolicies(cmd); err != nil {
		return err
	}
	d.Files = new(engine.Files)
	return checkDataFiles(cmd, d.Files, d.Drills)
}

// checkDataFiles reads the drills' traces and matrices, and prints each distinct warning once.
func checkDataFiles(cmd *cobra.Command, files *engine.Files, all []*simulations.Drill) error {
	printed := map[string]bool{}
	for _, x := range all {
		warnings, err := files.Check(x)
		if err != nil {
			return fmt.Errorf("drill %s: %w", x.Name, err)
		}
		for _, w := range warnings {
			if !printed[w] {
				printed[w] = true
				cmd.PrintErrln("warning:", w)
			}
		}
	}
	return nil
}

// scale applies --scale to virtual-time drills. With --live it does nothing, because the live runner scales
// the drills itself.
func (d *drillRun) scale() (err error) {
	if d.isLive || d.stage.Scale == 0 {
		return nil
	}
	for i, x := range d.Drills {
		if d.Drills[i], err = size.Scaled(x, d.stage.Scale); err != nil {
			return err
		}
	}
	return nil
}

// applyDataFiles applies --matrix to a drill, and warns if --trace has had no effect.
func (d *drillRun) applyDataFiles(cmd *cobra.Command, x *simulations.Drill) {
	if d.matrix != "" {
		x.World.Network.Matrix = d.matrix
	}
	if d.trace != "" && !slices.ContainsFunc(x.Load, func(l simulations.Load) bool { return l.Trace == d.trace }) {
		cmd.PrintErrf("warning: drill %s: --trace %s is unused, because it replaces only loads of shape constant\n", x.Name, d.trace)
	}
}

// shortTTLPolicy names the policy that runs Rhumb with shortTTL, the TTL that the third-party servers use.
// It shows how much of a difference between them and Rhumb is due to the TTL alone.
const (
	shortTTLPolicy = "rhumb-ttl5"
	shortTTL       = 5 * time.Second
)

// installedPolicies returns shortTTLPolicy and the installed third-party servers. It prints a note
// for each server it skips.
func installedPolicies(cmd *cobra.Command) []string {
	out := []string{shortTTLPolicy}
	for _, r := range thirdparty.All() {
		if missing := r.Missing(); len(missing) > 0 {
			cmd.PrintErrf("skipping %s: %s is not installed\n", r, strings.Join(missing, " and "))
			continue
		}
		out = append(out, r.String())
	}
	return out
}

// selectPolicies sets d.Policies to Rhumb followed by the policies in --compare.
func (d *drillRun) selectPolicies(cmd *cobra.Command) error {
	d.Policies = append(d.Policies, report.Rhumb)
	isKnown := func(name string) error { _, err := baseline.ByName(name); return err }
	if d.isLive {
		isKnown = func(name string) error { _, err := thirdparty.ByName(name); return err }
	}
	if slices.Equal(d.compare, []string{"all"}) {
		if d.compare = baseline.Names(); d.isLive {
			d.compare = installedPolicies(cmd)
		}
	}
	for _, name := range d.compare {
		if slices.Contains(d.Policies, name) {
			continue
		}
		if err := isKnown(name); err != nil && (!d.isLive || name != shortTTLPolicy) {
			return badInput{err}
		}
		d.Policies = append(d.Policies, name)
	}
	return nil
}

// live runs each drill on local processes, then in virtual time at the same scale.
func (d *drillRun) live(cmd *cobra.Command) error {
	if len(d.Policies) > 1 {
		return d.compareLive(cmd)
	}
	if d.Seeds > 1 {
		return badInput{errors.New("--seeds with --live requires --compare")}
	}
	for _, x := range d.Drills { // fail before starting any process
		if err := liverun.Check(d.stage, x); err != nil {
			return badInput{fmt.Errorf("drill %s: %w", x.Name, err)}
		}
	}
	var runs []report.Run
	var pairs []report.Pair
	for _, x := range d.Drills {
		p, err := d.runPair(cmd, x)
		if err != nil {
			return err
		}
		r := report.Run{Drill: p.Drill, Result: p.Live}
		runs, pairs = append(runs, r), append(pairs, p)
		if cmd.Flag("output").Value.String() == "text" {
			if err := errors.Join(report.Text(cmd.OutOrStdout(), []report.Run{r}), report.Pairs(cmd.OutOrStdout(), []report.Pair{p})); err != nil {
				return err
			}
		}
	}
	table := func(w io.Writer, _ []report.Run) error { return report.PairsTable(w, pairs) }
	if err := d.writeLive(cmd, runs, table); err != nil {
		return err
	}
	return failures(runs)
}

// runPair runs a drill live and in virtual time.
func (d *drillRun) runPair(cmd *cobra.Command, x *simulations.Drill) (report.Pair, error) {
	r, err := runOnProcesses(cmd, d.stage, x)
	if err != nil {
		return report.Pair{}, err
	}
	virtual, err := d.Files.Run(cmd.Context(), r.Drill, &engine.Rhumb{}, nil)
	return report.Pair{Drill: r.Drill, Virtual: virtual, Live: r.Result}, err
}

// runOnProcesses runs a drill on local processes with a progress bar.
func runOnProcesses(cmd *cobra.Command, o liverun.Options, x *simulations.Drill) (report.Run, error) {
	if x.Recorded != nil {
		cmd.PrintErrf("warning: drill %s: live pods ignore speed.first and speed.first_crowd, so this run is no verdict on the fleet\n", x.Name)
	}
	bar := newBar(cmd.ErrOrStderr())
	defer bar.clear()
	o.Progress = func(at time.Duration) {
		bar.show(campaign.Progress{Runs: 1, Now: x.Name, Virtual: at, Done: float64(at) / float64(x.For)})
	}
	scaled, live, err := liverun.Run(cmd.Context(), o, x)
	return report.Run{Drill: scaled, Result: live}, err
}

// compareLive runs each drill live with every policy. Policies are interleaved so that background
// load on the machine affects them equally.
func (d *drillRun) compareLive(cmd *cobra.Command) error {
	type job struct {
		drill  simulations.Drill
		policy string
		stage  liverun.Options
	}
	var jobs []job
	for i := range d.Seeds {
		for _, x := range d.Drills {
			for _, name := range d.Policies {
				j := job{drill: *x, policy: name, stage: d.stage}
				j.drill.Seed += uint64(i)
				if name == shortTTLPolicy {
					j.drill.World.TTL = shortTTL
				} else if name != report.Rhumb {
					j.stage.Rival, _ = thirdparty.ByName(name) // validated by selectPolicies
				}
				if err := liverun.Check(j.stage, x); err != nil { // fail before starting any process
					return badInput{fmt.Errorf("drill %s: %w", x.Name, err)}
				}
				jobs = append(jobs, j)
			}
		}
	}
	var runs []report.Run
	for _, j := range jobs {
		r, err := runOnProcesses(cmd, j.stage, &j.drill)
		if err != nil {
			return errors.Join(err, d.writeFiles(runs, report.Compare))
		}
		r.Result.Policy = j.policy
		runs = append(runs, r)
		if cmd.Flag("output").Value.String() == "text" {
			if err := report.Text(cmd.OutOrStdout(), []report.Run{r}); err != nil {
				return err
			}
		}
	}
	return errors.Join(d.writeLive(cmd, runs, report.Compare), failures(runs))
}

// write prints the results and writes the requested report files.
func (d *drillRun) write(cmd *cobra.Command, runs []report.Run) error {
	as := report.Text
	if wantsJSON(cmd) {
		as = report.JSON
	} else if d.answer != nil {
		fmt.Fprintln(cmd.OutOrStdout(), d.answer)
	}
	return errors.Join(as(cmd.OutOrStdout(), runs), d.writeFiles(runs, report.Compare))
}

// writeFiles writes the requested report files, using table to render --table.
func (d *drillRun) writeFiles(runs []report.Run, table func(io.Writer, []report.Run) error) (err error) {
	for _, f := range []struct {
		path string
		as   func(io.Writer, []report.Run) error
	}{{d.html, d.writeHTML}, {d.json, report.JSON}, {d.xml, report.JUnit}, {d.table, table}} {
		if f.path != "" && err == nil {
			err = writeTo(f.path, func(w io.Writer) error { return f.as(w, runs) })
		}
	}
	return err
}

func writeTo(path string, write func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("create report: %w", err)
	}
	return errors.Join(write(f), f.Close())
}

// writeLive writes the JSON output and report files after all live runs. Text output has already
// been printed run by run.
func (d *drillRun) writeLive(cmd *cobra.Command, runs []report.Run, table func(io.Writer, []report.Run) error) error {
	var err error
	if wantsJSON(cmd) {
		err = report.JSON(cmd.OutOrStdout(), runs)
	}
	return errors.Join(err, d.writeFiles(runs, table))
}

// failures returns an error listing the failed runs, or nil.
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
