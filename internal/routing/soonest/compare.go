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
	// Each halvingBytes of prompts in a batch slow it down by the time that a request takes alone. The figure is that of an 8B model
	// on an H100. Larger models slow down more, so the gain is rarely overestimated.
	halvingBytes = 1_000_000

	// A prompt of under shortBytes does not leave for a faster batch. The hop would be a large part of its time to first token,
	// and directors move such load by DNS, which adds no hop.
	shortBytes = 32_000

	// A faster batch must save worthwhile of a request's time, because leaving costs traffic and adds a region that can fail.
	// It must also save extraTrips round trips, because users notice a later first token more than a slower stream.
	// A conversation that has moved returns only for as much, so that it does not move back and forth.
	worthwhile = 0.03
	extraTrips = 2

	// Differences of demand up to these many standard deviations are chance, and move nothing. Conversations last much longer than
	// requests, so a smaller difference between them is worth evening out.
	requestSigmas = 2.5
	contextSigmas = 1

	// A conversation changes its region for a faster batch only if one turn gains rereadWeight times the time to read it again.
	rereadWeight = 2

	// Evictions begin at ampleFill of the caches, because conversations grow and do not divide evenly among pods. In full caches
	// they cost one reading of the prompt in each turn. In caches that overflow, they cost overflowReadings.
	ampleFill        = 0.5
	overflowReadings = 4

	// assumedBytesPerSecond values the room in the caches while the pods' rate of reading is unknown.
	assumedBytesPerSecond = 50_000

	// minBacklog is the shortest wait behind other prompts that counts. Long prompts saturate an engine while most of its slots are free.
	minBacklog = 500 * time.Millisecond

	// A request changes queues only if that shortens its wait by queueMargin of a service time.
	queueMargin = 0.15

	// Two regions even out their queues while the result is a wait of at most sharedRounds service times. They go on beyond that if
	// both are overloaded, which shows in two ways: the home region has under guestShare of the target's requests, and that much help
	// keeps its wait within floodRatio of the target's. Otherwise it has a flood, which gets only the slots that others leave free.
	sharedRounds = 3
	spilledShare = 1.0 / 3
	floodRatio   = 2
)

// comparison holds what the targets for one request have in common.
type comparison struct {
	req      *Request
	home     *Region
	turns    float64
	sent     float64 // to all targets
	copyCost float64
	resident *Region // the target that has served the conversation's latest turn, or nil
}

func newComparison(req *Request, home *Region, targets []Region) comparison {
	c := comparison{req: req, home: home, turns: 1, copyCost: copyCost(req, home, targets)}
	// A short question can seem to continue the previous question on its document. Only text beyond the shared part is a history.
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
	case target.OtherWeights: // full slots need no rule here, because the queue overflows to any region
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
	if g.pace > 0 { // that gain rests on the target's service time, which already includes its fuller batch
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
		g.reading = max(0, g.reading) // the home region's caches will not keep the prompt
	}
	g.room += c.evictionGain(target)
	switch isConversation := c.turns > 1; {
	case isConversation && g.batch*g.reading < 0:
		g.batch = math.Copysign(max(0, math.Abs(g.batch)-rereadWeight*math.Abs(g.reading)), g.batch)
	case !isConversation && g.batch <= 0:
		g.reading = min(0, g.reading) // a document is read once here, and then serves all later questions
	case !isConversation && g.reading < 0:
		g.reading /= 1 + c.req.SharedUses // the other questions on the document gain from the target's copy too
	}
	return g
}

// margin returns the seconds that a turn must save by a change of region.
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

// paceGain returns how much sooner the target's pods would finish the request, because they are faster. The gain ends once guests
// have made the target's requests take as long as the home region's. An idle home region keeps a request, which shows
// whether it is still slow.
func (c *comparison) paceGain(target *Region) float64 {
	service := c.home.Service.Seconds()
	if slowdown := target.Speed.Slowdown(c.home.Speed); slowdown > 1 || !target.IsHelper || c.home.Requests == 0 {
		return service * (1 - slowdown)
	}
	there := max(service/c.home.Speed.Slowdown(target.Speed), target.Service.Seconds())
	return max(0, service-there-c.margin(target))
}

// excessDemand returns by how many requests for each pod the home region's own clients exceed the target's, beyond chance.
func (c *comparison) excessDemand(target *Region) float64 {
	ownHere := share{c.home.Requests + c.sent, c.home.Pods}
	ownThere := share{max(0, target.Requests-target.Sent), target.Pods}
	return beyondChance(ownHere, ownThere, requestSigmas)
}

// evictionGain is like roomGain, but goes by the evictions that recent turns have met. It needs no cache sizes. The home region
// knows a target's evictions only from the few turns that it has sent, so a target that is as busy is assumed to evict as much.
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

// roomGain returns the time for which the conversation's later turns would read evicted text at home, but not in the target.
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

// readingsPerTurn returns the cost of evictions for each turn, in readings of its prompt, if conversations fill that share of the caches.
func readingsPerTurn(fill float64) float64 {
	tightness := max(0, fill-ampleFill) / (1 - ampleFill)
	return min(tightness*tightness, overflowReadings)
}

// share is a count of things that arrive at random, and the capacity that they are divided over.
type share struct{ count, capacity float64 }

// beyondChance returns by how much a exceeds b for each unit of capacity, less sigmas standard deviations. It is never negative.
// The counts must be those without the home region's moves, or the first moves would hide the need for more.
func beyondChance(a, b share, sigmas float64) float64 {
	return max(0, a.count/a.capacity-b.count/b.capacity-sigmas*deviation(a, b))
}

// deviation returns the standard deviation of the difference between two shares, for each unit of capacity.
func deviation(a, b share) float64 {
	return math.Sqrt(a.count/(a.capacity*a.capacity) + b.count/(b.capacity*b.capacity))
}
