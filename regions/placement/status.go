package placement

import (
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/agent/scale"
)

// This file has what a gateway exchanges with directors, the autoscaler and the region's other gateways.

// Tick runs the periodic steps that depend on the fleet's statuses. Call it every [core.StatusEvery], with this region's
// merged status, which may be nil.
func (r *Region) Tick(now time.Time, own *core.Region) {
	r.Pool.ShareReserves(now, own)
	if r.Spill != nil {
		r.Spill.Divide(now)
		r.Spill.Replan(now)
	}
}

// Models describes each model's pods and queue for the region's status.
func (r *Region) Models(now time.Time) []core.ModelStatus {
	queued, low := r.Queue.Queued()
	models := r.Pool.Models(now, queued)
	r.Pool.AddLowQueued(models, low)
	return models
}

// DescribeTraffic adds to models how much of their traffic other regions could serve. Without that, directors let requests
// leave the region only when it is full. algorithmOf returns the name of a model's balancing algorithm.
func (r *Region) DescribeTraffic(now time.Time, models []core.ModelStatus, algorithmOf func(core.ModelName) string) {
	if r.Places.Spill != nil {
		r.Spill.DescribeTraffic(now, models)
		soonest.ExemptSessions(models, algorithmOf)
	}
}

// Traffic returns the demand that the pods' own load does not show, for autoscaling.
func (r *Region) Traffic(now time.Time) scale.Traffic {
	t := scale.Traffic{
		Refused: r.Queue.Refused(), SpilledIn: r.spilledIn.Counts(), PodSize: r.Pool.PodSize, ContextPods: r.Pool.ConversationPods,
	}
	if r.Spill == nil {
		return t
	}
	t.SpilledOut, t.Diverted = r.Spill.Out(), r.Spill.Diverted(now)
	t.Failover, t.FailoverContexts = r.Spill.Failover(now), r.Spill.FailoverContexts
	if r.Pool.UsesSpareCapacity(core.ClassLow) {
		t.LowSpilledOut = r.Spill.LowOut()
	}
	return t
}

// Hints returns what the region's other gateways need to know besides the pods' loads: the prompts and conversations that
// have changed since the last call, and the slots that each key holds.
func (r *Region) Hints(now time.Time) wire.Hints {
	return wire.Hints{Prefixes: r.Prefixes.Unshared(), Holdings: r.Queue.Holdings(), Contexts: r.Pool.ReportConversations(now)}
}

// MergeHints applies the hints of another gateway of the region. It returns an error if their conversations are malformed.
func (r *Region) MergeHints(now time.Time, gateway string, hints wire.Hints) error {
	r.Prefixes.Merge(now, hints.Prefixes)
	r.Queue.SetPeer(now, gateway, hints.Holdings)
	return r.Pool.MergeConversations(now, hints.Contexts)
}
