package agent

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/override"
)

// drain records whether, why and since when the region is drained.
type drain struct {
	Draining bool      `json:"draining"`
	Reason   string    `json:"reason,omitempty"`
	Since    time.Time `json:"since,omitzero"`
	// EmptyBy is when the region's pods should have no streams left, or zero if they may finish.
	EmptyBy time.Time `json:"empty_by,omitzero"`

	isLasting bool // it comes from Options.Draining
}

// emptyBy returns the deadline of an operator's drain, or the zero time.
func (a *Agent) emptyBy() time.Time {
	if d := a.drainOverride.Load(); d != nil {
		return d.EmptyBy
	}
	return time.Time{}
}

// drains reports whether the region is drained or the agent is shutting down.
func (a *Agent) drains() bool { return a.drainedBy().Draining || a.stopped.Load() != 0 }

// drainedBy returns the effective drain state. The setting takes precedence over a drain through the admin API,
// and that over a fleet-wide override.
func (a *Agent) drainedBy() *drain {
	if set := a.drainSetting.Load(); set != nil {
		return set
	}
	if here := a.drain.Load(); here.Draining || a.drainOverride.Load() == nil {
		return here
	}
	return a.drainOverride.Load()
}

// applyDrainSetting applies [Options.Draining].
func (a *Agent) applyDrainSetting(draining bool) {
	if draining == (a.drainSetting.Load() != nil) {
		return
	}
	var set *drain
	if draining {
		set = &drain{Draining: true, Reason: "the setting agent.draining", Since: a.opts.Now(), isLasting: true}
	}
	was := a.drainedBy().Draining
	a.drainSetting.Store(set)
	a.log.Info("drain state changed", "from", was, "to", a.drainedBy().Draining, "reason", "the setting agent.draining")
	a.requestPublish()
}

// applyDrainOverride mirrors an operator's drain override in the agent's own state. Directors see
// the override directly; the copy makes the drain visible to readiness checks, and to other regions
// when no director is running.
func (a *Agent) applyDrainOverride(now time.Time) {
	standing := override.Stand(a.gossip.Overrides(), now)
	o, was := standing.Drained(a.opts.Region), a.drainOverride.Load()
	switch {
	case o == nil && was != nil:
		a.drainOverride.Store(nil)
		a.log.Info("drain state changed", "from", true, "to", a.drainedBy().Draining, "reason", "the drain override expired or was removed")
	case o != nil && (was == nil || !was.Since.Equal(o.At.Time())):
		a.drainOverride.Store(&drain{Draining: true, Reason: o.By(), Since: o.At.Time(), EmptyBy: o.Deadline()})
		a.log.Info("drain state changed", "from", was != nil, "to", true, "reason", o.By())
	}
}

// Drain removes the region from the routing plan or restores it. Requests that still arrive, from
// clients with cached DNS answers, are served.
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
	a.log.Info("drain state changed", "from", old.Draining, "to", draining, "reason", reason)
	a.requestPublish()
}
