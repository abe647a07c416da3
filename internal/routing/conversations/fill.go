package conversations

const (
	// Up to ampleShare of its cache, a pod takes long conversations by its load alone. The rest is for what they will add.
	ampleShare = 0.5

	// Above ampleShare, a cache may become fuller than the mean by unevenShare, which leaves a choice by load among equal pods.
	unevenShare = 0.1

	// A pod has the text of a turn if it lacks less than questionShare of it, as with a new question on a document.
	questionShare = 0.15
)

// MeanFill returns the share of all caches that is in use once a turn is added.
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

// Overfills reports whether a long turn should avoid a pod, because other pods have more room. As the caches fill, this divides
// the conversations in proportion to the caches' sizes. A turn avoids a pod that has its text only if that pod's cache overflows.
// meanFill is the result of [Ledger.MeanFill].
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
