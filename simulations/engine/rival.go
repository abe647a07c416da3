package engine

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// This file turns the simulated gateway into another product's, which sends a request elsewhere only for lack of a slot.

// The queue limits that are assumed for other products' gateways.
const (
	rivalQueueLength = 1024
	rivalQueueWait   = 30 * time.Second
)

// rivalQueue returns the queue of another product's gateway.
func (w *World) rivalQueue() admit.Options {
	o := admit.DefaultOptions()
	o.Bound, o.MaxWait = rivalQueueLength, rivalQueueWait
	if _, ok := w.policy.(Offloader); ok {
		// A queued request is normally offered to other regions only if its wait exceeds these thresholds.
		// Every wait exceeds a negative threshold, so here it is offered at once.
		o.OverflowAbove, o.OverflowBelow = -1, -1
	}
	return o
}

// rivalPool implements place.Pool for a gateway that does not judge its pods by their results, their progress or their caches.
type rivalPool struct{ *pool.Pool }

// RespondedRecently takes the pods to be working.
func (rivalPool) RespondedRecently(time.Time, core.ModelName) bool { return true }

// ShouldDivert never avoids a failing model.
func (rivalPool) ShouldDivert(time.Time, core.ModelName) bool { return false }

// SilentPods notices no pod that has stopped generating.
func (rivalPool) SilentPods(core.ModelName) []core.PodID { return nil }

// AllServe takes the pods to be alike, so the queue is served strictly in order.
func (rivalPool) AllServe(core.ModelName, core.Frontend) bool { return true }

// Eligible lists no pods, so a request that has crashed pods is not kept from the last one.
func (rivalPool) Eligible(core.Query) []core.PodID { return nil }

// AnnounceTurn has no request wait for room in a cache.
func (rivalPool) AnnounceTurn(time.Time, core.Query) uint64 { return 0 }
