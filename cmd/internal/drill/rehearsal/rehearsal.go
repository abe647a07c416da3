// Package rehearsal runs a game day under supervision. It drains gradually, judges by the requests of real clients, and
// stops when they are harmed or can no longer be seen.
//
// forecast.go says beforehand what a drain would do to the last copy of a model, as director/internal/lastcopy finds it.
package rehearsal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
)

// ProbeID begins the ID of each probe request, so that probes do not count as clients.
const ProbeID = "rhumb-game-day-"

// The reasons for which a game day stops.
var (
	errHarm  = errors.New("clients are harmed")
	errBlind = errors.New("lost sight of the fleet")
)

// Fleet is the fleet under test. Its Order also renews an override of the same run, and does not check for overloads.
type Fleet interface {
	gameday.Fleet
	// CheckOwner returns an error if the override would replace one that is not this run's.
	CheckOwner(ctx context.Context, o gameday.Order) error
	// Forecast predicts the combined effect of overrides, and changes nothing.
	Forecast(ctx context.Context, orders []gameday.Order) (Forecast, error)
	// Adapters returns each adapter's base model.
	Adapters(ctx context.Context) (map[string]string, error)
	// Peaks returns the recorded peaks of the last seven days.
	Peaks(ctx context.Context) ([]peaks.Model, error)
	Regions(ctx context.Context) ([]adminapi.Region, error)
	// Requests returns a region's latest records. It fails if those of an agent are missing.
	Requests(ctx context.Context, region string, limit int) ([]usage.Request, error)
}

// WithDrains returns an exported drill with a drain in place of each loss of a region, and any other drill as it is.
func WithDrains(d *simulations.Drill) *simulations.Drill {
	out := *d
	out.Timeline = slices.Clone(d.Timeline)
	for i := range out.Timeline {
		if f := &out.Timeline[i]; f.Do == simulations.LoseRegion && d.Recorded != nil {
			f.Do = simulations.Drain
		}
	}
	return &out
}

// Run is like [gameday.Run] on the given fleet. Both results are nil if the game day could not begin.
func Run(ctx context.Context, fleet Fleet, operator string, o gameday.Options) (*simulations.Result, *drillverdict.Answer, error) {
	if err := gameday.Can(o.Drill); err != nil {
		return nil, nil, err
	}
	o.Ramp = rampOf(o.Drill)
	w, err := newWatcher(ctx, fleet, o.Drill, o.Ramp)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot watch the fleet's clients, so nothing was changed: %w", err)
	}
	overrides := &leases{Fleet: fleet, ramp: o.Ramp, drill: o.Drill, drains: w.tally.drains, held: map[gameday.Order]*lease{}}
	o.Fleet = overrides
	running, stop := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	var alarm error
	watching.Go(func() {
		alarm = w.watch(running)
		stop(alarm)
	})
	probes, err := gameday.Run(running, o)
	stop(nil)
	watching.Wait()
	if alarm != nil && !errors.Is(err, alarm) {
		err = errors.Join(alarm, err)
	}
	w.ended = time.Since(w.began)
	if !errors.Is(err, errBlind) {
		o.Say("waiting for the last requests")
		w.linger(ctx)
	}
	result := w.tally.result(probes, w.ended, err)
	return result, w.answer(result, overrides.applied, operator, err), err
}
