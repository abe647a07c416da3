package conversations

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
)

const (
	// A region sends conversations away once they need more than tightShare of its caches. It takes other regions'
	// conversations only up to roomyShare of its caches. The gap between the two leaves room for conversations to grow, and
	// for several regions to send conversations at once.
	tightShare = 0.95
	roomyShare = 0.85

	// movingFor is the longest time for which this region adds a conversation that it has just moved to the cache use that
	// the new region reports. The new region itself counts the conversation only from its second turn there.
	movingFor = time.Minute

	// SlotPatience is how long a turn waits for a slot in the region that has its context cached. After that time the turn
	// may go to another region, which must read the whole prompt again.
	SlotPatience = 10 * time.Second
)

// Target is a region that a request may spill over to.
type Target struct {
	Region core.RegionID
	// CacheTokens is the size of the region's caches, or 0 if it is unknown, and ContextTokens is how much of that its
	// active conversations need. HeldBack is the number of its held turns. All three come from [core.ModelStatus].
	CacheTokens, ContextTokens uint64
	HeldBack                   uint32
	// NewcomerTokens is what the region's newcomers need.
	NewcomerTokens uint64
	// OtherWeights means that the region has other weights than this one. A conversation then returns as soon as it has room here.
	OtherWeights bool
}

// Advice says in which region a turn should run, judging by room in the caches. The zero value has no preference, and
// leaves the decision to the other rules of placement.
type Advice struct {
	// Held means that the turn must not start in this region yet.
	Held bool
	// Moved is the region to which the conversation has moved earlier. It is empty unless the request may still spill over
	// to that region.
	Moved core.RegionID
	// Roomy lists the regions with room to which the turn should move, best first. Avoided lists the regions to which the
	// turn must not spill over.
	Roomy, Avoided []core.RegionID

	// Tokens is the length of the turn, and Home is the size and use of this region's caches with the turn included. Rooms
	// has an entry for each target. All three are set only for a long turn.
	Tokens float64
	Home   soonest.Room
	Rooms  []TargetRoom
}

// TargetRoom is the size of a target region's caches, and their use if the turn went there.
type TargetRoom struct {
	Region core.RegionID
	soonest.Room
}

// Advise returns in which region t, a turn that has not started, should run. targets lists the regions that t may spill
// over to.
func (l *Ledger) Advise(now time.Time, t *Turn, targets []Target) Advice {
	advice := Advice{Held: t.IsHeld()}
	if !t.isLong() || !l.KnowsSize() {
		return advice
	}
	keepsPlace := t.resident && !advice.Held && !l.isShared(t) && now.Sub(t.since) < SlotPatience
	isTight := advice.Held || float64(l.here.with(t)) > tightShare*float64(l.size)
	advice.Tokens = float64(t.Tokens)
	advice.Home = soonest.Room{Size: float64(l.size), Used: float64(l.usedWith(now, t)), Away: float64(l.elsewhere.tokens)}
	for _, to := range targets {
		name := NameOf(to.Region)
		needed := float64(to.ContextTokens) + float64(l.moving[name]) + float64(t.Tokens)
		// Newcomers count on both sides, or every region would seem fuller than the others while demand rises. The conversations
		// that are moving are among the target's newcomers as soon as it has reported them.
		used := needed + max(0, float64(to.NewcomerTokens)-float64(l.moving[name]))
		advice.Rooms = append(advice.Rooms, TargetRoom{to.Region, soonest.Room{Size: float64(to.CacheTokens), Used: used}})
		switch {
		case name == t.Region && (isTight || !to.OtherWeights):
			advice.Moved = to.Region
			if isTight {
				advice.Roomy = append(advice.Roomy, to.Region)
			}
		case to.CacheTokens == 0:
		case keepsPlace, to.HeldBack > 0, needed > roomyShare*float64(to.CacheTokens):
			advice.Avoided = append(advice.Avoided, to.Region)
		case isTight && !t.resident:
			advice.Roomy = append(advice.Roomy, to.Region)
		}
	}
	return advice
}

// usedWith returns the tokens that this region's active conversations and newcomers need, including t, a turn that has not
// started.
func (l *Ledger) usedWith(now time.Time, t *Turn) int64 {
	if t.isNewcomer(now) {
		return l.here.tokens + l.newcomers.tokens
	}
	return l.here.with(t) + l.newcomers.tokens
}

// isShared reports whether several active turns have nearly the same prompt as t, as questions about one document do. Such
// turns are not tied to one region, because together they may need the pods of several.
func (l *Ledger) isShared(t *Turn) bool {
	const few = 3 // not 1, because a coding agent also sends side requests that repeat its history
	return l.here.blocks.turns(t.anchor()) > few
}

// Move records that t has been sent to another region, given as to, for any reason. If t is long and its prompt is not
// shared with other conversations, the conversation's later turns follow it to that region.
func (l *Ledger) Move(now time.Time, t *Turn, to core.RegionID) {
	if !t.isLong() || l.isShared(t) {
		t.Region = 0
		t.PauseMillis = 0
		l.End(now, t, &core.Outcome{End: core.EndNotStarted})
		return
	}
	t.Moving = t.Region != NameOf(to)
	t.Region = NameOf(to)
	t.releaseRoom()
	t.Placed = t.Placed && t.Moving // a first move keeps the local place, since the region may yet refuse the turn
	t.since = now
	l.enter(now, t, away)
	l.countMove(now, t)
}

func (l *Ledger) countMove(now time.Time, t *Turn) {
	if t.isMoving(now) {
		l.moving[t.Region] += int64(t.Tokens)
	}
}

// isMoving reports whether t has just taken its conversation to another region, which does not count the conversation in
// its status yet.
func (t *Turn) isMoving(now time.Time) bool {
	return t.Phase == away && t.Moving && now.Sub(t.since) < movingFor
}
