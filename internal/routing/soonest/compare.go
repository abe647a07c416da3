package soonest

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// Turns is how many turns of a conversation, including the current one, count in the choice of region.
// Coding agents take dozens and chats a few. A conversation that has continued once is likely to again.
const Turns = 8

const (
	// A pod's batch is the requests that it runs together. Each halvingBytes of prompts in the batch add to a request's duration
	// the time that it would take alone. The figure is that of an 8B model on an H100. Larger models slow down more, so the gain
	// from a smaller batch is rarely overestimated.
	halvingBytes = 1_000_000

	// A request whose prompt is under shortBytes does not leave for a smaller batch. The hop would be a large part of its time to
	// first token, and directors move such load by DNS, which adds no hop.
	shortBytes = 32_000

	// A request leaves for faster generation only if that saves the fraction worthwhile of its service time, because leaving
	// costs traffic and adds a region that can fail. It must also save extraTrips round trips, because users notice a later first
	// token more than a slower stream. A conversation that has moved returns only for the same saving, so that it does not move
	// back and forth.
	worthwhile = 0.03
	extraTrips = 2

	// Two regions' demand must differ by more than this many standard deviations before requests move, because less may be
	// chance. requestSigmas applies to running requests, and contextSigmas to cached conversations. Those last much longer, so a
	// smaller difference is worth evening out.
	requestSigmas = 2.5
	contextSigmas = 1

	// A conversation changes regions for a smaller batch only if one turn saves rereadWeight times what it takes to read its
	// history again.
	rereadWeight = 2

	// Evictions begin when the caches are filled to the fraction ampleFill, because conversations grow and do not divide evenly
	// among pods. When the caches are full, each turn is assumed to read its whole prompt again. When they are overfull, the cost
	// rises to at most overflowReadings times that.
	ampleFill        = 0.5
	overflowReadings = 4

	// assumedBytesPerSecond stands in for [Request.BytesPerSecond] in the cost of evictions, while that rate is unknown.
	assumedBytesPerSecond = 50_000

	// minBacklog is the shortest [Region.Backlog] at home for which a request may leave. Free slots do not rule out such a wait:
	// long prompts saturate an engine while most of its slots are free.
	minBacklog = 500 * time.Millisecond

	// A request joins another region's queue only if that shortens its wait by the fraction queueMargin of a service time.
	queueMargin = 0.15

	// A request may join a target's queue if evening out the two queues would leave a wait of at most sharedRounds service times.
	// Beyond that, it may only if both regions are overloaded: under spilledShare of the target's requests come from the home
	// region, and the wait at home is at most floodRatio times the target's. Otherwise the home region alone is flooded. Its
	// requests then take only free slots, so that the target's clients do not wait behind them.
	sharedRounds = 3
	spilledShare = 1.0 / 3
	floodRatio   = 2
)

// comparison holds the facts about one request that are the same for every target.
type comparison struct {
	req      *Request
	home     *Region
	turns    float64
	sent     float64 // the sum of Region.Sent over the targets
	copyCost float64
	resident *Region // the target that has served the conversation's latest turn, or nil
}

func newComparison(req *Request, home *Region, targets []Region) comparison {
	c := comparison{req: req, home: home, turns: 1, copyCost: copyCost(req, home, targets)}
	// A short question about a document can look like a continuation of the previous question about it. The request therefore
	// counts as a later turn only if more than the shared text is cached.
	hasHistory := func(r Region) bool {
		return r.Continues && (req.Text.Bytes == 0 || r.Cached > req.Text.Bytes) && (req.SharedUses == 0 || r.Cached > home.Cached)
	}
	if c.copyCost == 0 && (req.Tokens > 0 || hasHistory(*home) || slices.ContainsFunc(targets, hasHistory)) {
		c.turns = Turns
	}
	for i := range targets {
		target := &targets[i]
		c.sent += target.Sent
		hasLatest := c.turns > 1 && target.Continues && target.Cached > cmp.Or(c.resident, home).Cached && req.PromptBytes >= shortBytes
		if target.HasConversation || hasLatest && !cmp.Or(c.resident, home).HasConversation {
			c.resident = target
		}
	}
	return c
}

