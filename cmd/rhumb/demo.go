package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/telemetry"
	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/inprocess"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/demo/live"
)

// demo holds the flags of rhumb demo.
type demo struct {
	layout    layout.Layout
	check     bool
	failover  int
	processes bool
	idle      bool
	level     string
}

func newDemo() *cobra.Command {
	d := &demo{layout: layout.Default()}
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a local demo cluster with three regions and two directors",
		Long: `Run a demo cluster in one process: two directors and three regions, each with an
agent and simulated Triton pods. It needs no root, setup or internet access. It
prints the dashboard's address and commands to try, then events as they happen,
and sends light background traffic, which begins with a short load test. The
subcommands inject faults into a running demo.

With --processes, every pod, agent and director is a separate process, as in
production, with keys and configuration in a temporary directory.`,
		Args:    cobra.NoArgs,
		PreRunE: func(cmd *cobra.Command, _ []string) error { return d.verify(cmd.Flags().Changed("failover")) },
		RunE: func(cmd *cobra.Command, _ []string) error {
			return d.run(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	cmd.PersistentFlags().TextVar(&d.layout.Net, "net", d.layout.Net, "loopback `/16` network to listen on")
	cmd.PersistentFlags().Uint16Var(&d.layout.Port, "port", d.layout.Port, "`port` of the gateways and redirectors; all other ports shift with it")
	cmd.Flags().BoolVar(&d.check, "check", false, "run a smoke test and exit")
	cmd.Flags().IntVar(&d.failover, "failover", 0, "fail a region this many `times` and measure how soon directors change their answers")
	cmd.Flags().BoolVar(&d.processes, "processes", false, "run every pod, agent and director as a separate process")
	cmd.Flags().BoolVar(&d.idle, "idle", false, "send no background traffic")
	cmd.Flags().StringVar(&d.level, "log", "", "print daemon logs at this `level` or above: debug, info, warn or error")
	cmd.AddCommand(demoActions(&d.layout)...)
	return cmd
}

// verify rejects invalid flag values and combinations.
func (d *demo) verify(hasFailover bool) error {
	err := d.layout.Check()
	if d.check && hasFailover {
		err = errors.Join(err, errors.New("--check and --failover are mutually exclusive"))
	}
	if hasFailover && d.failover < 1 {
		err = errors.Join(err, fmt.Errorf("--failover %d: must be at least 1", d.failover))
	}
	if d.processes && d.layout.Port != layout.Default().Port {
		err = errors.Join(err, fmt.Errorf("--port %d: ports are fixed with --processes; use --net to avoid a conflict", d.layout.Port))
	}
	if d.processes && d.level != "" {
		err = errors.Join(err, errors.New("--log: not supported with --processes, which logs to files in the directory it prints"))
	}
	if err != nil {
		return badInput{err}
	}
	return nil
}

func (d *demo) run(ctx context.Context, out, errs io.Writer) error {
	var err error
	if d.processes {
		err = live.Demo(ctx, d.layout, live.Task{Check: d.check, Failover: d.failover, Idle: d.idle}, out)
	} else {
		err = d.inProcess(ctx, out, errs)
	}
	if errors.Is(err, layout.ErrTaken) {
		return badInput{fmt.Errorf("rhumb demo: %w", err)}
	}
	return err
}

func (d *demo) inProcess(ctx context.Context, out, errs io.Writer) error {
	if d.failover > 0 {
		return inprocess.Failover(ctx, d.failover, out)
	}
	log, err := demoLog(errs, d.level)
	if err != nil {
		return badInput{err}
	}
	build := telemetry.ReadBuild()
	return inprocess.Demo(ctx, inprocess.Options{
		Layout: d.layout, Logger: log, Version: build.Version, Idle: d.idle,
		Registry: func() *prometheus.Registry { return telemetry.NewRegistry(build) },
	}, d.check, out)
}

// demoLog returns a logger for level, or one that discards everything if level is empty.
func demoLog(to io.Writer, level string) (*slog.Logger, error) {
	if level == "" {
		return slog.New(slog.DiscardHandler), nil
	}
	lowest, err := telemetry.ParseLevel(level)
	if err != nil {
		return nil, err
	}
	return telemetry.NewLogger(to, lowest, "text")
}

// demoActions returns the subcommands that control a running demo.
func demoActions(at *layout.Layout) []*cobra.Command {
	crash := demoAction(at, "crash", "Crash a pod of a region (by default the first)")
	crash.Use, crash.Args = "crash REGION [POD]", cobra.RangeArgs(1, 2)
	crash.Example += " 1"
	return []*cobra.Command{
		crash,
		demoAction(at, "lose", "Kill a region's agent and pods without warning, and wait for the failover"),
		demoAction(at, "darken", "Black-hole a region, so that connections to it hang"),
		demoAction(at, "mute", "Partition a region from gossip; it keeps serving and directors probe it"),
		demoAction(at, "heal", "Undo a region's faults and end its drain"),
		demoAction(at, "drain", "Drain a region: running requests finish and new ones go elsewhere"),
		demoAction(at, "undrain", "End a region's drain"),
		demoImpairment(at),
	}
}

func demoAction(at *layout.Layout, do, short string) *cobra.Command {
	return &cobra.Command{
		Use: do + " REGION", Short: short, Example: "  rhumb demo " + do + " eu-west", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o := inprocess.Order{Do: do, Region: args[0]}
			if len(args) == 2 {
				// A pod is named by its number or in full, like eu-west-0.
				pod, err := strconv.Atoi(strings.TrimPrefix(args[1], args[0]+"-"))
				if err != nil {
					return badInput{fmt.Errorf("pod %q: want its number or name, like 0 or %s-0", args[1], args[0])}
				}
				o.Pod = pod
			}
			return sendDemoAction(cmd, *at, o)
		},
	}
}

// sendDemoAction sends an action to the running demo. A rejection is a usage error.
func sendDemoAction(cmd *cobra.Command, l layout.Layout, o inprocess.Order) error {
	err := inprocess.Send(cmd.Context(), l, o)
	if errors.Is(err, inprocess.ErrRefused) {
		return badInput{fmt.Errorf("rhumb demo %s: %w", o.Do, err)}
	}
	if err != nil {
		return err
	}
	note := ""
	if o.Do == "lose" || o.Do == "darken" {
		began := time.Now()
		if err := awaitLoss(cmd.Context(), l, o.Region); err != nil {
			cmd.PrintErrf("warning: the directors have not marked %s lost: %v\n", o.Region, err)
		} else {
			note = fmt.Sprintf("the directors marked it lost after %.1f s\n", time.Since(began).Seconds())
		}
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "done: %s %s\n%s", o.Do, o.Region, note)
	return err
}

// awaitLoss waits until the plan of each of the demo's directors has a region as lost.
func awaitLoss(ctx context.Context, l layout.Layout, region string) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	isLost := func(r adminapi.Region) bool { return r.ID == region && r.State == director.Lost.String() }
	for i := range layout.Directors {
		c, err := adminclient.New(adminclient.Options{Address: l.Admin(i).String()})
		if err != nil {
			return err
		}
		for {
			all, err := c.Regions(ctx)
			if err != nil {
				return err
			}
			if slices.ContainsFunc(all, isLost) {
				break
			}
			time.Sleep(50 * time.Millisecond) // the next call notices if ctx has ended
		}
	}
	return nil
}

func demoImpairment(at *layout.Layout) *cobra.Command {
	o := inprocess.Order{Do: "weather"}
	var percent int
	cmd := &cobra.Command{
		Use: "weather", Short: "Add delay and packet loss to gossip", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if percent < 0 || percent > 100 {
				return badInput{fmt.Errorf("--loss %d: must be 0 to 100 percent", percent)}
			}
			o.Loss = core.Permille(percent * 10)
			return sendDemoAction(cmd, *at, o)
		},
	}
	cmd.Flags().DurationVar(&o.Delay, "delay", 0, "one-way `delay`, at most 1s")
	cmd.Flags().IntVar(&percent, "loss", 0, "`percent` of packets lost")
	return cmd
}
