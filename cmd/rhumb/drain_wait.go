package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/client"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// lookEvery is how often a region is looked at while it empties: as often as it speaks.
const lookEvery = 500 * time.Millisecond

// awaitEmpty waits until a drained region has neither requests nor clients who can still
// come by an answer of before the drain. It fails as soon as the drain has ended.
func awaitEmpty(ctx context.Context, cmd *cobra.Command, c *client.Client, region string) error {
	var plan struct {
		TTL float64 `json:"ttl_ms"`
	}
	if err := c.Get(ctx, "/api/v1/plan", &plan); err != nil {
		return err
	}
	expired := time.Now().Add(time.Duration(plan.TTL * float64(time.Millisecond)))
	progress := newBar(cmd.ErrOrStderr())
	defer progress.clear()
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	var unsure error // why it is not known what the region has left, if it is not
	left, ends := 0, ""
	for {
		var standing override.Standing
		said, err := regionOf(ctx, c, region)
		if err == nil {
			left, _ = said.load()
			ends = said.ends(time.Now())
			err = c.Get(ctx, overridesPath, &standing)
		}
		if begins := standing.Weighed(regions.ID(region)); err == nil && begins != nil && begins.Do == override.Drain { // --over
			expired = time.Now().Add(time.Duration(plan.TTL * float64(time.Millisecond)))
		} else if err == nil && standing.Drained(regions.ID(region)) == nil {
			return fmt.Errorf("%s is not drained any more: it was ended before the region was empty", region)
		}
		if err == nil && left == 0 && time.Now().After(expired) {
			return nil
		}
		if ctx.Err() == nil {
			unsure = err
		}
		more := ""
		if time.Now().Before(expired) {
			more = ", and new ones until " + expired.Format(time.TimeOnly)
		}
		progress.say(fmt.Sprintf("%s: %d requests left%s%s", region, left, more, ends))
		select {
		case <-tick.C:
		case <-ctx.Done():
			if unsure != nil {
				return fmt.Errorf("%s is drained; whether it is empty is not known: %w", region, unsure)
			}
			if left == 0 {
				return fmt.Errorf("%s is drained and has no request left, but clients may still come by answers of before, until %s", region, expired.Format(time.TimeOnly))
			}
			return fmt.Errorf("%s is drained, but not empty: %d requests left%s; rhumb status shows when they are done", region, left, ends)
		}
	}
}
