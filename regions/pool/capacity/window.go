package capacity

import (
	"cmp"
	"time"
)

const (
	// HoldEvery is the shortest useful interval between calls of [Estimator.Held]. If a pod can give no sign that its
	// requests have started, each call doubles its window, so a pod with 256 slots is full after a quarter of a second.
	HoldEvery = 25 * time.Millisecond

	// askEvery is how often a pod's gauges are read while a new reading could let waiting requests start.
	askEvery = 100 * time.Millisecond

	// staleGaugesAfter is how long the window waits for a pod's gauges to show either the new requests or a queue. It is
	// longer than an engine step that reads prompts. Gauges that show neither by then are not updated with each step, so
	// the window opens without them.
	staleGaugesAfter = 500 * time.Millisecond

	// These bound how long the window waits for a pod to complete any request, if the requests generate no text.
	minCompletionWait, maxCompletionWait = time.Second, 5 * time.Second
)

// window lets the load of a pod whose size is guessed exceed the guess. While requests wait for the pod, the window doubles
// each time that the pod fails to show in time whether its latest requests have started. If the pod does show that they have
// started, the guess itself rises instead.
type window struct {
	size  int
	at    int       // the limit at which requests are being held back in the gateway
	since time.Time // since when the pod has had to show that its latest requests have started
	last  time.Time // when a request was last reported to be waiting for the pod
	asked time.Time // when Held last asked for a reading of the gauges

	served   int // the requests that the pod has completed in the time of since
	servedAt time.Time
}

// isDue reports whether a pod that is held at the load admits has had its time to show that its requests have started.
func (w *window) isDue(now time.Time, admits int, hasGauges bool, signs Signs) bool {
	switch waited := now.Sub(w.since); {
	case hasGauges:
		return waited >= min(staleGaugesAfter, cmp.Or(signs.Completion, staleGaugesAfter))
	case signs.NoText:
		// Such requests end soon enough to show the pod's size. A backlog inside the pod would hold up every other key.
		silence := min(waited, now.Sub(w.servedAt))
		return w.served >= 2*admits || silence >= min(max(2*signs.Completion, minCompletionWait), maxCompletionWait)
	default:
		return waited >= signs.FirstToken
	}
}

// Signs holds how long a pod may take to show that its latest requests have started, by a first token or by completing a
// request. A zero duration means that no sign of that kind is expected. If the pod takes longer, its window opens.
type Signs struct {
	FirstToken, Completion time.Duration
	NoText                 bool // see core.Query
}

// Held records that a request waits in the gateway because the pod's load has reached size.Admits. opened reports that the
// window has doubled, so that the caller must compute the size again. wantsGauges reports that the pod's gauges should be
// read now.
func (e *Estimator) Held(now time.Time, g Given, size Size, signs Signs) (opened, wantsGauges bool) {
	w := &e.window
	hasGauges := g.Gauged && g.Batch == 0
	seemsFull := hasGauges && !e.gauges.hasRoom
	if hasGrown := size.Admits > w.at+w.at/2; hasGrown || seemsFull || now.Sub(w.last) > 2*askEvery {
		w.at, w.since, w.served = size.Admits, now, 0
	}
	w.last = now
	if opened = size.Basis == Guessed && !g.Small && w.isDue(now, size.Admits, hasGauges, signs); opened {
		w.size, w.since, w.served = min(2*size.Admits, Unlimited), now, 0
	}
	if wantsGauges = hasGauges && e.mayGrow(g, size) && now.Sub(w.asked) >= askEvery; wantsGauges {
		w.asked = now
	}
	return opened, wantsGauges
}

// mayGrow reports whether the pod's limit would rise if its gauges reported an empty queue.
func (e *Estimator) mayGrow(g Given, size Size) bool {
	if size.Basis == Guessed {
		return true
	}
	return e.gauges.hasRoom && e.Queue.Batch() == 0 && size.Admits < cmp.Or(g.stated(), Unlimited)
}
