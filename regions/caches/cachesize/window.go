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
)

// window holds the prompts that some pods were sent in a period, and what their engines have counted in it.
type window struct {
	depths   depths
	returns  int              // the prompts that had any reuse
	bySender map[uint32]int64 // the reused tokens

	reused, long, short int64 // tokens; long includes reused
	counted             Counters
}

func (w *window) add(sender uint32, tokens int64, parts []reuse) {
	w.long += tokens
	if len(parts) == 0 {
		return
	}
	w.returns++
	for _, part := range parts {
		w.depths.add(part)
		w.reused += part.tokens
		w.addToSender(sender, part.tokens)
	}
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
	// hitShare is the share of the reused tokens that may have been hits.
	hitShare float64
}

func (w *window) judge() finding {
	reused, hits := float64(w.reused), float64(w.counted.Hits)
	others := float64(w.short) // the tokens of prompts that are not in the window, which may all have been hits
	if queries := float64(w.counted.Queries); queries > 0 {
		others = max(0, queries-float64(w.long))
		hits *= max(1, float64(w.long)/queries) // the engine is behind, or counts fewer tokens than were estimated
	}
	edge := (edgePrompts + math.Sqrt(float64(w.returns))/2) * reused / float64(w.returns)
	f := finding{hitShare: hits / reused}
	f.reached = w.depths.holding(min(float64(w.counted.Hits)-others, reused) - edge)
	f.reached -= int64(depthError * float64(f.reached))
	if missed := reused - hits; missed > edge+blurShare*reused+float64(w.doubted()) {
		f.ends = w.depths.holding(hits*(1+blurShare/2) + reused/float64(w.returns))
	}
	return f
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
