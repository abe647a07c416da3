package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// promptIndex knows which prompts the pods were sent, and so which they may have cached.
type promptIndex struct {
	index       *prefix.Index // nil unless prompts are recorded
	sharedTexts prefix.SharedTexts
	seen        seenTables
	hints       prefix.Hints // the pods that may have the current request's prompt cached
}

// match returns the leading part of req's prompt that b's pod has been sent since its cache was last emptied. The
// match is empty if the pod's cache is off.
func (pi *promptIndex) match(now time.Time, b *backend, req *core.Request) prefix.Match {
	if !b.mayCache() {
		return prefix.Match{}
	}
	maxAge := now.Sub(b.cache.emptied)
	if len(b.model.backends) <= scanLimit {
		return prefix.Within(maxAge, pi.index.Find(now, string(b.pod.id), req))
	}
	return prefix.Within(maxAge, pi.index.FindHinted(now, string(b.pod.id), req, &pi.hints))
}

// recordHints records that req's prompt went to b's pod in the hints, by which a pool too large to scan finds the pods
// that have a prompt cached. Recording begins at half of scanLimit pods, well before the hints are needed, so that
// conversations keep their pods when the pool grows past that limit.
func (pi *promptIndex) recordHints(now time.Time, b *backend, req *core.Query) {
	if len(b.model.backends) > scanLimit/2 {
		pi.index.AddHints(now, b.pod.holder, &req.Request)
	}
}

// readHints fills p.prompts.hints with the pods that may have req's prompt cached, so that a large pool need not
// examine every pod to find them. Only a pool with more than scanLimit pods uses hints.
func (pi *promptIndex) readHints(now time.Time, m *model, req *core.Query, pods *podSet) {
	if len(m.backends) <= scanLimit || len(req.Prefix) == 0 {
		pi.hints.Holders = pi.hints.Holders[:0]
		return
	}
	pi.index.Hints(now, &req.Request, pods.isHolder, &pi.hints)
}
