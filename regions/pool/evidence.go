package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/sender"
)

const (
	// evidenceSize is how many recent results are kept for a model, and evidencePerSender how many of
	// them may come from one sender. A client that floods the gateway therefore weighs little.
	evidenceSize      = 32
	evidencePerSender = 6

	// evidenceFor is how long a result counts.
	evidenceFor = 30 * time.Second

	// A model is failing if at least minFailures results, and at least one in failingOneIn, are failures. For
	// the share, an error that reached its client counts twice.
	minFailures  = 3
	failingOneIn = 4
)

// finalResult is one request's result.
type finalResult struct {
	by     sender.ID
	at     time.Time
	result Evidence
}

// evidence holds the recent results of a model's requests, oldest first.
type evidence []finalResult

// add records a result, replacing the sender's oldest if it has its fill, or else the oldest of all.
func (e *evidence) add(t finalResult) {
	all, own, oldest := *e, 0, 0
	for i := len(all) - 1; i >= 0; i-- {
		if all[i].by == t.by {
			own++
			oldest = i
		}
	}
	switch {
	case own >= evidencePerSender:
		all = slices.Delete(all, oldest, oldest+1)
	case len(all) >= evidenceSize:
		all = slices.Delete(all, 0, 1)
	}
	all = append(all, t)
	*e = all
}

// tally counts one sender's results.
type tally struct{ failures, unretried, results int }

// tallies counts the unexpired results by sender. Errors that the request may have caused count only if
// unconfirmed is set.
func (e evidence) tallies(now time.Time, unconfirmed bool) map[sender.ID]tally {
	out := map[sender.ID]tally{}
	for _, t := range e {
		if now.Sub(t.at) > evidenceFor || t.result == Erred && !unconfirmed {
			continue
		}
		n := out[t.by]
		n.results++
		if t.result != Served {
			n.failures++
		}
		if t.result == Erred {
			n.unretried++
		}
		out[t.by] = n
	}
	return out
}

// failing reports whether the results show that the pods fail valid requests.
//
// The sender with the most failures is left out, so that no client can make a model fail for others. It
// counts only if it is the sole sender, which requires that canaries have nothing to add. If
// trustCanary is set, a canary's failure also confirms the errors that clients got.
func (e evidence) failing(now time.Time, trustCanary, canaryPending bool) bool {
	bySender := e.tallies(now, false)
	if trustCanary && bySender[sender.Agent].failures > 0 {
		bySender = e.tallies(now, true)
	}
	var all, worst tally
	for _, n := range bySender {
		all.failures += n.failures
		all.unretried += n.unretried
		all.results += n.results
		if n.failures > worst.failures || n.failures == worst.failures && n.results < worst.results {
			worst = n
		}
	}
	if _, canary := bySender[sender.Agent]; len(bySender) > 1 || canary || canaryPending {
		all.failures -= worst.failures
		all.unretried -= worst.unretried
		all.results -= worst.results
	}
	return all.failures >= minFailures && failingOneIn*(all.failures+all.unretried) >= all.results
}
