package soonest

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Request describes the request to place.
type Request struct {
	PromptBytes int
	// Tokens is the size of a long prompt that needs room in a cache, and otherwise 0.
	Tokens float64
	// BytesPerSecond is the rate at which a pod reads prompts, or 0 if caches do not count.
	BytesPerSecond float64
	// SharedUses is the number of recent requests that began with the text which the home region has cached, such as a document.
	// It is 0 if that text is a conversation's own history.
	SharedUses float64
	// Text is the shared text of which the prompt mostly consists, if any.
	Text Text
	// MayQueue means that the request is about to join the back of the home region's queue, and may join another instead.
	MayQueue bool
	// IsHeld means that the home region's caches are full, so that the request must wait for room there.
	IsHeld bool
}

// Region describes the home region or a target, as the request would find it.
type Region struct {
	ID core.RegionID
	// RTT is the round trip to the region, and Upload the further time that the request's body would take.
	RTT, Upload time.Duration

	// Wait is the time until the request would get a slot. Backlog is the time that a pod then needs for earlier prompts.
	Wait, Backlog time.Duration
	// Service is how long a request holds its slot on average, or 0 if that is unknown.
	Service time.Duration
	// Speed is that of the pods, whatever their load.
	Speed core.Speed
	// Pods counts the pods in rotation, and Requests the requests that they have or will get. Sent is how many of those
	// the home region has sent, less those that it has from there. Cold is how many it has sent with long prompts that were new there.
	Pods, Requests, Sent, Cold float64

	// Cached is the bytes of the prompt that a pod is expected to have. Continues means that they are an earlier turn.
	Cached    int
	Continues bool
	// Evicted is the mean bytes that recent turns have had to read again.
	Evicted float64
	Room    Room
	// Free is the share of the caches that conversations leave free, or 1 if that is unknown.
	Free float64

	// HasSlot means that the home region may use a free slot there. MayQueue means that the request may wait there instead.
	HasSlot, MayQueue bool
	// HasConversation means that the request's conversation has moved there, and that the request may wait for a slot to follow it.
	HasConversation bool
	// IsHelper is explained in the package comment, and Keeps in keep.go.
	IsHelper, Keeps bool
	// HasCacheRoom means that the request has no room in the home region's caches, and has room in this region's.
	HasCacheRoom bool
	// OtherWeights means that the region would answer with other weights than the home region. No gain in speed is worth that.
	OtherWeights bool
	// Barred rules the region out for this request.
	Barred bool
}

// Room describes a region's caches, in tokens.
type Room struct {
	// Size is 0 if it is unknown. Used includes the request. Away is what the region's conversations use in other regions.
	Size, Used, Away float64
}

// Choice is the result of [Choose].
type Choice struct {
	// Region is nil if the request should stay at home.
	Region *Region
	// Reason names the gain that decides.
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

// The reasons for which a request leaves without a comparison.
const (
	QueueOverflow Reason = "queue-overflow"
	NoLocalPod    Reason = "no-local-pod"
	LocalTrouble  Reason = "local-trouble"
)

// Choose returns the target that saves the most time, if any saves time. Of equal targets, it returns the first. A conversation
// that has moved stays in its region as long as that saves any time, so that it does not move back and forth between two targets.
func Choose(req *Request, home *Region, targets []Region) (best Choice) {
	c := newComparison(req, home, targets)
	var mostSaved float64
	for i := range targets {
		target := &targets[i]
		if !c.accepts(target) {
			continue
		}
		gains := c.gainsIn(target)
		saved := gains.total(c.turns)
		if saved > 0 && target == c.resident {
			return Choice{Region: target, Reason: CachedThere}
		}
		if saved > mostSaved {
			mostSaved = saved
			best = Choice{Region: target, Reason: gains.reason(c.turns)}
		}
	}
	return best
}

// gains holds the seconds that a target saves. A loss is negative.
type gains struct {
	wait, reading       float64 // in this turn
	travel, batch, pace float64 // in each turn
	room                float64 // in all later turns
	margin              float64 // in each turn, by which the home region must be faster before a conversation returns
}

// total returns what the target saves if the conversation stays there, or if only this turn goes there, whichever is more.
func (g gains) total(turns float64) float64 {
	staying := g.wait + g.reading + turns*(g.travel+g.batch+g.pace+g.margin) + g.room
	visiting := g.wait + min(0, g.reading) + g.travel + min(0, g.batch+g.pace)
	return max(staying, visiting)
}

func (g gains) reason(turns float64) Reason {
	switch most := max(g.wait, turns*(g.batch+g.pace), g.room); {
	case g.reading > max(0, -turns*g.travel): // that alone takes the request there
		return CachedThere
	case g.wait == most:
		return ShorterWait
	case g.room == most:
		return CacheRoom
	default:
		return FasterBatch
	}
}
