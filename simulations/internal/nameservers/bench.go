package nameservers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/demo/live"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
)

// Options configures [Bench].
type Options struct {
	// Programs maps program names to paths, for programs that are not on PATH (rhumb,
	// coredns).
	Programs map[string]string
	// Dir is an existing working directory.
	Dir string
	// Database is a GeoIP file in MaxMind's City format. Clients is a file of addresses from
	// that database, one per line.
	Database, Clients string
	// Only names the servers to measure. Empty means all that are installed.
	Only []string
	// Rounds is the number of measurements per server. A round runs for Each at full load,
	// then for Each at Rate queries per second.
	Rounds int
	Each   time.Duration
	Rate   int
	// Log receives progress messages.
	Log io.Writer
}

// serverCPU and loadCPU are the CPUs to which the servers and the load generator are pinned. On a
// two-core machine, all other processes run on these CPUs too.
const serverCPU, loadCPU = "0", "1"

// runner is a running server and its results.
type runner struct {
	*server
	config  configData
	process *process.Process
	idle    time.Duration // CPU time at the start of the idle measurement
	Result
}

// Bench measures the servers in interleaved rounds, so that background noise affects them
// equally.
func Bench(ctx context.Context, o Options) (results []Result, err error) {
	if err := o.compile(ctx); err != nil {
		return nil, err
	}
	world, l, err := startCluster(ctx, &o)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, world.End(ctx)) }()
	all, err := o.start(ctx, l)
	defer func() {
		for _, r := range all {
			err = errors.Join(err, r.process.Stop(ctx))
		}
	}()
	if err != nil {
		return nil, err
	}
	if err := o.measureIdle(ctx, all); err != nil {
		return nil, err
	}
	for round := range o.Rounds {
		for _, r := range all {
			if err := o.measure(ctx, r); err != nil {
				return nil, err
			}
		}
		_, _ = fmt.Fprintf(o.Log, "round %d of %d\n", round+1, o.Rounds)
	}
	for _, r := range all {
		results = append(results, r.Result)
	}
	return results, nil
}

// compile builds the two C programs: the load generator and the minimal reference server.
func (o *Options) compile(ctx context.Context) error {
	for _, program := range []string{"load", "limit"} {
		source, err := data.ReadFile("data/load/" + program + ".c")
		if err != nil {
			return err
		}
		out := filepath.Join(o.Dir, program+".bin")
		if err := os.WriteFile(out+".c", source, 0o600); err != nil {
			return err
		}
		if err := process.Run(ctx, o.Dir, "cc", "-O2", "-Wall", "-Wextra", "-Werror", "-o", out, out+".c"); err != nil {
			return err
		}
		o.Programs[program] = out
	}
	return nil
}

// startCluster starts the demo cluster that the measured directors join, and generates keys
// for them and for an operator.
func startCluster(ctx context.Context, o *Options) (*live.World, layout.Layout, error) {
	l := layout.Random()
	dir := filepath.Join(o.Dir, "rhumb")
	if err := os.MkdirAll(filepath.Join(dir, "keys"), 0o755); err != nil {
		return nil, l, err
	}
	world, err := live.New(ctx, live.Options{Bin: o.Programs["rhumb"], Dir: dir, Layout: l})
	if err != nil {
		return nil, l, err
	}
	for _, key := range [][]string{{"director", "bench"}, {"director", signed}, {"operator", "ann"}, {"dnssec", zone, "--out", "keys"}} {
		if err := process.Run(ctx, dir, o.Programs["rhumb"], append([]string{"keygen"}, key...)...); err != nil {
			return nil, l, errors.Join(err, world.End(ctx))
		}
	}
	return world, l, nil
}

// start starts the selected servers that are installed.
func (o *Options) start(ctx context.Context, l layout.Layout) (all []*runner, err error) {
	for i := range servers {
		s := &servers[i]
		if len(o.Only) > 0 && !slices.Contains(o.Only, s.name) {
			continue
		}
		b := l.Net.Addr().As4()
		b[2], b[3] = 53, byte(i+1)
		r := &runner{server: s, Result: Result{Name: s.name, About: s.about}, config: configData{
			Dir: filepath.Join(o.Dir, strings.TrimSuffix(s.name, "-signed")), Listen: netip.AddrPortFrom(netip.AddrFrom4(b), 5300), Database: o.Database, Seed: l.DirectorGossip(0),
		}}
		args, found := s.command(&r.config, o.Programs, serverCPU)
		if !found {
			_, _ = fmt.Fprintf(o.Log, "skipping %s: not installed\n", s.name)
			continue
		}
		if err := errors.Join(os.MkdirAll(r.config.Dir, 0o755), s.write(&r.config)); err != nil {
			return all, err
		}
		r.process = &process.Process{Name: s.name, Bin: "taskset", Args: args, Log: filepath.Join(o.Dir, s.name+".log"), Failed: func(*process.Stray) {}}
		if err := r.process.Start(); err != nil {
			return all, err
		}
		all = append(all, r)
		if err := o.waitReady(ctx, r); err != nil {
			return all, err
		}
		if s.name == "rhumb" {
			all = append(all, &runner{server: s, config: r.config, process: r.process, Result: Result{Name: changing, About: "rhumb while an operator changes a region's weight every second"}})
		}
	}
	return all, nil
}

