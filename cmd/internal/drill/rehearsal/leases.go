package rehearsal

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
)

const (
	// A runner that cannot reach the fleet cannot remove its overrides either, so they expire unless it renews them.
	leaseTime  = 15 * time.Second
	renewEvery = 5 * time.Second

	// A drain begins with rampSteps falling weights, for a quarter of its time and at most longestRamp. The drain's own
	// ramp would begin again with each renewal.
	rampSteps   = 3
	longestRamp = 30 * time.Second
)

func endOf(d *simulations.Drill, f *simulations.Fault) time.Duration {
	return min(d.For, f.At+cmp.Or(f.For, d.For))
}

func rampOf(d *simulations.Drill) time.Duration {
	ramp := longestRamp
	for _, f := range d.Timeline {
		if f.Do == simulations.Drain {
			ramp = min(ramp, (endOf(d, &f)-f.At)/4)
		}
	}
	return ramp
}

func hasOwnWeights(d *simulations.Drill, region core.RegionID) bool {
	return slices.ContainsFunc(d.Timeline, func(f simulations.Fault) bool { return f.Do == simulations.Weight && f.Region == region })
}

// leases is a [gameday.Fleet] that carries out each order as a series of short overrides. Look renews them.
type leases struct {
	Fleet
	drill *simulations.Drill
	ramp  time.Duration
	held  map[gameday.Order]*lease
	// applied lists the overrides that the fleet has accepted, without their renewals.
	applied []gameday.Order
	drains  []*drain
}

type lease struct {
	began, renewed time.Time
	stage          gameday.Order // the override that is in effect
}

// stageOf returns the override that stands for an order so long after its start.
func (l *leases) stageOf(o gameday.Order, age time.Duration) gameday.Order {
	if age >= l.ramp || hasOwnWeights(l.drill, o.Region) {
		return o
	}
	left := rampSteps - core.Permille(rampSteps*age/l.ramp)
	return gameday.Order{Do: simulations.Weight, Region: o.Region, Share: core.Whole * left / (rampSteps + 1)}
}

// Order implements [gameday.Fleet].
func (l *leases) Order(ctx context.Context, o gameday.Order, _ time.Duration) error {
	if err := l.CheckOwner(ctx, o); err != nil {
		return err
	}
	forecast, err := l.Forecast(ctx, append(slices.Collect(maps.Keys(l.held)), o))
	if err != nil {
		return err
	}
	if err := forecast.Refusal(l.drill); err != nil {
		return err
	}
	l.held[o] = &lease{began: time.Now(), renewed: time.Now(), stage: l.stageOf(o, 0)}
	return l.apply(ctx, l.held[o].stage)
}

func (l *leases) apply(ctx context.Context, stage gameday.Order) error {
	err := l.Fleet.Order(ctx, stage, leaseTime)
	if err == nil && !slices.Contains(l.applied, stage) {
		l.applied = append(l.applied, stage)
	}
	return err
}

// Lift implements [gameday.Fleet].
func (l *leases) Lift(ctx context.Context, o gameday.Order) error {
	ctx, cancel := context.WithTimeout(ctx, leaseTime)
	defer cancel()
	delete(l.held, o)
	err := l.Fleet.Lift(ctx, o)
	if first := l.stageOf(o, 0); first != o && err == nil {
		err = l.Fleet.Lift(ctx, first)
	}
	return err
}

// Look implements [gameday.Fleet].
func (l *leases) Look(ctx context.Context) (gameday.Sight, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	sight, err := l.Fleet.Look(ctx)
	if err != nil {
		return sight, err
	}
	for _, d := range l.drains {
		if mayKeepAnswers(l.drill, d.name, &d.forecast) { // only the clients' requests can show this drain's effect
			delete(sight.Sent, d.name)
		}
	}
	active := sight.Holds
	sight.Holds = nil
	for o, held := range l.held {
		if slices.ContainsFunc(active, func(a gameday.Order) bool { return a.Do == held.stage.Do && a.Region == o.Region }) {
			sight.Holds = append(sight.Holds, o)
			err = errors.Join(err, l.renew(ctx, o, held))
		}
	}
	return sight, err
}

func (l *leases) renew(ctx context.Context, o gameday.Order, held *lease) error {
	old := held.stage
	next := l.stageOf(o, time.Since(held.began))
	if next == old && time.Since(held.renewed) < renewEvery {
		return nil
	}
	if err := l.apply(ctx, next); err != nil {
		return err
	}
	held.stage = next
	held.renewed = time.Now()
	if old.Do != next.Do {
		return l.Fleet.Lift(ctx, old)
	}
	return nil
}
