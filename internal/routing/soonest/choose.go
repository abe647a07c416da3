package soonest

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Request describes the request to place.
type Request struct {
	PromptBytes int
	// Tokens is the room that a long prompt needs in a prefix cache. It is 0 for other prompts.
	Tokens float64
	// BytesPerSecond is the rate at which a pod reads (prefills) prompts. If it is 0, cached text does not affect the choice.
	BytesPerSecond float64
	// SharedUses is the number of recent requests whose prompts began with the same cached text as this one, such as a document.
	// It is 0 if the text that the home region has cached is the conversation's own history.
	SharedUses float64
	// Text is the shared text of which the prompt mostly consists, if any.
	Text Text
	// MayQueue means that the request is about to join the back of the home region's queue, and may join another instead.
	MayQueue bool
	// IsHeld means that the home region's caches are full, so the request would have to wait for room if it stayed.
	IsHeld bool
}

// Region describes the home region or a target, as the request would find it.
type Region struct {
	ID core.RegionID
	// RTT is the round trip to the region, and Upload the further time that the request's body would take.
	RTT, Upload time.Duration

	// Wait is the time until the request would get a slot. Backlog is the further time until its pod has read earlier prompts.
	Wait, Backlog time.Duration
	// Service is how long a request holds its slot on average, or 0 if that is unknown.
	Service time.Duration
	// Speed is how fast the pods are, regardless of their load.
	Speed core.Speed
	// Crowding is what each further request in a pod's batch adds to a request's time, as a fraction of its time alone. Only the
	// home region's is known, and it stands for all.
	Crowding float64
	// Pods counts the pods in rotation, and Requests the requests that are there or on their way. Sent is the number of those
	// that the home region has sent, minus the number that this region has sent to the home region.
	Pods, Requests, Sent float64

	// Cached is how many bytes of the prompt a pod there is expected to have cached. Continues means that those bytes are an
	// earlier turn of the request's conversation.
	Cached    int
	Continues bool
	// Evicted is how many bytes recent turns had to read again on average, because the cache had evicted them.
	Evicted float64
	Room    Room

	// HasSlot means that a slot is free there, and within the home region's spillover budget. MayQueue means that the request may
	// wait in that region's queue if there is no such slot.
	HasSlot, MayQueue bool
	// HasConversation means that the request's conversation has moved there, and that the request may still wait for a slot
	// there.
	HasConversation bool
	// IsHelper means that the request may go there merely to finish sooner; see the package comment. Keeps means that the region
	// is one of those chosen to cache the request's shared text; see [MarkKeepers].
	IsHelper, Keeps bool
	// HasCacheRoom means that the request has no room in the home region's caches, and has room in this region's.
	HasCacheRoom bool
	// OtherWeights means that the region serves the model with different weights than the home region. Its answers could differ,
	// so no request goes there just for speed.
	OtherWeights bool
	// Barred rules the region out for this request.
	Barred bool
}

// Room describes a region's caches, in tokens.
type Room struct {
	// Size is the capacity, or 0 if it is unknown. Used includes this request. Away is what the conversations of the region's
	// clients use in other regions.
	Size, Used, Away float64
}

// Choice is the result of [Choose].
type Choice struct {
	// Region is nil if the request should stay at home.
	Region *Region
	// Reason names the main way in which that region saves time.
	Reason Reason
}

// Reason says why a request has left its region. Its values appear in the admin API.
type Reason string

// The reasons of a [Choice].
const (
	ShorterWait Reason = "shorter-wait"
	CachedThere Reason = "cached-there"
	FasterBatch Reason = "faster-batch"
	CacheRoom   Reason = "cache-room"
)

// The reasons for which a request leaves its region although [Choose] has not picked another.
const (
	QueueOverflow Reason = "queue-overflow"
	NoLocalPod    Reason = "no-local-pod"
	LocalTrouble  Reason = "local-trouble"
)

// Choose returns the region in which the request would take the least time. Of equal regions it prefers the home region, and then
// the first target. It appends the estimates that it has compared to into, the home region's first.
func Choose(req *Request, home *Region, targets []Region, into []Estimate) (best Choice, compared []Estimate) {
	c := newComparison(req, home, targets)
	atHome := c.estimate(home)
	least := atHome
	into = append(into, atHome)
	for i := range targets {
		target := &targets[i]
		e := Estimate{Region: target.ID, Excluded: c.exclusion(target)}
		if e.Excluded == "" {
			e = c.estimate(target)
		}
		if e.Excluded == "" && e.Total() < least.Total() {
			least, best = e, Choice{Region: target, Reason: e.reason(&atHome)}
		}
		into = append(into, e)
	}
	if best.Region != nil && best.Region == c.resident {
		best.Reason = CachedThere
	}
	return best, into
}