// idlePeriod is long enough to include every periodic task of a server.
const idlePeriod = 10 * time.Second

// measureIdle measures the servers' CPU usage without queries.
func (o *Options) measureIdle(ctx context.Context, all []*runner) error {
	_, _ = fmt.Fprintln(o.Log, "measuring idle CPU usage")
	for range 2 { // the first pass is a warm-up
		begun := time.Now()
		for _, r := range all {
			used, err := usageOf(r.process.PID())
			if err != nil {
				return err
			}
			r.idle = used.cpu
		}
		if !wakeup.Sleep(ctx, idlePeriod) {
			return ctx.Err()
		}
		for _, r := range all {
			used, err := usageOf(r.process.PID())
			if err != nil {
				return err
			}
			r.Idle = (used.cpu - r.idle).Seconds() / time.Since(begun).Seconds()
		}
	}
	return nil
}

// waitReady waits until a server answers.
func (o *Options) waitReady(ctx context.Context, r *runner) error {
	const timeout = time.Minute
	for begun := time.Now(); time.Since(begun) < timeout && ctx.Err() == nil; {
		report, err := o.runLoad(ctx, r, time.Second/2, 100)
		if err != nil {
			return err
		}
		if report.Answered > 0 && report.Wrong == 0 {
			return nil
		}
	}
	return fmt.Errorf("%s did not answer queries within a minute: %s", r.name, r.process.LastWords())
}

// loadReport is the load generator's JSON output.
type loadReport struct {
	Seconds               float64
	Answered, Lost, Wrong int64
	P50, P99              int64 // microseconds
	Told                  map[string]int64
}

// runLoad runs the load generator against a server. A rate of 0 means full load.
func (o *Options) runLoad(ctx context.Context, r *runner, time time.Duration, rate int) (loadReport, error) {
	var s loadReport
	args := []string{"-c", loadCPU, o.Programs["load"], r.config.Listen.Addr().String(), strconv.Itoa(int(r.config.Listen.Port())), queryName, o.Clients, fmt.Sprint(time.Seconds()), strconv.Itoa(rate)}
	if r.Name == signed {
		args = append(args, "signed")
	}
	out, err := exec.CommandContext(ctx, "taskset", args...).Output()
	if err == nil {
		err = json.Unmarshal(out, &s)
	}
	if err != nil {
		return s, fmt.Errorf("run load generator against %s: %w", r.name, err)
	}
	return s, nil
}

// measure runs one round for a server and records the result.
func (o *Options) measure(ctx context.Context, r *runner) error {
	if r.Name == changing {
		var varying sync.WaitGroup
		defer varying.Wait()
		measuring, stop := context.WithCancel(ctx)
		defer stop()
		varying.Go(func() { o.varyWeight(measuring, r) })
	}
	before, err := usageOf(r.process.PID())
	if err != nil {
		return err
	}
	full, err := o.runLoad(ctx, r, o.Each, 0)
	if err != nil {
		return err
	}
	after, err := usageOf(r.process.PID())
	if err != nil {
		return err
	}
	steady, err := o.runLoad(ctx, r, o.Each, o.Rate)
	if err != nil {
		return err
	}
	r.add(&full, &steady, after.cpu-before.cpu, after.memory)
	return nil
}

// varyWeight changes a region's weight every second until ctx is canceled.
func (o *Options) varyWeight(ctx context.Context, r *runner) {
	for n := range wakeup.Every(ctx, time.Second) {
		weight := 50 + n%2*10
		// The error is ignored, because ctx may cancel a running command. Any other failure
		// shows up in the report as a low number of weight changes.
		if process.Run(ctx, r.config.Dir, o.Programs["rhumb"], "weight", "eu-west", fmt.Sprint(weight, "%"), "--as", "ann", "--reason", "DNS benchmark", "--force", "--admin", r.config.Listen.Addr().String()+":8088") == nil {
			r.Changes++
		}
	}
}
