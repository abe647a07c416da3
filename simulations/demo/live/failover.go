package live

import (
	"context"
	"errors"
	"io"

	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

// Failover injects each of three region faults runs times, restoring the region in
// between, and prints how long directors kept routing to it.
func (w *World) Failover(ctx context.Context, runs int, out io.Writer) error {
	return client.Losses{
		{Name: "kill -9 of a region", Run: w.failoverRun(func() error { return w.Kill(client.Victim) })},
		{Name: "SIGSTOP of a region", Run: w.failoverRun(func() error { return w.Freeze(client.Victim) })},
		{Name: "SIGSTOP of an agent", Run: w.failoverRun(w.freezeAgent)},
	}.Table(ctx, runs, out)
}

// failoverRun returns a function that injects a fault, times the failover and restores the
// region.
func (w *World) failoverRun(inject func() error) func(context.Context) ([]client.Measurement, error) {
	return func(ctx context.Context) ([]client.Measurement, error) {
		if err := errors.Join(w.Ready(ctx), w.waitNearest(ctx), client.OutOfStep(ctx)); err != nil {
			return nil, err
		}
		all, err := w.client.Failover(ctx, inject, client.Heir)
		return all, errors.Join(err, w.Heal(ctx))
	}
}
