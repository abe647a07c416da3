package admit

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// standsAfter is how long a lane must have held requests for its queue to be more than a burst.
const standsAfter = time.Second

// tier divides a lane. Only models that serve their newest requests first use more than inOrder.
type tier uint8

// The tiers, in the order in which they are served.
const (
	returning  tier = iota // has had its turn before: a retry, a continuation or a copy
	overtaking             // arrived while the queue stood; the newest is served first
	inOrder
)

// rank is a request's place in its lane.
type rank struct {
	tier  tier
	since time.Time // arrival at the proxy
}

// compare returns a negative number if r is served before other.
func (r rank) compare(other rank) int {
	switch {
	case r.tier != other.tier:
		return cmp.Compare(r.tier, other.tier)
	case r.tier == overtaking:
		return other.since.Compare(r.since)
	default:
		return r.since.Compare(other.since)
	}
}

// rankOf returns the rank of a request that arrived at since.
func (n *lane) rankOf(now time.Time, req *regions.Request, since time.Time, o *Options) rank {
	if req.Class == regions.ClassLow || o.NewestFirst == nil || !o.NewestFirst(req.Model) {
		return rank{inOrder, since}
	}
	if len(req.Tried) > 0 || req.Same != (regions.Fingerprint{}) || now.Sub(since) >= standsAfter {
		return rank{returning, since}
	}
	if len(n.tickets) > 0 && now.Sub(n.formed) >= standsAfter {
		return rank{overtaking, since}
	}
	return rank{inOrder, since}
}
