package balance

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// LeastConnections chooses the pod with the lowest load after adding the request. Ties go to the
// least recently used pod, so idle pods take turns.
//
// Load is the pod's in-flight requests, of all models since they share its GPU, per slot of the requested
// model. It is multiplied by the relative service time of a slow pod.
// Including the new request favors the larger of two idle pods, and spares a
// warming pod until the others fill up.
//
// An engine reads prompts one after another, so load is multiplied by the prompt bytes that the pod
// must read before this request's first token. Otherwise a burst would all go to the pod with the
// fewest requests and wait there, while other pods had no prompt to read. Only streams show when their
// prompts have been read, so others add no bytes. Nor do they weigh those of streams, or a whole job would avoid one pod.
type LeastConnections struct{}

// Select implements [Selector].
func (LeastConnections) Select(_ time.Time, req core.Query, among []Candidate) int {
	own := max(1, req.PromptBytes)
	return cheapest(among, func(c *Candidate) float64 {
		reading := own
		if req.Streams {
			reading += c.Prefill
		}
		return load(c) * float64(reading) * float64(max(c.Pace, core.Whole))
	})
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

// load returns a candidate's requests per thousandth of a slot, counting the new request.
func load(c *Candidate) float64 {
	return float64(max(c.InFlight, c.ModelInFlight)+1) / float64(c.ModelSlots)
}
