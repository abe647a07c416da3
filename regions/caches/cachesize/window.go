package cachesize

import (
	"math"
)

const (
	// A window is judged from minReturns returning prompts on.
	minReturns = 12

	// maxSenders bounds the senders that a window tells apart.
	maxSenders = 256

	// A few prompts may be in the window although the engine has yet to count them, or the reverse. Their number is taken as
	// edgePrompts, plus half the square root of all.
	edgePrompts = 2

	// Up to blurShare of the reused tokens miss in any cache, because engines and Rhumb divide a prompt into different blocks.
	blurShare = 0.07

	// A depth may be too high by depthError, because an engine starts and ends requests a little later than a gateway does.
	depthError = 0.04

	// A sender may be the cause of its own misses, unless the other senders together have less than witnessShare of the reuses.
	witnessShare = 0.05

	// Misses with another cause than eviction leave as many hits in deep text as in shallow text. The lack of deep hits is evidence
	// once chance alone would explain it less often than byChance. Depths are inexact, so one in manyHits may still occur.
	byChance = 0.01
	manyHits = 4
)

// window holds the prompts that some pods were sent in a period, and what their engines have counted in it.
type window struct {
	depths depths
	// hit holds the counted hits, each at the least depth that it can have had. tested holds what hit would have got from each
	// prompt, had that prompt been a hit.
	hit, tested depths

	returns  int              // the prompts that had any reuse
	bySender map[uint32]int64 // the reused tokens

	reused, long, short int64 // tokens; long includes reused
	counted             Counters
}

// add records a prompt, and returns its reused tokens.
func (w *window) add(sender uint32, tokens int64, parts []reuse) (reused int64) {
	w.long += tokens
	if len(parts) == 0 {
		return 0
	}
	w.returns++
	for _, part := range parts {
		w.depths.add(part)
		reused += part.tokens
	}
	w.reused += reused
	w.addToSender(sender, reused)
	return reused
}

func (w *window) addToSender(sender uint32, tokens int64) {
	if w.bySender == nil {
		w.bySender = map[uint32]int64{}
	}
	if _, isKnown := w.bySender[sender]; isKnown || len(w.bySender) < maxSenders {
		w.bySender[sender] += tokens
	}
}

// joined returns one window for the periods of several.
func joined(all []*window) *window {
	sum := new(window)
	for _, w := range all {
		for i, tokens := range w.depths {
			sum.depths[i] += tokens
			sum.hit[i] += w.hit[i]
			sum.tested[i] += w.tested[i]
		}
		for sender, tokens := range w.bySender {
			sum.addToSender(sender, tokens)
		}
		sum.returns += w.returns
		sum.reused += w.reused
		sum.long += w.long
		sum.short += w.short
		sum.counted.Queries += w.counted.Queries
		sum.counted.Hits += w.counted.Hits
	}
	return sum
}

// finding is what a window shows.
type finding struct {
	// reached is a depth that the cache certainly reaches.
	reached int64
	// ends is the depth at which the cache must end to explain the misses. It is 0 if they can have other causes.
	ends int64
	// lacksDeepHits means that text beyond ends was seen to miss, while shallower text hit.
	lacksDeepHits bool
	// hitShare is the share of the reused tokens that may have been hits.
	hitShare float64
}

func (w *window) judge() finding {
	reused := float64(w.reused)
	hits := w.hitShare() * reused
	others := float64(w.short) // the tokens of prompts that are not in the window, which may all have been hits
	if queries := float64(w.counted.Queries); queries > 0 {
		others = max(0, queries-float64(w.long))
	}
	edge := (edgePrompts + math.Sqrt(float64(w.returns))/2) * reused / float64(w.returns)
	f := finding{hitShare: w.hitShare()}
	f.reached = w.depths.holding(min(float64(w.counted.Hits)-others, reused) - edge)
	f.reached -= int64(depthError * float64(f.reached))
	if missed := reused - hits; missed > edge+blurShare*reused+float64(w.doubted()) {
		f.ends = w.depths.holding(hits*(1+blurShare/2) + reused/float64(w.returns))
		expected, seen := w.hitsBeyond(f.ends)
		if seen >= max(1, expected)/2 {
			f.ends = 0
		}
		hitPrompts := f.hitShare * float64(w.returns)
		chance := math.Pow(max(0, 1-expected/hitPrompts), hitPrompts) // that no hit would have been seen
		f.lacksDeepHits = f.ends > 0 && chance < byChance && seen < expected/manyHits
	}
	return f
}

// hitShare returns the share of the reused tokens that may have been hits.
func (w *window) hitShare() float64 {
	share := float64(w.counted.Hits) / float64(w.reused)
	if w.counted.Queries > 0 {
		share *= max(1, float64(w.long)/float64(w.counted.Queries)) // the engine is behind, or counts fewer tokens than were estimated
	}
	return min(1, share)
}

// hitsBeyond returns the hits that were seen clearly beyond a depth, and those to be expected there if depth had no bearing on the
// misses. Both are in prompts of mean length.
func (w *window) hitsBeyond(depth int64) (expected, seen float64) {
	depth += int64(steadyShare * float64(depth))
	mean := float64(w.reused) / float64(w.returns)
	return w.hitShare() * float64(w.tested.beyond(depth)) / mean, float64(w.hit.beyond(depth)) / mean
}

// doubted returns the most misses that one sender can have caused.
func (w *window) doubted() (most int64) {
	for _, tokens := range w.bySender {
		most = max(most, tokens)
	}
	if float64(w.reused-most) < witnessShare*float64(w.reused) {
		return 0
	}
	return most
}
