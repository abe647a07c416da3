// Command rhumb directs inference traffic across the world: it is the agent of
// a region, a director of the fleet, and the tools to run and try both.
//
// It exits with 0 when all is well, 1 when something failed, and 2 when it was
// called wrongly or given a bad file.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/telemetry"
)

func main() {
	// The first signal ends the context, so that the daemons drain; a second one
	// kills, because stop gives the signals back.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// Exit codes that scripts can use.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2 // called wrongly, or given bad input
)

// badInput is an error for which the caller is to blame.
type badInput struct{ error }

// Unwrap returns the error itself.
func (e badInput) Unwrap() error { return e.error }

// run executes one command line and returns its exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	root := newRoot()
	// What fails before a command's own code runs was a mistake on the command line.
	started := false
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		if err := checkOutput(cmd); err != nil {
			return err
		}
		started = true
		return nil
	}
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(ctx)
	var bad badInput
	switch {
	case err == nil:
		return exitOK
	case !started:
		fmt.Fprintf(stderr, "rhumb: %v\nsee %s --help\n", err, cmd.CommandPath())
		return exitUsage
	case errors.As(err, &bad):
		fmt.Fprintln(stderr, err)
		return exitUsage
	default:
		fmt.Fprintf(stderr, "rhumb: %v\n", err)
		return exitFailed
	}
}

// newRoot is the whole tree of commands.
func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:           "rhumb",
		Short:         "Route inference traffic to the region that responds fastest",
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.PersistentFlags().StringP("output", "o", "text", "`format` of the output: text or json")
	root.AddCommand(newAgent(), newCheck(), newDemo(), newDirector(), newDrill(), newGossip(), newKeygen(), newPod(), newServe(), newVersion(), newWAN(),
		newDrain(), newUndrain(), newWeight(), newPin(), newUnpin(), newFreeze(false), newFreeze(true), newOverrides(), newExplain(), newStatus())
	usage(root)
	return root
}

// usage has all commands say what they want when they are given too much or too little.
func usage(cmd *cobra.Command) {
	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if check(cmd, args) == nil {
				return nil
			}
			got := strings.Join(append([]string{cmd.CommandPath()}, args...), " ")
			return fmt.Errorf("want %s, got %s", strings.TrimSuffix(cmd.UseLine(), " [flags]"), got)
		}
	}
	for _, sub := range cmd.Commands() {
		usage(sub)
	}
}

// newGroup is a command that only holds others; by itself it is a mistake.
func newGroup(use, short string, commands ...*cobra.Command) *cobra.Command {
	group := &cobra.Command{
		Use: use, Short: short,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return badInput{fmt.Errorf("%s: missing subcommand; see %s --help", cmd.CommandPath(), cmd.CommandPath())}
			}
			return badInput{fmt.Errorf("%s: no such command %q; see %s --help", cmd.CommandPath(), args[0], cmd.CommandPath())}
		},
	}
	group.AddCommand(commands...)
	return group
}

func newVersion() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print version and build information",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return show(cmd, telemetry.ReadBuild())
		},
	}
}
