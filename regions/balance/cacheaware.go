package balance

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// CacheAware is the default algorithm. If no candidate has any of the prompt cached, it is [LeastConnections]. Otherwise
// it also counts the text that a pod would have to read although another pod has it. A conversation or a document
// therefore stays on its pod unless the wait there far outweighs reading it again.
//
// Reading a text again is paid once, whereas a crowded pod costs every request. So a pod that is passed over because of
// its cache collects what those requests lose, and gets the text when that sum pays for the reading. This spreads a
// popular prefix and fills a new pod, and moves little between pods that all get requests.
//
// All costs are times, in the prompt bytes that a pod reads meanwhile. Judge a change with "make scorecard" and "make
// bench-routing".
type CacheAware struct{}

// RereadCost is a weight for prompt bytes that a pod must read although another has them cached.
//
// Deprecated: The weight that [CacheAware] uses depends on the pod's load.
const RereadCost = 3

const (
	// rereadWeight is the cost of a byte that another pod has cached, relative to a byte that all pods would have to read.
	// The copy also evicts other prompts. With a low weight, a busy region tips into a state in which requests move because
	// of the waits that other moved requests cause.
	rereadWeight = 16

	// On a pod that has a whole such prompt to read first, reading again costs 1 + behindWeight times as much. While all pods
	// are behind, as after a cold start, a move only adds to their work.
	behindWeight = 3

	// New bytes cost 1 + churnWeight times as much on a pod that was sent the mean of recent bytes as on one that was sent
	// none, which fills the caches evenly. A pod counts as at most maxChurn times that mean, because at light load one pod
	// may have had all requests.
	churnWeight = 3
	maxChurn    = 2

	// A new conversation that shares at most shortHead bytes, such as a system prompt, may begin on a pod below unusedChurn at
	// no cost. Otherwise users who never collide would all share one cache, which on a small server holds one conversation.
	shortHead   = 8192
	unusedChurn = 0.25

	// Reading delays the pod's running requests, and about laterRequests that arrive meanwhile.
	laterRequests = 3

	// crowdingWeight is the cost of the share of a request's service time that one slot stands for. Each request in a batch
	// slows the others by about that share.
	crowdingWeight = 3

	// ownDelayWeight is the cost of a delay that affects only the request itself. The request then waits for its own pod
	// about twice as long as an idle pod would need to read the text.
	ownDelayWeight = rereadWeight * (1 + laterRequests) / 2

	// backlogShare of a pod's prompts is still unread on average, since a prompt counts until its first token.
	backlogShare = 0.5

	// maxAhead bounds the requests for whose slots a wait is counted. Pods with longer queues are all overloaded, and a move
	// between them would only add work.
	maxAhead = 6

	// forgoneShare is the part of the requests' losses that pays for reading a text again. The rest may be chance.
	forgoneShare = 0.2

	// minRereadShare of the cost of reading again always counts, so that a cache decides between otherwise equal pods.
	minRereadShare = 0.001
)

// Select implements [Selector].
func (CacheAware) Select(now time.Time, req regions.Request, among []Candidate) int {
	if len(req.Prefix) == 0 || !anyCached(among) {
		return LeastConnections{}.Select(now, req, among)
	}
	p := newPlacement(&req, among)
	best := cheapest(among, func(c *Candidate) float64 {
		ifCached, reread := p.costs(c)
		return ifCached + max(reread-c.Record.credit(), minRereadShare*reread)
	})
	paid, _ := p.costs(&among[best])
	for i := range among {
		if c := &among[i]; c.Cached < p.longest {
			ifCached, _ := p.costs(c)
			c.Record.addCredit(forgoneShare * max(0, paid-ifCached))
		}
	}
	return best
}

func anyCached(among []Candidate) bool {
	for i := range among {
		if among[i].Cached > 0 {
			return true
		}
	}
	return false
}

// placement holds what the candidates for one request have in common.
type placement struct {
	promptBytes int
	streams     bool
	longest     int                // the most bytes that a candidate has cached
	holder      *Candidate         // the least loaded of those that have so many
	largest     regions.MilliSlots // the highest weight
	meanLoad    float64
	meanRecent  float64 // of recentPerSlot
}

func newPlacement(req *regions.Request, among []Candidate) placement {
	p := placement{promptBytes: req.PromptBytes, streams: req.Streams, holder: &among[0]}
	for i := range among {
		c := &among[i]
		isLessLoadedHolder := c.Cached == p.longest && load(c) < load(p.holder)
		if c.Cached > p.longest || isLessLoadedHolder {
			p.longest = c.Cached
			p.holder = c
		}
		p.largest = max(p.largest, c.ModelSlots)
		p.meanRecent += recentPerSlot(c)
		p.meanLoad += load(c) / float64(len(among))
	}
	p.meanRecent /= float64(len(among))
	return p
}

func recentPerSlot(c *Candidate) float64 { return float64(c.RecentBytes) / float64(c.ModelSlots) }

// costs returns what the request would cost on a candidate if that had the longest cached text, and the cost of reading
// the part of this text that it lacks.
func (p *placement) costs(c *Candidate) (ifCached, reread float64) {
	slowness := float64(max(c.Pace, regions.Whole)) / float64(regions.Whole)
	delayed := slowness * (load(c)*float64(p.largest) + laterRequests)
	churn := p.churn(c)
	service := float64(c.ServiceBytes)

	work := float64(max(1, p.promptBytes-p.longest))
	if staysUndisturbed := p.holder.Continues && p.holder.InFlight == 0 && 2*p.longest > p.promptBytes; !staysUndisturbed {
		work *= 1 + churnWeight*max(churn, p.excessLoad(c))
	}
	work += crowdingWeight * service * float64(regions.Slots(1)) / float64(p.largest)
	ownDelay := slowness*(1+roundsAhead(c))*service - service
	if p.streams {
		ownDelay += backlogShare * float64(c.Prefill)
	}
	ifCached = delayed*work + ownDelayWeight*ownDelay

	missing := p.longest - c.Cached
	opensUnusedPod := !p.holder.Continues && churn < unusedChurn && missing <= shortHead
	if opensUnusedPod {
		return ifCached, 0
	}
	behind := min(1, float64(c.Prefill)/float64(max(1, p.promptBytes)))
	return ifCached, delayed * rereadWeight * float64(missing) * (1 + behindWeight*behind)
}

// churn returns the bytes that a pod was recently sent, relative to the candidates' mean.
func (p *placement) churn(c *Candidate) float64 {
	if p.meanRecent == 0 {
		return 0
	}
	return min(recentPerSlot(c)/p.meanRecent, maxChurn)
}

// excessLoad returns a pod's load relative to the candidates' mean if it is higher by over a request, and otherwise 0. Such a pod
// may have been sent few bytes only because it is slow.
func (p *placement) excessLoad(c *Candidate) float64 {
	if load(c) <= p.meanLoad+1/float64(c.ModelSlots) {
		return 0
	}
	return min(load(c)/p.meanLoad, maxChurn)
}

// roundsAhead returns how many service times the request would wait for a slot inside the pod.
func roundsAhead(c *Candidate) float64 {
	ahead := c.ModelInFlight + 1 - c.Parallel
	if c.Parallel == 0 || ahead <= 0 {
		return 0
	}
	return float64(min(ahead, maxAhead)) / float64(c.Parallel)
}