// accepts reports whether a target has a free slot or a place in its queue for the request.
func (c *comparison) accepts(target *Region) bool {
	home := c.home
	switch {
	case target.Barred:
		return false
	case target.OtherWeights: // only for cache room; if the slots at home are full, the queue overflows to any region anyway
		return target.HasCacheRoom && (target.HasConversation || target.HasSlot && c.req.IsHeld)
	case target.HasConversation, target.HasSlot:
		return true
	case !target.IsHelper, !target.MayQueue, !c.req.MayQueue, home.Wait == 0:
		return false
	}
	evenWait := (home.Wait.Seconds()*home.Pods + target.Wait.Seconds()*target.Pods) / (home.Pods + target.Pods)
	areBothOverloaded := target.Sent < spilledShare*target.Requests && home.Wait <= floodRatio*target.Wait
	return areBothOverloaded || evenWait <= sharedRounds*home.Service.Seconds()
}

func (c *comparison) gainsIn(target *Region) gains {
	g := gains{
		travel: -(target.RTT + target.Upload).Seconds(),
		wait:   c.waitGain(target),
		batch:  c.batchGain(target),
		pace:   c.paceGain(target),
		room:   c.roomGain(target),
	}
	if g.pace > 0 { // the pace gain uses the target's service time, which already reflects its larger batch
		g.batch = max(0, g.batch)
	}
	if target == c.resident {
		g.margin = c.margin(target)
	}
	if c.req.BytesPerSecond == 0 {
		return g
	}
	g.reading = float64(target.Cached-c.home.Cached) / c.req.BytesPerSecond
	if c.copyCost > 0 {
		return c.withKeepers(g, target)
	}
	if target.HasCacheRoom {
		g.reading = max(0, g.reading) // the home region's cache is full, and will evict its copy anyway
	}
	g.room += c.evictionGain(target)
	switch isConversation := c.turns > 1; {
	case isConversation && g.batch*g.reading < 0:
		g.batch = math.Copysign(max(0, math.Abs(g.batch)-rereadWeight*math.Abs(g.reading)), g.batch)
	case !isConversation && g.batch <= 0:
		g.reading = min(0, g.reading) // do not follow a cached document: once read at home, it serves all later questions
	case !isConversation && g.reading < 0:
		g.reading /= 1 + c.req.SharedUses // later questions about the document share the cost of reading it there
	}
	return g
}

// margin returns the seconds that a turn must save to be worth a change of region.
func (c *comparison) margin(target *Region) float64 {
	return worthwhile*c.home.Service.Seconds() + extraTrips*target.RTT.Seconds()
}

func (c *comparison) waitGain(target *Region) float64 {
	home := c.home
	there := target.Wait.Seconds()
	if !target.HasSlot {
		there += queueMargin * home.Service.Seconds()
	}
	gain := home.Wait.Seconds() - there
	if home.Backlog >= minBacklog {
		gain += max(0, home.Backlog-target.Backlog).Seconds()
	}
	return gain
}

// batchGain returns how much sooner the target's pods generate the response, because they run fewer requests.
func (c *comparison) batchGain(target *Region) float64 {
	home := c.home
	if !target.IsHelper || home.Pods == 0 || c.req.PromptBytes < shortBytes {
		return 0
	}
	here := home.Requests / home.Pods
	fewer := here - target.Requests/target.Pods
	if target == c.resident || c.copyCost > 0 && target.Keeps { // chance must not keep the request at home
		fewer += requestSigmas * deviation(share{home.Requests, home.Pods}, share{target.Requests, target.Pods})
	}
	if fewer > 0 {
		fewer = min(fewer, c.excessDemand(target))
	}
	service := home.Service.Seconds()
	slowing := float64(c.req.PromptBytes) / halvingBytes
	gain := service * slowing * fewer / (1 + slowing*here)
	if gain <= 0 {
		return gain
	}
	return max(0, gain-c.margin(target))
}

