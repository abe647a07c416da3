package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/tenants/sender"
)

const (
	// evidenceFor is how long a result counts.
	evidenceFor = 30 * time.Second

	// A model is failing if at least minFailures results, and at least one in failingOneIn, are failures. For
	// the share, an error that reached its client counts twice.
	minFailures  = 3
	failingOneIn = 4
)

// tally counts one sender's results.
type tally struct{ failures, unretried, results int }

// tallyOf counts results, apart from those of the ignored kinds.
func tallyOf(results []Evidence, ignored ...Evidence) (n tally) {
	for _, result := range results {
		if slices.Contains(ignored, result) {
			continue
		}
		n.results++
		if result != Served {
			n.failures++
		}
		if result == Erred {
			n.unretried++
		}
	}
	return n
}

// sendersWith returns the number of senders that have had a result of the given kind.
func sendersWith(bySender map[sender.ID][]Evidence, kind Evidence) (n int) {
	for _, results := range bySender {
		if slices.Contains(results, kind) {
			n++
		}
	}
	return n
}

// showsFailing reports whether recent results show that the pods fail valid requests.
//
// The few senders with the most failures are left out, so that they cannot make a model fail for others. Only one
// is if canaries fail too. A sole sender counts if canaries have nothing to add. If trustCanary is set, a canary's
// failure also confirms the errors that clients got. Only a second sender confirms unfinished streams.
func showsFailing(bySender map[sender.ID][]Evidence, trustCanary, canaryPending bool) bool {
	canary := tallyOf(bySender[sender.Agent], Erred)
	confirmed := trustCanary && canary.failures > 0
	var ignored []Evidence
	if !confirmed {
		ignored = append(ignored, Erred)
	}
	if sendersWith(bySender, Unfinished) < 2 {
		ignored = append(ignored, Unfinished)
	}
	var tallies []tally
	for _, results := range bySender {
		if n := tallyOf(results, ignored...); n.results > 0 {
			tallies = append(tallies, n)
		}
	}
	slices.SortFunc(tallies, func(a, b tally) int {
		return cmp.Or(b.failures-a.failures, a.results-b.results, b.unretried-a.unretried)
	})
	clients := len(tallies) - min(1, canary.results)
	doubted := sender.Doubted(clients)
	switch {
	case confirmed:
		doubted = 1
	case canary.failures > 0: // the model may just reject canaries
		doubted++
	case canary.results > 0, canaryPending:
		doubted = max(1, doubted)
	}
	for doubted > 1 && tallies[doubted-1].failures == 1 {
		doubted-- // a single failure decides nothing, and leaving it out would hide a fault that is spread over many senders
	}
	var rest tally
	for _, n := range tallies[min(doubted, len(tallies)):] {
		rest.failures += n.failures
		rest.unretried += n.unretried
		rest.results += n.results
	}
	return rest.failures >= minFailures && failingOneIn*(rest.failures+rest.unretried) >= rest.results
}
