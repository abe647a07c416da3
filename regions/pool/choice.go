package pool

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// podChoice holds the pods among which one claim chooses. The pool reuses a single podChoice to avoid allocations,
// so all of its methods need the pool's lock.
type podChoice struct {
	candidates []balance.Candidate // the selector's view of each backend
	backends   []*backend          // parallel to candidates
	full       []*backend          // pods without a free slot
	awaited    []*backend          // candidates for which the request would have to wait in the gateway
}

// add makes b a candidate. c is the description of b for the selector.
func (choice *podChoice) add(b *backend, c *balance.Candidate) {
	choice.candidates = append(choice.candidates, *c)
	choice.backends = append(choice.backends, b)
}

// remove drops the candidate at index i, and keeps the others in order.
func (choice *podChoice) remove(i int) {
	choice.candidates = slices.Delete(choice.candidates, i, i+1)
	choice.backends = slices.Delete(choice.backends, i, i+1)
}

// truncate keeps only the first n candidates.
func (choice *podChoice) truncate(n int) {
	choice.candidates = choice.candidates[:n]
	choice.backends = choice.backends[:n]
}

// prefer drops the candidates for which suits is false, unless that would leave none.
func (choice *podChoice) prefer(suits func(*backend) bool) {
	if !slices.ContainsFunc(choice.backends, suits) {
		return
	}
	for i, b := range slices.Backward(choice.backends) {
		if !suits(b) {
			choice.remove(i)
		}
	}
}
