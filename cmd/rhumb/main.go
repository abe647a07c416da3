// Command rhumb routes inference traffic across regions. It contains the agent and director daemons
// and the tools to operate and test them.
//
// It exits with 0 on success, 1 on failure, 2 on invalid usage or input, and 3 if a drill's verdict is unproven.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/handover"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/telemetry"
	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

func main() {
	// The first signal cancels the context, which drains the daemons. stop then restores default
	// signal handling, so a second signal kills the process.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	limitHeapGrowth = daemon.LimitHeapGrowth
	collectLess = func() { debug.SetGCPercent(shortLivedGCPercent) }
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// limitHeapGrowth is called by the commands that run a gateway. It affects the whole process, so tests leave it out.
var limitHeapGrowth = func() {}

// collectLess is like limitHeapGrowth for a command that reads many keys, and holds them until it exits.
var collectLess = func() {}

const shortLivedGCPercent = 400

// Exit codes that scripts can use.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2 // invalid usage or input
	// exitUnproven is for a drill that shows neither that a fleet survives nor that it fails.
	exitUnproven = 3
)

// badInput marks an error as a usage error, which exits with exitUsage.
type badInput struct{ error }

// Unwrap returns the underlying error.
func (e badInput) Unwrap() error { return e.error }

// run executes one command line and returns its exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	root := newRoot()
	// Any error before the command itself starts is a usage error.
	started := false
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		if err := checkOutput(cmd); err != nil {
			return err
		}
		applyEnv(cmd)
		started = true
		return nil
	}
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(ctx)
	defer flushStreams(cmd)
	stderr = cmd.ErrOrStderr() // a daemon has replaced it by a queue
	if err != nil {
		handover.StayDown(err)
		defer noteIgnoredCredential(cmd, stderr)
	}
	var bad badInput
	switch {
	case err == nil:
		return exitOK
	case !started:
		fmt.Fprintf(stderr, "rhumb: %v\nsee %s --help\n", err, cmd.CommandPath())
		return exitUsage
	case errors.As(err, &bad), errors.As(err, new(access.InputError)):
		fmt.Fprintln(stderr, err)
		return exitUsage
	default:
		fmt.Fprintf(stderr, "rhumb: %v\n", err)
		if verdict, ok := errors.AsType[*drillverdict.Error](err); ok && verdict.Verdict == drillverdict.Unproven {
			return exitUnproven
		}
		return exitFailed
	}
}

// newRoot builds the command tree.
func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:           "rhumb",
		Short:         "Balance inference traffic over your servers, on one machine or across regions",
		Version:       strings.TrimPrefix(telemetry.ReadBuild().String(), "rhumb "),
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.SetVersionTemplate("rhumb {{.Version}}\n")
	root.PersistentFlags().StringP("output", "o", "text", "`format` of the output: text or json")
	root.AddCommand(newAgent(), newCheck(), newDemo(), newDirector(), newDrill(), newGossip(), newInit(), newInvite(), newJoin(), newRun(), newKeygen(), newKeys(), newPod(), newRenew(), newRetire(), newServe(), newVersion(), newWAN(),
		newDrain(), newUndrain(), newWeight(), newPin(), newUnpin(), newFreeze(false), newFreeze(true), newOverrides(), newExplain(), newStatus())
	root.AddCommand(newUsage(), newRequests(), newConnect(), newRestart(), newService())
	root.AddCommand(newRoutes(), newTeams(), newPrices(), newApply(), newExport(), newChanges(), newBackup(), newRestore())
	groupCommands(root)
	addExamples(root)
	for _, cmd := range withDescendants(root) {
		unifyFlags(cmd)
		wrapArgErrors(cmd)
		addCompletion(cmd)
	}
	return root
}

// wrapArgErrors makes cmd show its usage line when the argument count is wrong.
func wrapArgErrors(cmd *cobra.Command) {
	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if check(cmd, args) == nil {
				return nil
			}
			got := strings.Join(append([]string{cmd.CommandPath()}, args...), " ")
			return fmt.Errorf("want %s, got %s", strings.TrimSuffix(cmd.UseLine(), " [flags]"), backends.Redact(got))
		}
	}
}

func withDescendants(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		all = append(all, withDescendants(sub)...)
	}
	return all
}

// newGroup returns a parent command. Running it without a subcommand is a usage error.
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
