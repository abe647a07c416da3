package conversations

import "github.com/rhumb-lb/rhumb/internal/core"

// Describe sets the fields of a model's status that give the size of its caches, how much of them its conversations need,
// and how many own turns are held.
func (l *Ledger) Describe(status *core.ModelStatus) {
	status.HoldsBack = l.overflow == Wait
	if len(l.caches) > 0 && status.Pods.Taking() > 0 {
		status.CacheTokens = uint64(l.size)
		status.ContextTokens = uint64(l.here.tokens)
		status.LowContextTokens = uint64(min(l.low.tokens, l.here.tokens))
		status.NewcomerTokens = uint64(l.newcomers.tokens)
		for _, c := range l.caches {
			status.ProvenCache += uint64(c.Proven)
		}
		status.CacheUnproven = status.ProvenCache < status.CacheTokens || !l.KnowsSize()
	}
	for _, t := range l.turns {
		if t.own && t.IsHeld() {
			status.HeldBack++
		}
	}
}

// Demand returns, for autoscalers, the number of pods whose caches the active conversations would fill. pods is only this
// agent's part of that number, and low is the part of pods that is due to conversations of low priority. Conversations that
// have moved to another region count too, since more pods would have kept them here.
func (l *Ledger) Demand() (pods, low float64) {
	var all, own, ownLow float64
	for _, t := range l.turns {
		if t.countedIn.active == nil {
			continue
		}
		all += float64(t.Tokens)
		if t.own {
			own += float64(t.Tokens)
		}
		if t.own && t.Class < core.ClassNormal {
			ownLow += float64(t.Tokens)
		}
	}
	if all == 0 || !l.KnowsSize() {
		return 0, 0
	}
	whole := float64(l.here.tokens+l.elsewhere.tokens) / float64(l.size) * float64(len(l.caches))
	return whole * own / all, whole * ownLow / all
}

// TurnsPerPod returns how many of the region's long, active conversations fit in one pod's cache, at their mean size.
// requests is the number of requests that the pods hold. If that exceeds the number of such conversations, they are not
// representative of the load, and the result is 0. It is also 0 if the size of the caches is unknown.
func (l *Ledger) TurnsPerPod(requests int) int {
	var conversations, tokens int64
	for _, t := range l.turns {
		if t.countedIn.active == &l.here && t.isLong() {
			conversations++
			tokens += int64(t.Tokens)
		}
	}
	if conversations < int64(max(1, requests)) || !l.KnowsSize() {
		return 0
	}
	return int(l.size / int64(len(l.caches)) * conversations / tokens)
}

// TokensPerPod returns the tokens of the region's active conversations, divided by the number of pods. The result serves to
// divide a cache that several models share; see [Pod.Sharing].
func (l *Ledger) TokensPerPod() float64 {
	return float64(l.here.tokens) / float64(max(1, len(l.caches)))
}
