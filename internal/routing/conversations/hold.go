package conversations

import (
	"cmp"
	"slices"
	"time"
)

const (
	// Turns are admitted up to usableShare of a cache. The rest holds responses, short prompts and what conversations add.
	usableShare = 0.9

	// While the contexts do not fit, a new turn is admitted only up to cautiousShare, which spares the conversations in a longer
	// pause. The share rises to overdueShare as the turn waits. An engine evicts last what a conversation has just given up, so
	// that text needs room too.
	cautiousShare = 0.55
	overdueShare  = 0.75

	// A pod whose running turns fill less than idleShare of its cache takes a turn for which it has no room. Otherwise
	// it would stand idle for conversations that pause or have ended. The share rises to overdueIdleShare as the turn waits.
	idleShare        = 0.1
	overdueIdleShare = 0.3

	// A pod with spareShare of its cache free takes conversations from other pods.
	spareShare = 0.25

	// A pod whose running turns fill over swampedShare of its cache gives up the places that exceed the cache.
	swampedShare = 0.6

	// Once a turn has been held for overdueAfter, conversations give up their places for it.
	overdueAfter = 270 * time.Second

	// LongestHold is the wait after which a turn is admitted without room.
	LongestHold = 5*time.Minute - time.Second
)

// Hold makes a new turn wait if the model's setting says so and no pod has room for it. mayUse reports whether a pod can serve the turn.
func (l *Ledger) Hold(now time.Time, t *Turn, mayUse func(Name) bool) {
	if l.overflow != Wait || !t.isLong() || !l.KnowsSize() {
		return
	}
	t.mayUse = mayUse
	t.usable = l.usableFor(now, t)
	if t.resident && mayUse(t.Pod) {
		return
	}
	t.Placed = false
	l.enter(now, t, held)
	l.admit(now, t)
}

// IsHeld reports whether the turn waits for room.
func (t *Turn) IsHeld() bool { return t.Phase == held }

// IsReturning reports whether a pod in rotation has served the turn's conversation before.
func (t *Turn) IsReturning() bool { return !t.homeless }

// admitHeld gives the held turns the room that has become free. All agents use the same order, and each admits its own turns.
func (l *Ledger) admitHeld(now time.Time) {
	for _, c := range l.caches {
		c.first = nil
		c.awaited = 0
	}
	clear(l.holdings)
	l.mostHeld = 0
	if l.overflow != Wait && !slices.ContainsFunc(l.turns, (*Turn).IsHeld) {
		return
	}
	var waiting []*Turn
	for _, t := range l.turns {
		if t.countedIn.protected != nil {
			l.holdings[t.Sender] += int64(t.Tokens)
			l.mostHeld = max(l.mostHeld, l.holdings[t.Sender])
		}
		if t.IsHeld() {
			waiting = append(waiting, t)
		}
	}
	slices.SortFunc(waiting, func(a, b *Turn) int {
		return cmp.Or(
			cmp.Compare(b.Class, a.Class),
			cmp.Compare(l.holdings[a.Sender], l.holdings[b.Sender]),
			a.since.Compare(b.since),
			cmp.Compare(a.ID, b.ID),
		)
	})
	for _, t := range waiting {
		if t.own {
			l.admit(now, t)
		} else if c := l.byPod[t.Pod]; c != nil {
			c.await(t)
		}
	}
}

// admit reserves room for an own held turn, or else puts it in line for a pod.
func (l *Ledger) admit(now time.Time, t *Turn) {
	home := l.byPod[t.Pod]
	if home == nil || !t.mayUse(t.Pod) {
		t.homeless = true
		home = l.roomiest(t, func(*cache) bool { return true })
	}
	if home == nil || l.overflow != Wait || !l.KnowsSize() || now.Sub(t.since) >= LongestHold {
		l.enter(now, t, queued)
		return
	}
	t.usable = l.usableFor(now, t)
	to := home
	switch {
	case home.takes(now, t):
	case t.homeless:
		to = l.roomiest(t, func(c *cache) bool { return c.takes(now, t) })
	default:
		to = l.roomiest(t, func(c *cache) bool { return c.spares(t) })
	}
	if to == nil {
		t.Pod = home.Name
		home.await(t)
		return
	}
	t.Pod = to.Name
	t.Placed = true
	l.enter(now, t, queued)
}

// usableFor returns the share of a cache up to which a turn is admitted.
func (l *Ledger) usableFor(now time.Time, t *Turn) float64 {
	expected := l.here.tokens + min(l.newcomers.tokens, 2*l.here.tokens)
	if float64(expected) <= tightShare*float64(l.size) || l.isOwed(t) {
		return usableShare
	}
	return t.rising(now, cautiousShare, overdueShare)
}

// rising returns a share that goes from first to last as the turn waits, slowly at the start.
func (t *Turn) rising(now time.Time, first, last float64) float64 {
	urgency := min(1, float64(now.Sub(t.since))/float64(overdueAfter))
	return first + (last-first)*urgency*urgency
}

// isOwed reports whether a turn's sender would hold less than half as much as another, which has over a quarter of all caches.
func (l *Ledger) isOwed(t *Turn) bool {
	return l.mostHeld > max(l.size/4, 2*(l.holdings[t.Sender]+int64(t.Tokens)))
}

func (c *cache) await(t *Turn) {
	c.first = cmp.Or(c.first, t)
	c.awaited += int64(t.Tokens)
}

// roomiest returns the suitable cache with the most room that a turn may use, or nil.
func (l *Ledger) roomiest(t *Turn, suits func(*cache) bool) (best *cache) {
	for _, c := range l.caches {
		isRoomier := best == nil || c.room() > best.room()
		if isRoomier && suits(c) && t.mayUse(c.Name) {
			best = c
		}
	}
	return best
}

func (c *cache) room() int64              { return c.Tokens - c.protected.tokens - c.awaited }
func (c *cache) share(part float64) int64 { return int64(part * float64(c.Tokens)) }
func (c *cache) fits(t *Turn) bool        { return c.protected.with(t) <= c.share(t.usable) }

// takes reports whether the pod can start a turn that is in line for it.
func (c *cache) takes(now time.Time, t *Turn) bool {
	if c.first != nil {
		return false
	}
	return c.busy.tokens <= c.share(t.rising(now, idleShare, overdueIdleShare)) || c.fits(t)
}

// spares reports whether the pod can take a turn from another pod.
func (c *cache) spares(t *Turn) bool {
	return c.first == nil && c.room() >= c.share(spareShare) && c.fits(t)
}

// Reserved returns the pod on which [Ledger.Hold] has found room for a turn, or 0 if the turn may use any pod.
func (l *Ledger) Reserved(t *Turn) Name {
	if t.mayUse == nil || t.countedIn.placed == nil {
		return 0
	}
	return t.Pod
}

// Allows reports whether a turn that has room reserved may start on a pod.
func (l *Ledger) Allows(t *Turn, pod Name) bool {
	c := l.byPod[pod]
	return c == nil || pod == t.Pod || c.spares(t)
}

// mustYield reports whether a conversation gives up its place at the end of a turn.
func (l *Ledger) mustYield(now time.Time, t *Turn) bool {
	c := l.byPod[t.Pod]
	switch {
	case c == nil, !t.isLong(), !l.KnowsSize():
		return false
	case c.protected.tokens > c.Tokens && c.busy.tokens > c.share(swampedShare):
		return true
	case c.first == nil:
		return false
	case c.first.Class != t.Class:
		return c.first.Class > t.Class
	default:
		return now.Sub(c.first.since) >= overdueAfter && l.holdings[t.Sender] >= l.holdings[c.first.Sender]
	}
}
