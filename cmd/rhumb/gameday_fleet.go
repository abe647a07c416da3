package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/client"
	"github.com/rhumb-lb/rhumb/regions/override"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
)

// realFleet is a fleet as an operator orders it by a director.
type realFleet struct {
	op  *issuer
	cmd *cobra.Command
	c   *client.Client
	day string // the reason of its orders, by which it knows them from others'
}

func newRealFleet(op *issuer, cmd *cobra.Command, c *client.Client) *realFleet {
	return &realFleet{op, cmd, c, "game day of " + time.Now().UTC().Format(time.RFC3339Nano)}
}

// Order implements gameday.Fleet.
func (f *realFleet) Order(ctx context.Context, o gameday.Order, ends time.Duration) error {
	old, err := f.standing(ctx, o)
	switch {
	case err != nil:
		return err
	case old != nil:
		return fmt.Errorf("there is one already: %s, %s", old, old.By())
	}
	f.op.reason, f.op.hold = f.day, ends
	_, err = f.op.say(f.cmd, f.c, override.Override{Do: override.Do(o.Do), Region: o.Region, Weight: o.Share})
	return err
}

// Lift implements gameday.Fleet. What others have ordered stays.
func (f *realFleet) Lift(ctx context.Context, o gameday.Order) error {
	old, err := f.standing(ctx, o)
	if err != nil || old == nil || old.Reason != f.day {
		return err
	}
	f.cmd.SetContext(ctx) // the command's own may be over
	_, err = f.op.say(f.cmd, f.c, override.Override{Do: override.Do(o.Do), Region: o.Region, Lifts: true})
	return err
}

// standing is the word of an order's kind that is said of its region, whoever said it, nil if none is. One
// that has no effect, as a weight while the region is drained, is one, too.
func (f *realFleet) standing(ctx context.Context, o gameday.Order) (*override.Override, error) {
	var s override.Standing
	err := f.c.Get(ctx, overridesPath, &s)
	all := s.Holds
	for _, lost := range s.Lost {
		all = append(all, lost.Override)
	}
	for i := range all {
		if all[i].Do == override.Do(o.Do) && all[i].Region == o.Region {
			return &all[i], err
		}
	}
	return nil, err
}
