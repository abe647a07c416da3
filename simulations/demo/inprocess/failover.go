package inprocess

import (
	"context"
	"io"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

// scenario describes one way in which a region fails.
type scenario struct {
	lossy  bool // add 100 ms of delay and 10% loss to gossip links
	inject func(w *World, region string) error
}

var scenarios = client.Losses{
	{Name: "killed", Run: scenario{false, (*World).Kill}.run},
	{Name: "black hole", Run: scenario{false, (*World).Darken}.run},
	{Name: "black hole, lossy gossip", Run: scenario{true, (*World).Darken}.run},
}

// Failover injects each of three region faults runs times, each time in a new cluster,
// and prints how long directors kept routing to the region.
func Failover(ctx context.Context, runs int, out io.Writer) error {
	return scenarios.Table(ctx, runs, out)
}

func (x scenario) run(ctx context.Context) (all []client.Measurement, err error) {
	w, err := NewAnywhere(ctx, Options{noHoldDown: true}) // the region never recovers from the fault
	if err != nil {
		return nil, err
	}
	err = w.runWhile(ctx, func(ctx context.Context) (err error) {
		all, err = x.measure(ctx, w)
		return err
	})
	return all, err
}

func (x scenario) measure(ctx context.Context, w *World) ([]client.Measurement, error) {
	if err := w.Ready(ctx); err != nil {
		return nil, err
	}
	if x.lossy {
		if err := w.Weather(lossyDelay, lossyDropRate); err != nil {
			return nil, err
		}
	}
	if err := client.OutOfStep(ctx); err != nil {
		return nil, err
	}
	c := client.New(w.opts.Layout)
	defer c.Close()
	fallbacks := []core.RegionID{client.Heir}
	if x.lossy {
		// Once members have measured the added delay, all regions are equally far apart, so
		// either remaining region is a valid fallback.
		fallbacks = append(fallbacks, "ap-northeast")
	}
	return c.Failover(ctx, func() error { return x.inject(w, client.Victim) }, fallbacks...)
}
