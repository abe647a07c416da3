package agent

import (
	"context"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

// discover runs the discovery sources, switching to new ones when a reload replaces them. It
// returns when ctx is done or one of the initial sources fails.
func (a *Agent) discover(ctx context.Context) error {
	sources := a.opts.Sources
	for initial := true; ; initial = false {
		running, stop := context.WithCancel(ctx)
		failed := make(chan error, len(sources))
		var all sync.WaitGroup
		for i, s := range sources {
			all.Go(func() {
				err := s.Run(running, func(pods []core.Pod) { a.found(i, pods) })
				if err != nil && initial {
					failed <- err
				} else if err != nil {
					a.log.Error("discovery source failed after a reload; keeping the previous pods", "error", err)
				}
			})
		}
		var err error
		select {
		case <-ctx.Done():
		case err = <-failed:
		case sources = <-a.newSources:
		}
		stop()
		all.Wait()
		if err != nil || ctx.Err() != nil {
			return err
		}
		a.instrument(sources)
		a.podsMu.Lock()
		a.sources = sources
		a.pods.Reset(len(sources))
		clear(a.podsBySource)
		a.podsMu.Unlock()
	}
}

// instrument passes a logger, metrics and settings to the discovery sources.
func (a *Agent) instrument(sources []discovery.Source) {
	for _, s := range sources {
		s.Report(a.opts.Logger.With("region", a.opts.Region), a.sourceMetrics)
		if a.opts.Probe.LetSleep {
			s.LetSleep()
		}
	}
}

// found records the pods that one discovery source has found, replacing its
// previous set.
func (a *Agent) found(source int, pods []core.Pod) {
	a.podsMu.Lock()
	defer a.podsMu.Unlock()
	a.pods.Set(source, pods)
	a.podsBySource[source] = pods
	a.inventory.SetPods(a.pods.Pods())
	a.applyLocked(a.catalog.Load().configured)
}
