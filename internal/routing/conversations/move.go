package conversations

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// A region sends conversations away above tightShare of its caches, and takes those of others up to roomyShare. The gap
	// leaves room for conversations to grow, and for several regions to send at once.
	tightShare = 0.95
	roomyShare = 0.85

	// movingFor is the longest that a conversation is added to the report of its new region, which counts it from its second turn.
	movingFor = time.Minute

	// SlotPatience is how long a turn waits for a slot in the region that has its context, before it is read again elsewhere.
	SlotPatience = 10 * time.Second
)

// Target is a region that a request may spill over to.
type Target struct {
	Region regions.ID
	// CacheTokens, ContextTokens and HeldBack are as in [regions.ModelStatus].
	CacheTokens, ContextTokens uint64
	HeldBack                   uint32
}

// Advice says where a turn should run. The zero value leaves that to the other rules.
type Advice struct {
	// Held means that the turn must not start in this region yet.
	Held bool
	// Moved is the region to which the conversation has moved, if that is still a target.
	Moved regions.ID
	// Roomy lists the regions that the turn should move to, best first. Avoided lists those that it must not overflow to.
	Roomy, Avoided []regions.ID

	// These are set only for a long turn. They are not exported, because a release would freeze their types.
	tokens float64
	home   soonest.Room
	rooms  []targetRoom
}

type targetRoom struct {
	region regions.ID
	soonest.Room
}

// RoomAtHome returns the size of a long turn, and the use of this region's caches with it. Both are zero for other turns.
func RoomAtHome(advice *Advice) (tokens float64, room soonest.Room) {
	return advice.tokens, advice.home
}

// RoomIn returns the use of a target's caches with a long turn, or the zero value.
func RoomIn(advice *Advice, region regions.ID) soonest.Room {
	for _, room := range advice.rooms {
		if room.region == region {
			return room.Room
		}
	}
	return soonest.Room{}
}

// Advise returns where a turn that has not started should run.
func (l *Ledger) Advise(now time.Time, t *Turn, targets []Target) Advice {
	advice := Advice{Held: t.IsHeld()}
	if !t.isLong() || !l.KnowsSize() {
		return advice
	}
	keepsPlace := t.resident && !advice.Held && !l.isShared(t) && now.Sub(t.since) < SlotPatience
	isTight := advice.Held || float64(l.here.with(t)) > tightShare*float64(l.size)
	advice.tokens = float64(t.Tokens)
	advice.home = soonest.Room{Size: float64(l.size), Used: float64(l.usedWith(now, t)), Away: float64(l.elsewhere.tokens)}
	for _, to := range targets {
		name := NameOf(to.Region)
		needed := float64(to.ContextTokens) + float64(l.moving[name]) + float64(t.Tokens)
		advice.rooms = append(advice.rooms, targetRoom{to.Region, soonest.Room{Size: float64(to.CacheTokens), Used: needed}})
		switch {
		case name == t.Region:
			advice.Moved = to.Region
		case to.CacheTokens == 0:
		case keepsPlace, to.HeldBack > 0, needed > roomyShare*float64(to.CacheTokens):
			advice.Avoided = append(advice.Avoided, to.Region)
		case isTight && !t.resident:
			advice.Roomy = append(advice.Roomy, to.Region)
		}
	}
	return advice
}

// usedWith returns the tokens of the active conversations and of those that may have just begun, with a turn that has not started.
func (l *Ledger) usedWith(now time.Time, t *Turn) int64 {
	if t.isNewcomer(now) {
		return l.here.tokens + l.newcomers.tokens
	}
	return l.here.with(t) + l.newcomers.tokens
}

// isShared reports whether other active turns have nearly the same prompt, as questions on one document do. Those may need the
// pods of several regions.
func (l *Ledger) isShared(t *Turn) bool {
	const few = 3 // an agent also sends side requests with its history
	return l.here.blocks[t.anchor()].turns > few
}

// Move records that a turn has been sent to another region, for any reason. A long conversation then stays there.
func (l *Ledger) Move(now time.Time, t *Turn, to regions.ID) {
	if !t.isLong() || l.isShared(t) {
		t.Region = 0
		t.PauseMillis = 0
		l.End(now, t, &regions.Outcome{End: regions.EndNotStarted})
		return
	}
	t.Moving = t.Region != NameOf(to)
	t.Region = NameOf(to)
	t.releaseRoom()
	t.Placed = t.Placed && t.Moving // the region may yet refuse the turn
	t.since = now
	l.enter(now, t, away)
	l.countMove(now, t)
}

func (l *Ledger) countMove(now time.Time, t *Turn) {
	if t.isMoving(now) {
		l.moving[t.Region] += int64(t.Tokens)
	}
}

// isMoving reports whether the turn's new region does not count its conversation yet.
func (t *Turn) isMoving(now time.Time) bool {
	return t.Phase == away && t.Moving && now.Sub(t.since) < movingFor
}
