package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

func newDrain() *cobra.Command {
	var over, by time.Duration
	cmd, op := newOverrideCommand("drain REGION", "Stop routing new clients to a region",
		`Stop routing new clients to a region. Running requests finish, and clients with
cached DNS answers are still served, as are requests that no other region can
serve. --over reduces traffic gradually. --wait blocks until the region is idle,
or fails after its time and names the busy models; the region stays drained
either way.

--by moves the streams that are still running to other regions, so that the pods
are idle after that time, and waits for it. It fails if requests could not move.
Moved streams still pass through this region's agents.`, cobra.ExactArgs(1), func(args []string) (override.Override, error) {
			return ofRegion(override.Override{Do: override.Drain, Over: over, Within: by})(args)
		})
	op.addCreateFlags(cmd)
	cmd.Flags().DurationVar(&over, "over", 0, "reduce traffic to zero over this `duration`, such as 10m")
	cmd.Flags().DurationVar(&by, "by", 0, "move running streams to other regions within this `duration`, such as 2m")
	var wait drainWait
	wait.add(cmd)
	submit := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		args = wait.takeLimit(args)
		if by > op.expiry {
			return badInput{fmt.Errorf("rhumb drain: --by %v comes after the drain expires; raise --expires", by)}
		}
		if err := submit(cmd, args); err != nil || !wait.enabled && by == 0 {
			return err
		}
		limit := 10 * time.Minute
		if wait.limit != nil {
			limit = *wait.limit
		} else if by > 0 {
			limit = by + drainReportDelay
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), limit)
		defer cancel()
		return withClient(op.daemon, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
			return awaitEmpty(ctx, cmd, c, args[0], by > 0)
		})(cmd, args)
	}
	return cmd
}

// unprovenDrain returns a warning for each model that may not fit after o, if that is a drain. It leaves errors to the
// override's own request.
func unprovenDrain(ctx context.Context, c *adminclient.Client, o override.Override) []string {
	var check adminapi.Preflight
	if o.Do != override.Drain || o.Lifts || c.Get(ctx, "/api/v1/preflight?drain="+url.QueryEscape(string(o.Region)), &check) != nil {
		return nil
	}
	return mapSlice(check.Unproven, func(text string) string { return text + "; watch rhumb status, and undrain if queues form" })
}

// drainWait is the flag --wait of rhumb drain. It takes a duration as in other commands, but was released as a switch.
type drainWait struct {
	enabled bool
	limit   *time.Duration // nil for the default
	nextArg int            // index of the argument that follows the flag
}

func (w *drainWait) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolFunc("wait", "wait until the region is idle, for 10m or the duration that follows", func(text string) (err error) {
		w.nextArg = flags.NArg()
		if w.enabled, err = strconv.ParseBool(text); err == nil {
			return nil
		}
		w.enabled = true
		return w.setLimit(text)
	})
	cmd.Args = func(cmd *cobra.Command, args []string) error { return cobra.ExactArgs(1)(cmd, w.takeLimit(args)) }
}

func (w *drainWait) setLimit(text string) error {
	limit, ok := userfile.ParseDuration(text)
	if !ok {
		return errNoDuration
	}
	w.limit = &limit
	return nil
}

// takeLimit reads the duration of "--wait 5m", which pflag leaves among the arguments, and returns the others.
func (w *drainWait) takeLimit(args []string) []string {
	if w.enabled && len(args) == 2 && w.nextArg < len(args) && w.setLimit(args[w.nextArg]) == nil {
		return slices.Concat(args[:w.nextArg], args[w.nextArg+1:])
	}
	return args
}

func newUndrain() *cobra.Command {
	cmd, op := newOverrideCommand("undrain REGION", "End a region's drain", "", cobra.ExactArgs(1),
		ofRegion(override.Override{Do: override.Drain, Lifts: true}))
	submit := cmd.RunE
	cmd.RunE = withClient(op.daemon, func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
		if r, _, _ := fetchRegion(cmd.Context(), c, args[0]); r != nil && r.LastingDrain { // submit reports the errors
			return badInput{fmt.Errorf("rhumb undrain: %s is drained by the setting agent.draining; remove that setting first", r.ID)}
		}
		return submit(cmd, args)
	})
	return cmd
}

// drainPollInterval is how often rhumb drain --wait checks the region's load. It matches the interval at
// which regions publish their status.
const drainPollInterval = 500 * time.Millisecond

// drainReportDelay allows for a region's status to arrive after the deadline of a drain.
const drainReportDelay = 2 * time.Second

// errStranded ends the message about requests that have missed the deadline of a drain.
var errStranded = errors.New(`the agents log each with its reason, as "request could not move before its deadline"`)

// forwarded returns the number of requests that pass through a region's agents to other regions.
func forwarded(r *adminapi.Region) (requests int) {
	for _, m := range r.Models {
		for _, to := range m.Spills {
			requests += int(to.InFlight)
		}
	}
	return requests
}

// awaitEmpty waits until a drained region has no requests and DNS answers from before the drain
// have expired. It fails if the drain is removed. moves means that the drain has a deadline.
func awaitEmpty(ctx context.Context, cmd *cobra.Command, c *adminclient.Client, region string, moves bool) error {
	plan, err := c.Plan(ctx)
	if err != nil {
		return err
	}
	expired := time.Now().Add(time.Duration(plan.TTL * float64(time.Millisecond)))
	progress := newBar(cmd.ErrOrStderr())
	var pollErr error // error of the last completed poll
	left, relayed, ends := 0, 0, ""
	defer func() {
		if progress.clear(); moves && relayed > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "%d requests run in other regions and still pass through the agents of %s.\n", relayed, region)
		}
	}()
	for range wakeup.Every(ctx, drainPollInterval) {
		var active override.Standing
		status, all, err := fetchRegion(ctx, c, region)
		if err == nil {
			left, _ = regionLoad(status)
			relayed = forwarded(status)
			ends = drainEstimate(status, time.Now()) + busyModels(status, all)
			err = c.Get(ctx, overridesPath, &active)
		}
		if ramp := active.Weighed(core.RegionID(region)); err == nil && ramp != nil && ramp.Do == override.Drain { // a gradual drain (--over) is still in progress
			expired = time.Now().Add(time.Duration(plan.TTL * float64(time.Millisecond)))
		} else if err == nil && active.Drained(core.RegionID(region)) == nil {
			return fmt.Errorf("%s is no longer drained: the drain was removed before the region was empty", region)
		}
		if err == nil && left == 0 && time.Now().After(expired) {
			return nil
		}
		if ctx.Err() == nil {
			pollErr = err
		}
		more := ""
		if time.Now().Before(expired) {
			more = ", new ones may arrive until " + expired.Format(time.TimeOnly)
		}
		progress.setLine(fmt.Sprintf("%s: %d requests left%s%s", region, left, more, ends))
	}
	if pollErr != nil {
		return fmt.Errorf("%s is drained, but its remaining load is unknown: %w", region, pollErr)
	}
	if moves && left == 0 {
		return nil // requests that still arrive go to other regions
	}
	if moves {
		return fmt.Errorf("%s is drained, but %d requests could not move and still run there%s; %w", region, left, ends, errStranded)
	}
	if left == 0 {
		return fmt.Errorf("%s is drained and idle, but clients with cached DNS answers may arrive until %s", region, expired.Format(time.TimeOnly))
	}
	return fmt.Errorf("%s is drained, but not empty: %d requests left%s; rhumb status shows when they are done", region, left, ends)
}
