package conversations

import (
	"cmp"
	"slices"
	"time"
)

const (
	// usableShare is the share of a cache up to which turns are normally admitted. The rest of the cache is for responses,
	// short prompts and the text that conversations add.
	usableShare = 0.9

	// While the region's contexts do not fit in its caches, a new turn is admitted only up to cautiousShare of a cache. That
	// avoids evicting conversations that are in a longer pause. As the turn waits, the share rises to overdueShare. The
	// share goes no higher, because an engine evicts the most recently used text last: the context of a conversation that
	// has just given up its place still takes room.
	cautiousShare = 0.55
	overdueShare  = 0.75

	// If a pod's running turns fill at most idleShare of its cache, the pod takes a held turn even without room for it. The
	// pod would otherwise stand idle to keep the contexts of conversations that are pausing or have ended. As the turn
	// waits, the share rises to overdueIdleShare.
	idleShare        = 0.1
	overdueIdleShare = 0.3

	// spareShare is the share of its cache that a pod must have free to take over a conversation from another pod.
	spareShare = 0.25

	// A pod is swamped if its running turns fill more than swampedShare of its cache. Its conversations then give up their
	// places as their turns end, until the protected contexts fit in the cache again.
	swampedShare = 0.6

	// overdueAfter is how long a turn is held before other conversations on its pod give up their places for it.
	overdueAfter = 270 * time.Second

	// LongestHold is the longest time for which a turn is held. After that time, the turn is admitted even without room.
	LongestHold = 5*time.Minute - time.Second
)

// Hold makes t, a new turn, wait for room if it is long, the model's [Overflow] setting is [Wait], and no pod has room for
// it. If a pod has room, Hold reserves that room. mayUse reports whether the named pod can serve t.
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

// IsHeld reports whether the turn waits for room in a cache.
func (t *Turn) IsHeld() bool { return t.Phase == held }

// IsReturning reports whether a pod in rotation has served the turn's conversation before.
func (t *Turn) IsReturning() bool { return !t.homeless }

// admitHeld gives the room that has become free to the held turns. Turns of higher priority come first, then those whose
// senders have the fewest protected tokens, then the oldest. All agents use this order, and each admits only its own turns.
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

// admit tries to reserve room for t, an own turn that is held, first on its last pod and then on any other. It puts t in line
// for a pod if there is none. It admits t without a reservation if t has waited for LongestHold, if no pod can serve t, if
// the size of a cache is unknown, or if the setting is no longer [Wait].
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
	if !home.takes(now, t) {
		to = l.roomiest(t, func(c *cache) bool { return c.takes(now, t) })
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

// usableFor returns the share of a cache that the protected contexts may fill once t is admitted. The share is lower while
// the region's conversations nearly fill or exceed its caches, unless fairness between senders favors t (see isOwed).
func (l *Ledger) usableFor(now time.Time, t *Turn) float64 {
	expected := l.here.tokens + min(l.newcomers.tokens, 2*l.here.tokens)
	if float64(expected) <= tightShare*float64(l.size) || l.isOwed(t) {
		return usableShare
	}
	return t.rising(now, cautiousShare, overdueShare)
}

// rising returns a share of a cache, for a limit that relaxes while t is held. The share grows from first to last, slowly at
// the start, and reaches last after overdueAfter.
func (t *Turn) rising(now time.Time, first, last float64) float64 {
	urgency := min(1, float64(now.Sub(t.since))/float64(overdueAfter))
	return first + (last-first)*urgency*urgency
}

// isOwed reports whether t's sender is owed room for fairness, so that t is admitted more readily when the caches are full.
// That is so if another sender holds over a quarter of all caches, and over twice as many tokens as t's sender would hold
// with t.
func (l *Ledger) isOwed(t *Turn) bool {
	return l.mostHeld > max(l.size/4, 2*(l.holdings[t.Sender]+int64(t.Tokens)))
}

// await puts t, a held turn, in line for room in the cache.
func (c *cache) await(t *Turn) {
	c.first = cmp.Or(c.first, t)
	c.awaited += int64(t.Tokens)
}

// roomiest returns the cache with the most room among those for which suits is true and whose pods can serve t. It returns
// nil if there is none.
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

// takes reports whether the cache's pod can admit the held turn t now. No other turn may be ahead of t in line, and either
// t must fit or the pod must be nearly idle.
func (c *cache) takes(now time.Time, t *Turn) bool {
	if c.first != nil {
		return false
	}
	return c.busy.tokens <= c.share(t.rising(now, idleShare, overdueIdleShare)) || c.fits(t)
}

// Reserved returns the pod on which [Ledger.Hold] has found room for a turn, or 0 if the turn may use any pod.
func (l *Ledger) Reserved(t *Turn) Name {
	if t.mayUse == nil || t.countedIn.placed == nil {
		return 0
	}
	return t.Pod
}

// Allows reports whether t, which has room reserved, may start on pod. It may start on the pod with the reservation, on a
// pod with spare room, and on a pod that the ledger does not know.
func (l *Ledger) Allows(t *Turn, pod Name) bool {
	c := l.byPod[pod]
	return c == nil || pod == t.Pod || c.first == nil && c.room() >= c.share(spareShare) && c.fits(t)
}

// mustYield reports whether t's conversation must give up its place in the cache now that t has ended. It must if the pod's
// protected contexts exceed its cache and its running turns fill over swampedShare of it. It also must if the first held
// turn in line for the pod has a higher priority. At equal priority it must if that turn has waited for overdueAfter, and
// that turn's sender holds no more tokens than t's sender.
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
