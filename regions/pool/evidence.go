package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// evidenceFor is how long the result of a request counts as evidence about a model or a pod.
	evidenceFor = 30 * time.Second

	// A model is failing if at least minFailures of its recent results are failures, and they are at least one in
	// failingOneIn of those results. In that share, an error that reached its client counts twice.
	minFailures  = 3
	failingOneIn = 4
)

// tally counts one sender's results: all of them, the failures among them, and the failures that reached the client as errors.
type tally struct{ failures, unretried, results int }

// tallyOf returns the tally of results, leaving out those of the ignored kinds.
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

// showsFailing reports whether the recent results in bySender show that a model's pods fail valid requests. trustCanary means
// that canaries are known or assumed to be valid requests, and canaryPending that a canary is about to test the model.
//
//   - The few senders with the most failures are left out, so that they cannot make the model count as failing for others.
//     If trusted canaries fail too, only one sender is left out.
//   - If there is only one sender, its failures count only while no canary has a result or is pending.
//   - Errors that clients got ([Erred]) count only if a trusted canary has failed too.
//   - Streams that the engine ended early ([Unfinished]) count only if at least two senders have had them.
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
	case canary.failures > 0: // the model may just reject canaries, so leave out one more sender for them
		doubted++
	case canary.results > 0, canaryPending:
		doubted = max(1, doubted)
	}
	for doubted > 1 && tallies[doubted-1].failures == 1 {
		doubted-- // a single failure decides nothing, and leaving it out would hide a fault spread over many senders
	}
	var rest tally
	for _, n := range tallies[min(doubted, len(tallies)):] {
		rest.failures += n.failures
		rest.unretried += n.unretried
		rest.results += n.results
	}
	return rest.failures >= minFailures && failingOneIn*(rest.failures+rest.unretried) >= rest.results
}
