package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// firstHold is the least time for which a model's breaker stays open. That time doubles, up to longestHold, each time
	// that the model fails again within forgetTrips of its recovery.
	firstHold   = 5 * time.Second
	longestHold = 2 * time.Minute
	forgetTrips = 5 * time.Minute

	// passesToRecover is how many canaries in a row must not fail before the breaker closes and recovery begins. After
	// longestHold, recovery begins regardless, in case the canary itself is at fault.
	passesToRecover = 5

	// recoveryTime is how long it takes after the breaker closes until the local pods get all requests again. Their share
	// grows quadratically, so that in the first seconds only a few requests test them.
	recoveryTime = 20 * time.Second
)

// breaker is the circuit breaker of a model in this region. While it is open, the model is failing and new
// requests go to other regions if possible. The zero value is closed.
type breaker struct {
	open   bool
	since  time.Time // when the breaker last opened or closed
	trips  int
	passes int // consecutive canaries that did not fail
}

// trip opens the breaker. If the breaker closed only recently, its minimum time to stay open doubles.
func (b *breaker) trip(now time.Time) {
	if now.Sub(b.since) > forgetTrips {
		b.trips = 0
	}
	*b = breaker{open: true, since: now, trips: b.trips + 1}
}

// mayClose reports whether an open breaker may close: enough canaries have passed and the breaker has been open for its
// minimum time (see firstHold), or the breaker has been open for longestHold.
func (b *breaker) mayClose(now time.Time) bool {
	held := now.Sub(b.since)
	return held >= longestHold || b.passes >= passesToRecover && held >= firstHold<<min(b.trips-1, 10)
}

// close closes the breaker, which begins the gradual recovery.
func (b *breaker) close(now time.Time) { *b = breaker{since: now, trips: b.trips} }

// withheld returns the share of new requests that should go to other regions.
func (b *breaker) withheld(now time.Time) regions.Permille {
	if b.open {
		return regions.Whole
	}
	if b.trips == 0 || now.Sub(b.since) >= recoveryTime {
		return 0
	}
	done := regions.Permille(max(0, now.Sub(b.since)) * time.Duration(regions.Whole) / recoveryTime)
	return min(evict.SilentShare-1, regions.Whole-done*done/regions.Whole)
}
