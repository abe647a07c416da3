package admit

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// standsAfter is how long a lane must have held requests without a break to count as a standing queue, as opposed to a
// burst. Only a standing queue serves its newest request first.
const standsAfter = time.Second

// tier is a section of a lane; all tickets of one tier are served before those of the next. All requests are in the tier
// inOrder, unless their model uses [Options.NewestFirst].
type tier uint8

// The tiers, in the order in which they are served.
const (
	returning  tier = iota // the request has been admitted before: it is a retry, a continuation or a copy
	overtaking             // the request joined a lane that had not been empty for standsAfter; the newest goes first
	inOrder
)

// rank determines a request's position in its lane.
type rank struct {
	tier  tier
	since time.Time // when the request arrived at the proxy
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

// rankOf returns the rank in this lane of req, which arrived at the time since.
func (n *lane) rankOf(now time.Time, req *Entry, since time.Time, o *Options) rank {
	if req.Class == core.ClassLow || o.NewestFirst == nil || !o.NewestFirst(req.Model) {
		return rank{inOrder, since}
	}
	if req.isRetry || req.fingerprint != (core.Fingerprint{}) || now.Sub(since) >= standsAfter {
		return rank{returning, since}
	}
	if len(n.tickets) > 0 && now.Sub(n.formed) >= standsAfter {
		return rank{overtaking, since}
	}
	return rank{inOrder, since}
}
