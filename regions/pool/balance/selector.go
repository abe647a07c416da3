// Package balance implements the load balancing algorithms that choose a pod
// for a request. The pool passes the current candidates to a [Selector]. Each
// pod's latency history is in its [Record].
//
// leastconn.go chooses by load. cacheaware.go, the default, also keeps a conversation or a document on the pod that has it
// cached.
package balance

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Selector chooses a pod for a request. It belongs to one model's pool.
type Selector interface {
	// Select returns the index of the chosen candidate. among is not empty and
	// all its entries are eligible. Select runs under the pool's lock, so it
	// must be fast, and it must not retain the slice.
	Select(now time.Time, req core.Query, among []Candidate) int
}

// Candidate describes an eligible pod before the request is added to it.
type Candidate struct {
	Pod core.PodID
	// InFlight counts the pod's requests across all models and agents, since
	// they share its GPU.
	InFlight int
	// Slots is the pod's capacity across all models in rotation. It is reduced
	// during slow start and is always positive.
	Slots core.MilliSlots
	// ModelInFlight and ModelSlots cover only the requested model.
	ModelInFlight int
	ModelSlots    core.MilliSlots
	// Pace is the pod's service time relative to the pool. [core.Whole] and
	// zero both mean typical; twice Whole means twice as slow.
	Pace core.Permille
	// Prefill is the number of prompt bytes that the pod has yet to read. They belong to the
	// streams, of all agents, that await their first token on the pod. For a request with prompt hashes, the part that
	// the pod should have read by now is left out.
	Prefill int
	// Cached is how many leading bytes of the request's prompt the pod probably
	// has in its prefix cache. Continues means that they were the whole prompt of
	// an earlier request, so that this one is a conversation's next turn.
	Cached    int
	Continues bool
	// RecentBytes is a decayed sum of the prompt bytes that this agent has sent to the pod. The more a
	// pod is sent, the sooner it evicts a prompt. Repeated text counts once, and the request's own history is left out.
	RecentBytes int
	// SharedBytes is how many leading bytes of the prompt other conversations have too, as with a system prompt. SharedUses is a
	// decayed count of the requests that had them. Both are the same for all candidates.
	SharedBytes int
	SharedUses  float64
	// ServiceBytes is the mean time for which a request of the model holds a slot, as the prompt bytes that a pod reads
	// in that time. Parallel is how many requests the pod runs at once. Both are 0 if they are unknown.
	ServiceBytes int
	Parallel     int
	// LastClaim is the sequence number of the last request assigned to the pod,
	// or zero.
	LastClaim uint64
	// Draw is a random tie-breaker. It differs between agents, so that they do
	// not all start with the same pod.
	Draw uint32
	// Record is the pod's latency history. It may be nil.
	Record *Record
}

// older reports whether a was used less recently than b.
func older(a, b *Candidate) bool {
	if a.LastClaim != b.LastClaim {
		return a.LastClaim < b.LastClaim
	}
	return a.Draw < b.Draw
}

// CacheAwareName is the configuration name of [CacheAware], the only algorithm that needs
// [core.Request.Prefix].
const CacheAwareName = "cache-aware"

// choices maps configuration names to selector constructors.
var choices = []struct {
	name string
	make func(*rand.Rand) Selector
}{
	{"least-connections", func(*rand.Rand) Selector { return LeastConnections{} }},
	{"round-robin", func(*rand.Rand) Selector { return RoundRobin{} }},
	{"weighted", func(*rand.Rand) Selector { return NewWeighted() }},
	{"ip-hash", func(*rand.Rand) Selector { return Hash{Key: clientKey} }},
	{"uri-hash", func(*rand.Rand) Selector { return Hash{Key: uriKey} }},
	{"hash", func(*rand.Rand) Selector { return Hash{Key: affinityKey} }},
	{"peak-ewma", func(rng *rand.Rand) Selector { return NewPeakEWMA(rng) }},
	{"lanes", func(*rand.Rand) Selector { return NewLanes() }},
	{CacheAwareName, func(*rand.Rand) Selector { return CacheAware{} }},
}

// Names returns the configuration names of the balancing algorithms.
func Names() []string {
	var out []string
	for _, c := range choices {
		out = append(out, c.name)
	}
	return out
}

// ByName returns a new selector for one pool, given one of [Names]. Randomized
// selectors use rng.
func ByName(name string, rng *rand.Rand) (Selector, error) {
	for _, c := range choices {
		if c.name == name {
			return c.make(rng), nil
		}
	}
	return nil, fmt.Errorf("unknown balancing algorithm %q: use one of %s", name, strings.Join(Names(), ", "))
}
