package conversations

import "slices"

const (
	// While at most ampleShare of a pod's cache is in use, only the pod's load decides whether it gets a new long
	// conversation. The rest of the cache is for the text that the conversations will add.
	ampleShare = 0.5

	// unevenShare is how much fuller than the mean of all caches a cache may become before new long conversations avoid it.
	// This tolerance leaves the balancer a choice by load among pods that are about equally full.
	unevenShare = 0.1

	// A pod counts as having a turn's text cached if it lacks less than questionShare of the turn's tokens, as when a client
	// asks a new question about the same document. Such a pod may get the turn even if its cache is fuller than the others.
	questionShare = 0.15
)

// HasUnequalCaches reports whether some cache is clearly smaller than the mean.
func (l *Ledger) HasUnequalCaches() bool {
	return slices.ContainsFunc(l.caches, func(c *cache) bool {
		return float64(c.Tokens)*float64(len(l.caches)) < (1-unevenShare)*float64(l.size)
	})
}

// MeanFill returns the share of all caches together that the protected contexts fill, counting t among them.
// [Ledger.Overfills] compares each pod's cache with this mean.
func (l *Ledger) MeanFill(t *Turn) float64 {
	var tokens int64
	if t.countedIn.protected == nil {
		tokens = int64(t.Tokens)
	}
	for _, c := range l.caches {
		tokens += c.protected.tokens
	}
	return float64(tokens) / float64(max(1, l.size))
}

// Overfills reports whether t, a long turn, should avoid pod because t would make that pod's cache much fuller than the others.
// As the caches fill, this rule divides the conversations in proportion to the caches' sizes. A pod that already has t's text is
// avoided only if its cache would be both nearly full and far above the mean. meanFill is the result of [Ledger.MeanFill].
func (l *Ledger) Overfills(t *Turn, pod Name, meanFill float64) bool {
	c := l.byPod[pod]
	if c == nil || !t.isLong() || !l.KnowsSize() {
		return false
	}
	limit := max(ampleShare, meanFill+unevenShare)
	lacking := c.placed.with(t) - c.placed.tokens
	if pod == t.Pod || float64(lacking) < questionShare*float64(t.Tokens) {
		limit = max(usableShare, meanFill+spareShare)
	}
	return c.protected.with(t) > c.share(limit)
}
