package live

import (
	"context"
	"errors"
	"syscall"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations/process"
)

// crew are the processes of a region: its agent and its pods.
func (w *World) crew(id regions.ID) []*process.Process {
	r := region(id)
	return append([]*process.Process{w.agents[r]}, w.pods[r]...)
}

// Kill kills -9 all of a region.
func (w *World) Kill(id regions.ID) error {
	var errs []error
	for _, p := range w.crew(id) {
		errs = append(errs, p.Kill())
	}
	return errors.Join(errs...)
}

// Freeze stops all of a region by SIGSTOP: connections are still made, by the
// kernel, and nothing answers.
func (w *World) Freeze(id regions.ID) error {
	var errs []error
	for _, p := range w.crew(id) {
		_, err := p.Signal(syscall.SIGSTOP, false)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Heal starts and lets go on whatever does not run of a world, and waits until
// both directors see all of it.
func (w *World) Heal(ctx context.Context) error {
	for _, p := range w.all() {
		if err := p.Start(); err != nil {
			return err
		}
		if _, err := p.Signal(syscall.SIGCONT, false); err != nil {
			return err
		}
	}
	return w.Ready(ctx)
}
