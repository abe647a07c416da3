package capacity

import (
	"cmp"
	"time"
)

const (
	// HoldEvery is the least useful interval between calls of [Estimator.Held]. A pod that can give no sign has its window
	// doubled by each, so that one with 256 slots is full after a quarter of a second.
	HoldEvery = 25 * time.Millisecond

	// askEvery is how often the gauges of a pod are read while they may let requests start.
	askEvery = 100 * time.Millisecond

	// staleGaugesAfter is longer than a step that reads prompts. Gauges that show neither the new requests nor a queue by
	// then are not updated with each step, and so are no sign.
	staleGaugesAfter = 500 * time.Millisecond
)

// window is the limit of a pod whose size is a guess. It doubles whenever no sign has come in time. Signs that requests
// have started raise the guess itself.
type window struct {
	size  int
	at    int       // the limit at which requests are being held
	since time.Time // from when
	last  time.Time // the latest call of Held
	asked time.Time // when it last asked for the gauges
}

// Signs holds how long a pod may take to show that its latest requests have started. Zero means that no such sign is expected.
type Signs struct{ FirstToken, Completion time.Duration }

// Held records that a request waits because the pod is at size.Admits. It reports whether the size has changed, and whether
// the pod's gauges should be read now.
func (e *Estimator) Held(now time.Time, g Given, size Size, signs Signs) (opened, wantsGauges bool) {
	w := &e.window
	hasGauges := g.Gauged && g.Batch == 0
	seemsFull := hasGauges && !e.gauges.hasRoom
	if hasGrown := size.Admits > w.at+w.at/2; hasGrown || seemsFull || now.Sub(w.last) > 2*askEvery {
		w.at, w.since = size.Admits, now
	}
	w.last = now
	wait := signs.FirstToken
	if hasGauges {
		wait = min(staleGaugesAfter, cmp.Or(signs.Completion, staleGaugesAfter))
	}
	if opened = size.Basis == Guessed && !g.Small && now.Sub(w.since) >= wait; opened {
		w.size, w.since = min(2*size.Admits, Unlimited), now
	}
	if wantsGauges = hasGauges && e.mayGrow(g, size) && now.Sub(w.asked) >= askEvery; wantsGauges {
		w.asked = now
	}
	return opened, wantsGauges
}

// mayGrow reports whether a report without a queue would raise the pod's limit.
func (e *Estimator) mayGrow(g Given, size Size) bool {
	if size.Basis == Guessed {
		return true
	}
	return e.gauges.hasRoom && e.Queue.Batch() == 0 && size.Admits < cmp.Or(g.stated(), Unlimited)
}
