package soonest

import (
	"cmp"
	"math"
)

const (
	// Evictions begin when the caches are filled to the fraction ampleFill, because conversations grow and do not divide evenly
	// among pods. When the caches are full, each turn is assumed to read its whole prompt again. When they are overfull, the cost
	// rises to at most overflowReadings times that.
	ampleFill        = 0.5
	overflowReadings = 4

	// assumedBytesPerSecond stands in for [Request.BytesPerSecond] in the cost of evictions, while that rate is unknown.
	assumedBytesPerSecond = 50_000

	// Two regions' demand must differ by more than this many standard deviations before conversations move, because less may be
	// chance. requestSigmas applies to running requests, and contextSigmas to cached conversations. Those last much longer, so a
	// smaller difference is worth evening out.
	requestSigmas = 2.5
	contextSigmas = 1
)

// eviction returns the seconds that later requests would spend on reading evicted text again, if the request ran in a region.
func (c *comparison) eviction(r *Region) float64 {
	switch {
	case c.copyCost > 0 && r.Keeps:
		return 0
	case c.copyCost > 0:
		return c.copyCost
	}
	bytes := c.readings(r) * float64(c.req.PromptBytes)
	if c.req.BytesPerSecond > 0 {
		bytes += c.evicted(r)
	}
	return (c.turns - 1) * bytes / cmp.Or(c.req.BytesPerSecond, assumedBytesPerSecond)
}

// evicted returns the bytes that a turn must read again, judged by recent turns, which needs no cache sizes. The home region
// learns of a target's evictions only from the few turns that it has sent there. It therefore assumes that a helper evicts as
// much, unless the helper has fewer requests, and its own clients clearly have fewer, wherever those run.
func (c *comparison) evicted(r *Region) float64 {
	home := c.home
	if !r.IsHelper || home.Pods == 0 {
		return r.Evicted
	}
	ownHere, ownThere := share{home.Requests + c.sent, home.Pods}, share{max(0, r.Requests-r.Sent), r.Pods}
	if r.Requests/r.Pods >= home.Requests/home.Pods || beyondChance(ownHere, ownThere, requestSigmas) == 0 {
		return home.Evicted
	}
	return min(home.Evicted, r.Evicted)
}

// readings returns how many times a turn must read its prompt again, judged by how full the caches are. A target counts as no
// different from the home region unless chance cannot explain the difference.
func (c *comparison) readings(r *Region) float64 {
	here, there, tokens := c.home.Room, r.Room, c.req.Tokens
	if tokens == 0 || here.Size == 0 {
		return 0
	}
	fill := here.Used / here.Size
	inTurns := func(used float64, room Room) share { return share{used / tokens, room.Size / tokens} }
	switch {
	case there.Size > 0 && r.HasCacheRoom:
		fill = there.Used / there.Size
	case c.isTight:
		return overflowReadings
	case there.Size > 0 && r == c.resident:
		fill = min(there.Used/there.Size, fill+beyondChance(inTurns(there.Used, there), inTurns(here.Used, here), requestSigmas))
	case there.Size > 0 && r.IsHelper:
		fill = max(there.Used/there.Size, fill-beyondChance(inTurns(here.Used+here.Away, here), inTurns(there.Used, there), contextSigmas))
	}
	tightness := max(0, fill-ampleFill) / (1 - ampleFill)
	return min(tightness*tightness, overflowReadings)
}

// share is a count of things that arrive at random, and the capacity that they are divided over.
type share struct{ count, capacity float64 }

// beyondChance returns by how much a exceeds b per unit of capacity, minus sigmas standard deviations. It is never negative. The
// counts must be what they would be if the home region had sent nothing away. Otherwise the first requests that it sends would
// hide the need to send more.
func beyondChance(a, b share, sigmas float64) float64 {
	deviation := math.Sqrt(a.count/(a.capacity*a.capacity) + b.count/(b.capacity*b.capacity))
	return max(0, a.count/a.capacity-b.count/b.capacity-sigmas*deviation)
}
