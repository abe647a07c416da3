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
	"time"

	"github.com/rhumb-lb/rhumb/simulations/layout"
	"github.com/rhumb-lb/rhumb/simulations/live"
	"github.com/rhumb-lb/rhumb/simulations/process"
)

// Options are how to measure.
type Options struct {
	// Programs are where programs are that are not where the system looks: rhumb, coredns.
	Programs map[string]string
	// Dir is an existing folder for all files.
	Dir string
	// Database is one in MaxMind's City format, and Clients a file of addresses in it, a line each.
	Database, Clients string
	// Only names the servers to measure; none is all that are installed.
	Only []string
	// Rounds is how often each is measured, in turn, for Each at full load and at Rate a second.
	Rounds int
	Each   time.Duration
	Rate   int
	// Log is told what happens.
	Log io.Writer
}

// The processors of servers and of who asks them. With two, what else runs is where it finds room.
const ofServers, ofLoad = "0", "1"

// runner is a server that runs.
type runner struct {
	*server
	place   place
	process *process.Process
	idle    time.Duration // processor time when its rest began
	Result
}

// Bench measures all servers in turn, round by round, so that what else happens on the machine
// happens to all of them.
func Bench(ctx context.Context, o Options) (results []Result, err error) {
	if err := o.compile(ctx); err != nil {
		return nil, err
	}
	world, l, err := startWorld(ctx, &o)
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
	if err := o.rest(ctx, all); err != nil {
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

// compile makes the C programs: who asks, and the limit.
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

// startWorld starts the agents and pods of three regions, of whom the director that is measured
// hears, and makes keys for it and for an operator.
func startWorld(ctx context.Context, o *Options) (*live.World, layout.Layout, error) {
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

// start starts all servers that are wanted and installed.
func (o *Options) start(ctx context.Context, l layout.Layout) (all []*runner, err error) {
	for i := range servers {
		s := &servers[i]
		if len(o.Only) > 0 && !slices.Contains(o.Only, s.name) {
			continue
		}
		b := l.Net.Addr().As4()
		b[2], b[3] = 53, byte(i+1)
		r := &runner{server: s, Result: Result{Name: s.name, About: s.about}, place: place{
			Dir: filepath.Join(o.Dir, strings.TrimSuffix(s.name, "-signed")), Listen: netip.AddrPortFrom(netip.AddrFrom4(b), 5300), Database: o.Database, Seed: l.DirectorGossip(0),
		}}
		args, there := s.command(&r.place, o.Programs, ofServers)
		if !there {
			_, _ = fmt.Fprintf(o.Log, "skipping %s: not installed\n", s.name)
			continue
		}
		if err := errors.Join(os.MkdirAll(r.place.Dir, 0o755), s.write(&r.place)); err != nil {
			return all, err
		}
		r.process = &process.Process{Name: s.name, Bin: "taskset", Args: args, Log: filepath.Join(o.Dir, s.name+".log"), Failed: func(*process.Stray) {}}
		if err := r.process.Start(); err != nil {
			return all, err
		}
		all = append(all, r)
		if err := o.ready(ctx, r); err != nil {
			return all, err
		}
		if s.name == "rhumb" {
			all = append(all, &runner{server: s, place: r.place, process: r.process, Result: Result{Name: changing, About: "rhumb while an operator changes a region's weight every second"}})
		}
	}
	return all, nil
}

// restFor is long enough for everything that a server does by the clock.
const restFor = 10 * time.Second

// rest measures what servers use while nobody asks them.
func (o *Options) rest(ctx context.Context, all []*runner) error {
	_, _ = fmt.Fprintln(o.Log, "measuring idle CPU usage")
	for _, wait := range []time.Duration{restFor, restFor} { // after the first they have settled
		begun := time.Now()
		for _, r := range all {
			used, err := usageOf(r.process.PID())
			if err != nil {
				return err
			}
			r.idle = used.cpu
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(wait):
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

// ready waits until a server answers.
func (o *Options) ready(ctx context.Context, r *runner) error {
	const patience = time.Minute
	for begun := time.Now(); time.Since(begun) < patience && ctx.Err() == nil; {
		said, err := o.ask(ctx, r, time.Second/2, 100)
		if err != nil {
			return err
		}
		if said.Answered > 0 && said.Wrong == 0 {
			return nil
		}
	}
	return fmt.Errorf("%s did not answer queries within a minute: %s", r.name, r.process.LastWords())
}

// said is what the asker says.
type said struct {
	Seconds               float64
	Answered, Lost, Wrong int64
	P50, P99              int64 // microseconds
	Told                  map[string]int64
}

// ask has a server be asked for a time, at a rate, or as fast as it answers.
func (o *Options) ask(ctx context.Context, r *runner, time time.Duration, rate int) (said, error) {
	var s said
	args := []string{"-c", ofLoad, o.Programs["load"], r.place.Listen.Addr().String(), strconv.Itoa(int(r.place.Listen.Port())), question, o.Clients, fmt.Sprint(time.Seconds()), strconv.Itoa(rate)}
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

// measure adds one round of a server.
func (o *Options) measure(ctx context.Context, r *runner) error {
	if r.Name == changing {
		stop := o.change(ctx, r)
		defer stop()
	}
	before, err := usageOf(r.process.PID())
	if err != nil {
		return err
	}
	full, err := o.ask(ctx, r, o.Each, 0)
	if err != nil {
		return err
	}
	after, err := usageOf(r.process.PID())
	if err != nil {
		return err
	}
	steady, err := o.ask(ctx, r, o.Each, o.Rate)
	if err != nil {
		return err
	}
	r.add(&full, &steady, after.cpu-before.cpu, after.memory)
	return nil
}

// change has an operator give a region another weight each second, until it is stopped.
func (o *Options) change(ctx context.Context, r *runner) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for weight := 50; ; weight = 110 - weight {
			// That it is cut off at the end is no failure, and what else fails shows in the count of changes.
			if process.Run(ctx, r.place.Dir, o.Programs["rhumb"], "weight", "eu-west", fmt.Sprint(weight, "%"), "--as", "ann", "--reason", "DNS benchmark", "--force", "--admin", r.place.Listen.Addr().String()+":8088") == nil {
				r.Changes++
			}
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
		}
	}()
	return func() { cancel(); <-ended }
}
