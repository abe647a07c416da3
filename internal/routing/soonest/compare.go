package soonest

import (
	"cmp"
	"slices"
)

// Turns is how many turns of a conversation, including the current one, count in the choice of region.
// Coding agents take dozens and chats a few. A conversation that has continued once is likely to again.
const Turns = 8

const (
	// A conversation whose prompt is under shortBytes is not held in the region to which it has moved. It is soon read again.
	shortBytes = 32_000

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
	isTight  bool    // a target has cache room that the home region lacks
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
		c.isTight = c.isTight || target.HasCacheRoom
		hasLatest := c.turns > 1 && target.Continues && target.Cached > cmp.Or(c.resident, home).Cached && req.PromptBytes >= shortBytes
		if target.HasConversation || hasLatest && !cmp.Or(c.resident, home).HasConversation {
			c.resident = target
		}
	}
	return c
}

// Exclusion says why a request may not go to a target. Its values appear in the admin API.
type Exclusion string

// The exclusions of an [Estimate].
const (
	Barred       Exclusion = "barred"
	OtherWeights Exclusion = "other-weights"
	NoSlot       Exclusion = "no-slot"
	WouldFlood   Exclusion = "would-flood"
)

// exclusion returns why the request may not go to a target, or "" if it may.
func (c *comparison) exclusion(target *Region) Exclusion {
	needsItsRoom := target.HasCacheRoom && (target.HasConversation || target.HasSlot && c.req.IsHeld)
	switch {
	case target.Barred:
		return Barred
	case target.OtherWeights && !needsItsRoom:
		return OtherWeights // if the slots at home are full, the queue overflows to any region anyway
	case target.HasConversation, target.HasSlot:
		return ""
	case !target.IsHelper, !target.MayQueue, !c.req.MayQueue, c.home.Wait == 0:
		return NoSlot
	case c.wouldFlood(target):
		return WouldFlood
	default:
		return ""
	}
}

// wouldFlood reports whether the home region's requests would make a target's own clients wait long; see sharedRounds.
func (c *comparison) wouldFlood(target *Region) bool {
	home := c.home
	evenWait := (home.Wait.Seconds()*home.Pods + target.Wait.Seconds()*target.Pods) / (home.Pods + target.Pods)
	areBothOverloaded := target.Sent < spilledShare*target.Requests && home.Wait <= floodRatio*target.Wait
	return !areBothOverloaded && evenWait > sharedRounds*home.Service.Seconds()
}
