package agent

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/override"
)

// drain is why the region takes no new clients, if it does not.
type drain struct {
	Draining bool      `json:"draining"`
	Reason   string    `json:"reason,omitempty"`
	Since    time.Time `json:"since,omitzero"`
}

// drains reports whether the region takes no new clients. An agent that stops
// takes none whatever an operator says.
func (a *Agent) drains() bool { return a.drainedBy().Draining || a.stopped.Load() != 0 }

// drainedBy is why the region is drained, if it is: it was told here, or an operator told
// the fleet.
func (a *Agent) drainedBy() *drain {
	if here := a.drain.Load(); here.Draining || a.ordered.Load() == nil {
		return here
	}
	return a.ordered.Load()
}

// obey drains the region while an operator's word does. Directors know of it by
// themselves; so does who asks the gateway whether it is ready, and other regions when no
// director is left.
func (a *Agent) obey(now time.Time) {
	standing := override.Stand(a.gossip.Overrides(), now)
	o, was := standing.Drained(a.opts.Region), a.ordered.Load()
	switch {
	case o == nil && was != nil:
		a.ordered.Store(nil)
		a.log.Info("drain", "from", true, "to", a.drain.Load().Draining, "reason", "the drain override expired or was removed")
	case o != nil && (was == nil || !was.Since.Equal(o.At.Time())):
		a.ordered.Store(&drain{Draining: true, Reason: o.By(), Since: o.At.Time()})
		a.log.Info("drain", "from", was != nil, "to", true, "reason", o.By())
	}
}

// Drain takes the region out of the plan, or puts it back. Requests that still
// come are served: the clients have not heard yet.
func (a *Agent) Drain(draining bool, reason string) {
	old := a.drain.Load()
	if old.Draining == draining {
		return
	}
	d := &drain{Draining: draining, Reason: reason}
	if draining {
		d.Since = a.opts.Now()
	}
	a.drain.Store(d)
	a.log.Info("drain", "from", old.Draining, "to", draining, "reason", reason)
	a.nudge()
}