// paceGain returns how much sooner the target's pods would finish the request, because they are faster. The gain ends once
// spilled-in requests have made the target's service time as long as the home region's. An idle home region keeps the request,
// because only serving it shows whether that region is still slow.
func (c *comparison) paceGain(target *Region) float64 {
	service := c.home.Service.Seconds()
	if slowdown := target.Speed.Slowdown(c.home.Speed); slowdown > 1 || !target.IsHelper || c.home.Requests == 0 {
		return service * (1 - slowdown)
	}
	there := max(service/c.home.Speed.Slowdown(target.Speed), target.Service.Seconds())
	return max(0, service-there-c.margin(target))
}

// excessDemand returns how many more requests per pod the home region's own clients have than the target's, wherever those
// requests run. It leaves out the part that chance could explain.
func (c *comparison) excessDemand(target *Region) float64 {
	ownHere := share{c.home.Requests + c.sent, c.home.Pods}
	ownThere := share{max(0, target.Requests-target.Sent), target.Pods}
	return beyondChance(ownHere, ownThere, requestSigmas)
}

// evictionGain is like roomGain, but uses the evictions that recent turns have suffered, so it needs no cache sizes. The home
// region learns of a target's evictions only from the few turns that it has sent there, so it assumes that a helper which is as
// busy evicts as much.
func (c *comparison) evictionGain(target *Region) float64 {
	home := c.home
	gain := (c.turns - 1) * (home.Evicted - target.Evicted) / c.req.BytesPerSecond
	if !target.IsHelper || home.Pods == 0 {
		return gain
	}
	if isAsBusy := target.Requests/target.Pods >= home.Requests/home.Pods || c.excessDemand(target) == 0; isAsBusy {
		return 0
	}
	return max(0, gain)
}

// roomGain returns the seconds that the conversation's later turns save in the target, because its caches are emptier and they
// need to read less evicted text again.
func (c *comparison) roomGain(target *Region) float64 {
	here, there, tokens := c.home.Room, target.Room, c.req.Tokens
	if tokens == 0 || here.Size == 0 || there.Size == 0 {
		return 0
	}
	fillHere, fillThere := here.Used/here.Size, there.Used/there.Size
	var readings float64
	switch {
	case target.HasCacheRoom:
		readings = overflowReadings - readingsPerTurn(fillThere)
	case target == c.resident:
		excess := beyondChance(share{there.Used / tokens, there.Size / tokens}, share{here.Used / tokens, here.Size / tokens}, requestSigmas)
		readings = readingsPerTurn(fillHere) - readingsPerTurn(min(fillThere, fillHere+excess))
	case target.IsHelper:
		ownHere := share{(here.Used + here.Away) / tokens, here.Size / tokens}
		allThere := share{there.Used / tokens, there.Size / tokens}
		fillThere = max(fillThere, fillHere-beyondChance(ownHere, allThere, contextSigmas))
		readings = readingsPerTurn(fillHere) - readingsPerTurn(fillThere)
	}
	return (c.turns - 1) * readings * float64(c.req.PromptBytes) / cmp.Or(c.req.BytesPerSecond, assumedBytesPerSecond)
}

// readingsPerTurn returns what evictions cost each turn, as a multiple of the time to read its prompt. fill is the fraction of
// the caches that conversations use.
func readingsPerTurn(fill float64) float64 {
	tightness := max(0, fill-ampleFill) / (1 - ampleFill)
	return min(tightness*tightness, overflowReadings)
}

// share is a count of things that arrive at random, and the capacity that they are divided over.
type share struct{ count, capacity float64 }

// beyondChance returns by how much a exceeds b per unit of capacity, minus sigmas standard deviations. It is never negative. The
// counts must be what they would be if the home region had sent nothing away. Otherwise the first requests that it sends would
// hide the need to send more.
func beyondChance(a, b share, sigmas float64) float64 {
	return max(0, a.count/a.capacity-b.count/b.capacity-sigmas*deviation(a, b))
}

// deviation returns the standard deviation of the difference between two shares, for each unit of capacity.
func deviation(a, b share) float64 {
	return math.Sqrt(a.count/(a.capacity*a.capacity) + b.count/(b.capacity*b.capacity))
}
