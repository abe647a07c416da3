package balance

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// CacheAware chooses the pod with the least to read before the request's first token, not counting the
// part of the prompt that the pod has cached. A conversation therefore stays on its pod unless the
// prompts waiting there outweigh reading its history again elsewhere.
//
// A prompt that no pod has cached prefers the pods that were sent the fewest bytes recently. Otherwise
// some pods would collect more conversations than their caches hold while others had room.
type CacheAware struct{}

// RereadCost is the weight of prompt bytes that a pod must read although another has them cached,
// relative to bytes that a request only waits for. Reading them again also delays later requests, and
// evicts other prompts. With a weight of 1, a busy region can tip into a state in which requests move
// because of the waits that other moved requests cause.
const RereadCost = 3

// A pod's cache is ignored while the pod has more than hotFactor times the load of the least loaded
// one, plus hotSlack requests. A popular prefix is then copied to other pods instead of overloading
// the first. The slack keeps conversations in place at light load, where ratios mean little.
const (
	hotFactor = 2
	hotSlack  = 8
)

// Bytes that are new to all pods cost 1 + churnCost times as much on a pod that was sent the mean of
// recent bytes as on one that was sent none. A pod counts as at most maxChurn times the mean, so that at
// light load, where one pod may have had all requests, a prompt does not wait long to avoid it.
const (
	churnCost = 3
	maxChurn  = 2
)

// baseLoad is the number of requests added to each pod's load. A few more running requests barely
// delay a first token, and they end long before a conversation that would be placed because of them.
const baseLoad = 16

// Select implements [Selector].
func (CacheAware) Select(now time.Time, req regions.Request, among []Candidate) int {
	if len(req.Prefix) == 0 {
		return LeastConnections{}.Select(now, req, among)
	}
	lowest, longest, meanRecent := load(&among[0]), 0, 1.0
	for i := range among {
		lowest = min(lowest, load(&among[i]))
		longest = max(longest, among[i].Cached)
		meanRecent += float64(among[i].RecentBytes) / float64(len(among))
	}
	fresh := float64(max(1, req.PromptBytes-longest))
	return cheapest(among, func(c *Candidate) float64 {
		reread := longest - c.Cached
		if load(c) > hotFactor*lowest+hotSlack/float64(c.ModelSlots) {
			reread = longest
		}
		churn := min(float64(c.RecentBytes)/meanRecent, maxChurn)
		bytes := float64(c.Prefill) + RereadCost*float64(reread) + fresh*(1+churnCost*churn)
		return (load(c) + baseLoad/float64(c.ModelSlots)) * bytes * float64(max(c.Pace, regions.Whole))
	})
}
