package balance

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// CacheAware is the default algorithm. It chooses the pod on which the request and the pod's other requests lose the least time.
// That includes the text that a pod would have to read although another pod has it. A conversation or a document therefore stays
// on its pod unless the wait there far outweighs reading it again. If neither a cache nor a first token is at stake, the
// algorithm is [LeastConnections]. New text goes to the emptiest cache among idle pods.
//
// A copy of a text is paid for once, whereas a crowded pod costs every request. So a copy is cheaper, the less text the
// new pod has in use, compared with the pod that has the text. A text that many conversations share counts for each of its
// uses. This spreads a common system prompt and fills a new pod, and moves little between pods that are all in use.
//
// All costs are times, in the prompt bytes that a pod reads meanwhile. Judge a change with "make scorecard" and "make
// bench-routing".
type CacheAware struct{}

const (
	// rereadWeight is the full cost of a byte that another pod has cached, relative to a byte that all pods would have to read.
	// The copy also evicts other prompts. With a low weight, a busy region tips into a state in which requests move because
	// of the waits that other moved requests cause.
	rereadWeight = 24

	// Each such prompt that a pod has to read first adds behindWeight times the cost of reading again. Unread bytes also count
	// behindWeight times as text in use. While all pods are behind, as after a cold start, a move only adds to their work.
	behindWeight = 3

	// usesPerCopy is how many recent uses of a shared text crowd its pod as much as another text of the same size. Half as many
	// come together by chance for one of many documents, and are no burst.
	usesPerCopy = 4

	// copyShare of a history counts as text in use on its new pod, for each request that the reading would delay. Up to half as
	// much of any copy counts for the request itself. A long history therefore does not move only to avoid a few short chats.
	copyShare = 0.2

	// The bytes that a request adds to cached text cost 1 + churnWeight times as much on a pod that has the mean of recent text
	// as on one that has none, which fills the caches evenly. A pod counts as at most maxChurn times that mean, because at light
	// load one pod may have had all requests.
	churnWeight = 3
	maxChurn    = 2

	// Reading delays the pod's running requests, and about laterRequests that arrive meanwhile.
	laterRequests = 3

	// crowdingWeight is the cost of the share of a request's service time that one slot stands for. Each request in a batch
	// slows the others by about that share.
	crowdingWeight = 6

	// halvingBytes is about the context that halves the speed of a batch, whether or not the context was cached.
	halvingBytes = 1_000_000

	// ownDelayWeight is the cost of a delay that affects only the request itself. The request then waits for its own pod
	// about twice as long as an idle pod would need to read the text.
	ownDelayWeight = rereadWeight * (1 + laterRequests) / 2

	// maxAhead bounds the requests for whose slots a wait is counted. Pods with longer queues are all overloaded, and a move
	// between them would only add work.
	maxAhead = 6
)

// Select implements [Selector].
func (CacheAware) Select(now time.Time, req core.Query, among []Candidate) int {
	if len(req.Prefix) == 0 {
		return LeastConnections{}.Select(now, req, among)
	}
	switch p := newPlacement(&req.Request, among); {
	case p.holder.Cached > 0:
		return cheapest(among, p.cost)
	case req.Streams:
		return emptiestLike(among, cheapest(among, p.cost))
	default:
		return emptiestLike(among, LeastConnections{}.Select(now, req, among))
	}
}

// emptiestLike returns the index of the pod with the least recent text, among the chosen one and the idle pods that are as good.
// On servers that cache only their last prompt, taking turns would evict every conversation.
func emptiestLike(among []Candidate, chosen int) int {
	for i := range among {
		c, best := &among[i], &among[chosen]
		isAsGood := c.InFlight == 0 && load(c) <= load(best) && slowness(c) <= slowness(best)
		if isAsGood && c.RecentBytes < best.RecentBytes {
			chosen = i
		}
	}
	return chosen
}

// placement holds what the candidates for one request have in common.
type placement struct {
	promptBytes int
	streams     bool
	holder      *Candidate      // the least loaded of the candidates that have the most bytes cached
	copies      int             // the candidates that have most of the shared text
	largest     core.MilliSlots // the highest weight
	meanRecent  float64         // of recentPerSlot
}

