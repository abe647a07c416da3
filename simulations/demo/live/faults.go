package live

import (
	"context"
	"errors"
	"syscall"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
)

// regionProcesses returns a region's agent and pods.
func (w *World) regionProcesses(id core.RegionID) []*process.Process {
	r := regionIndex(id)
	return append([]*process.Process{w.agents[r]}, w.pods[r]...)
}

// Kill sends SIGKILL to a region's agent and pods.
func (w *World) Kill(id core.RegionID) error {
	var errs []error
	for _, p := range w.regionProcesses(id) {
		errs = append(errs, p.Kill())
	}
	return errors.Join(errs...)
}

// Freeze sends SIGSTOP to a region's agent and pods. The kernel still accepts
// connections, but nothing responds.
func (w *World) Freeze(id core.RegionID) error {
	var errs []error
	for _, p := range w.regionProcesses(id) {
		_, err := p.Signal(syscall.SIGSTOP, false)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Heal restarts exited processes, resumes stopped ones and waits until the cluster is
// ready.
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
