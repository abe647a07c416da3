package pool

import "github.com/rhumb-lb/rhumb/internal/process/wakeup"

// events is how the pool's parts report changes to the agent and to its metrics. Nothing in it blocks.
type events struct {
	changed chan struct{} // capacity 1; see [Pool.Changed]
	loaded  chan struct{} // capacity 1; see [Pool.LoadChanged]
	metrics *metrics
}

func newEvents(o *Options) events {
	return events{changed: make(chan struct{}, 1), loaded: make(chan struct{}, 1), metrics: newMetrics(o.Registry)}
}

// statusChanged signals the channel of [Pool.Changed] without blocking, so that the caller publishes a new status.
func (ev *events) statusChanged() { wakeup.Notify(ev.changed) }

// loadChanged signals the channel of [Pool.LoadChanged] without blocking, so that the caller sends the peers a new report.
func (ev *events) loadChanged() { wakeup.Notify(ev.loaded) }