func newPlacement(req *core.Request, among []Candidate) placement {
	p := placement{promptBytes: req.PromptBytes, streams: req.Streams, holder: &among[0]}
	for i := range among {
		c := &among[i]
		isLessLoadedHolder := c.Cached == p.holder.Cached && load(c) < load(p.holder)
		if c.Cached > p.holder.Cached || isLessLoadedHolder {
			p.holder = c
		}
		if 2*c.Cached > c.SharedBytes {
			p.copies++
		}
		p.largest = max(p.largest, c.ModelSlots)
		p.meanRecent += recentPerSlot(c)
	}
	p.meanRecent /= float64(len(among))
	return p
}

func recentPerSlot(c *Candidate) float64 { return float64(c.RecentBytes) / float64(c.ModelSlots) }

// slowness returns a pod's relative service time, which is at least 1.
func slowness(c *Candidate) float64 {
	return float64(max(c.Pace, core.Whole)) / float64(core.Whole)
}

// cost returns the time that the request and the others would lose on a candidate.
func (p *placement) cost(c *Candidate) float64 {
	service := float64(c.ServiceBytes)
	reading := float64(max(1, p.promptBytes-p.holder.Cached)) * (1 + churnWeight*p.churn(c))
	slotShare := float64(core.Slots(1)) / float64(p.largest)
	crowding := service * (crowdingWeight*slotShare + float64(p.promptBytes)/halvingBytes)
	delayed := slowness(c) * (load(c)*float64(p.largest) + laterRequests)

	ownDelay := slowness(c)*(1+roundsAhead(c))*service - service
	if p.streams {
		ownDelay += float64(c.Prefill)
	}
	return delayed*(reading+crowding+p.copyCost(c)) + ownDelayWeight*ownDelay
}

// copyCost returns the cost of reading the text that the holder has and a candidate lacks.
func (p *placement) copyCost(c *Candidate) float64 {
	missing := float64(p.holder.Cached - c.Cached)
	if missing == 0 {
		return 0
	}
	shared := min(missing, float64(max(0, c.SharedBytes-c.Cached)))
	history := missing - shared

	readingShare := missing / (missing + float64(c.ServiceBytes)) // of the request's duration
	onCandidate := float64(c.RecentBytes + behindWeight*c.Prefill)
	onCandidate += copyShare * (readingShare*missing/2 + history*float64(c.InFlight))
	onHolder := float64(p.holder.RecentBytes)
	paid := history * paidShare(onCandidate, onHolder)
	paid += shared * paidShare(onCandidate, onHolder+shared*p.demand(c))

	behind := float64(c.Prefill) / float64(max(1, p.promptBytes))
	return rereadWeight * paid * (1 + behindWeight*behind)
}

// demand returns how many times the shared text counts on its holder, because of its uses. A burst of them weighs more if the holder
// is busier than the candidate, as when a group of identical prompts arrives.
func (p *placement) demand(c *Candidate) float64 {
	steady := min(c.SharedUses, usesPerCopy/2)
	burst := (c.SharedUses - steady) * square(load(p.holder)/load(c))
	return (steady + burst) / usesPerCopy / float64(max(1, p.copies))
}

// paidShare returns how much of a copy's cost counts, given the text in use on the pod that would get the copy and on the
// pod that has the text. Later requests make up for the rest.
func paidShare(onCandidate, onHolder float64) float64 {
	return square(onCandidate / max(onCandidate, onHolder))
}

func square(x float64) float64 { return x * x }

// churn returns a pod's recent text, relative to the candidates' mean, or 0 if that should not matter.
func (p *placement) churn(c *Candidate) float64 {
	if p.meanRecent == 0 || p.holder.Cached == 0 || p.isUndisturbed() {
		return 0
	}
	return min(recentPerSlot(c)/p.meanRecent, maxChurn)
}

// isUndisturbed reports whether the request's own history is on an idle pod that has room for several prompts. An emptier cache
// is then no reason to move. A pod that runs one request at a time may cache only its last prompt.
func (p *placement) isUndisturbed() bool {
	hasHistory := p.holder.Cached > max(p.holder.SharedBytes, p.promptBytes/2)
	return hasHistory && p.holder.InFlight == 0 && p.holder.Parallel > 1
}

// roundsAhead returns how many service times the request would wait for a slot inside the pod.
func roundsAhead(c *Candidate) float64 {
	ahead := c.ModelInFlight + 1 - c.Parallel
	if c.Parallel == 0 || ahead <= 0 {
		return 0
	}
	return float64(min(ahead, maxAhead)) / float64(c.Parallel)
}
