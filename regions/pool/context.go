package pool

import (
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// The pods of a model may have different context sizes, which limit the tokens of a request. The size of a prompt in tokens
// is only an estimate, which can be wrong several times over in either direction. The estimate is therefore used only to
// rank the pods that have a free slot. A pod is ruled out only after an engine has refused the request as too long.

// SetContexts replaces the context size, in tokens, that each pod reports for each model. Call it after [Pool.SetPods].
func (p *Pool) SetContexts(listed map[regions.Seat]int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.models {
		for _, b := range m.backends {
			b.context = listed[regions.Seat{Pod: b.pod.id, Model: m.name}]
		}
		m.contextsDiffer = slices.ContainsFunc(m.backends, func(b *backend) bool { return b.context != m.backends[0].context })
	}
}

// preferLargeContexts acts if the context size of any candidate seems too small for req. It then keeps only the candidates
// that are likeliest to hold the request; see backend.contextRank.
func (choice *podChoice) preferLargeContexts(m *model, req *regions.Request) {
	if !m.contextsDiffer || len(req.Blocks) == 0 { // the size of a batch or a file says little about its context
		return
	}
	tokens := meter.Estimate(req.PromptBytes) + req.MaxTokens
	best := int64(0)
	anyTooSmall := false
	for _, b := range choice.backends {
		best = max(best, b.contextRank(tokens))
		anyTooSmall = anyTooSmall || b.contextRank(tokens) < rankUnlisted
	}
	if !anyTooSmall {
		return
	}
	kept := 0
	for i, b := range choice.backends {
		if b.contextRank(tokens) == best {
			choice.backends[kept] = b
			choice.candidates[kept] = choice.candidates[i]
			kept++
		}
	}
	choice.truncate(kept)
}

// The two highest results of contextRank, which orders pods by how likely a request is to fit in their context size: for a
// pod that reports no context size, and for a pod whose context is large enough.
const (
	rankUnlisted = math.MaxInt64 - 1
	rankFits     = math.MaxInt64
)

// contextRank ranks the pod by how likely its context is to hold a request of the given number of tokens; higher is likelier. A
// pod whose context is large enough ranks highest, then a pod that reports no size, then the others by their size.
func (b *backend) contextRank(tokens int64) int64 {
	switch {
	case b.context == 0:
		return rankUnlisted
	case b.context >= tokens:
		return rankFits
	default:
		return b.context
	}
}

// NoLarger returns the pods to exclude after the lease's pod has refused req as too long. These are the pods that report
// the same context size or a smaller one; if the lease's pod reports no size, they are the pods that report none either.
// NoLarger returns nil unless some other pod could serve req, whether or not that pod has a free slot.
func (l *Lease) NoLarger(req *regions.Request) []regions.PodID {
	p := l.pool
	m := l.backend.model
	p.mu.Lock()
	defer p.mu.Unlock()
	if !m.contextsDiffer {
		return nil
	}
	var pods []regions.PodID
	hasOther := false
	for b := range p.eachAllowedLocked(m, req.Pods) {
		isSmaller := b.context > 0 && b.context < l.backend.context
		if isSmaller || b.context == l.backend.context {
			pods = append(pods, b.pod.id)
		} else if b.open() > 0 && b.fits(req) && !slices.Contains(req.Tried, b.pod.id) {
			hasOther = true
		}
	}
	if !hasOther {
		return nil
	}
	return pods
}
