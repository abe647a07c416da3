package balance

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// LeastConnections chooses the pod with the lowest load after adding the request. Ties go to the
// least recently used pod, so idle pods take turns.
//
// Load is in-flight requests per slot, for the whole pod or for the requested model, whichever is
// higher: a pod with 8 slots for each of two models cannot run a ninth request for one just because
// the other is idle. Including the new request favors the larger of two idle pods, and spares a
// warming pod until the others fill up.
//
// An engine reads prompts one after another, so load is multiplied by the prompt bytes that the pod
// must read before this request's first token. Otherwise a burst would all go to the pod with the
// fewest requests and wait there, while other pods had no prompt to read.
type LeastConnections struct{}

// Select implements [Selector].
func (LeastConnections) Select(_ time.Time, req regions.Request, among []Candidate) int {
	return cheapest(among, func(c *Candidate) float64 { return load(c) * work(c, req.PromptBytes) })
}

// cheapest returns the index of the candidate with the lowest cost, or of the least recently used
// among equals.
func cheapest(among []Candidate, cost func(*Candidate) float64) int {
	best, least := 0, cost(&among[0])
	for i := 1; i < len(among); i++ {
		if c := cost(&among[i]); c < least || c == least && older(&among[i], &among[best]) {
			best, least = i, c
		}
	}
	return best
}

// work returns the prompt bytes that a pod must read before a new request gets its first token:
// those already waiting on the pod, plus the request's own, given in prompt. The sum is multiplied
// by the pod's relative service time, so that a slow pod costs more.
func work(c *Candidate, prompt int) float64 {
	return float64(c.Prefill+max(1, prompt)) * float64(max(c.Pace, regions.Whole))
}

// load returns a candidate's requests per thousandth of a slot, counting the new request. It uses
// the whole pod's figures or the requested model's, whichever gives the higher load.
func load(c *Candidate) float64 {
	return max(float64(c.InFlight+1)/float64(c.Slots), float64(c.ModelInFlight+1)/float64(c.ModelSlots))
}
