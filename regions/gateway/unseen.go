package gateway

import (
	"cmp"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// maxUnmeasured is the most output that is assumed of a choice whose request states no limit.
const maxUnmeasured = 4096

// estimateUnseen adds to a request's record the output that a pod generated for a client that left before the
// response. It learns each model's pace from the requests that were served.
//
// If the pace is not known yet, the record gets the low estimate, and the result is the further output that counts
// toward the key's limits. Otherwise a key that abandons all its requests would never reach them.
func (g *Gateway) estimateUnseen(inbound *requestState) (unbilled int64) {
	rec := &inbound.rec
	if rec.PodWait.Unbilled > 0 && inbound.countsTokens() {
		return rec.PodWait.Unbilled
	}
	if !rec.Unseen {
		if rec.Outcome == usage.Served && rec.Provider == "" && rec.Shape.Choices() == 1 && inbound.fields.Samples <= 1 {
			g.paces.Observe(inbound.route.model, rec.Output, rec.OnPod)
		}
		return 0
	}
	if !inbound.countsTokens() {
		return 0
	}
	size := g.sizeOf(inbound)
	low, high := g.paces.Output(inbound.route.model, rec.OnPod)
	if size.Output > 0 {
		low = min(low, size.Output)
	}
	high = min(high, cmp.Or(size.Output, maxUnmeasured))
	rec.Output = max(rec.Output, size.Choices*low)
	return max(0, size.Choices*high-rec.Output)
}
