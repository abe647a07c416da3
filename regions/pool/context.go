package pool

import (
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/tenants/meter"
)

// The size of a prompt in tokens is an estimate, which can be wrong several times over in either direction. It therefore
// only ranks the pods that have room. An engine's refusal is what rules pods out.

// SetContexts replaces the context sizes that pods list, in tokens. Call it after [Pool.SetPods].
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

// preferLargeContexts keeps only the candidates that are likeliest to hold the request, if any seems too small.
func (choice *podChoice) preferLargeContexts(m *model, req *regions.Request) {
	if !m.contextsDiffer || len(req.Blocks)+len(req.Turns) == 0 { // the size of a batch or a file says little about the context it needs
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

// The highest results of contextRank.
const (
	rankUnlisted = math.MaxInt64 - 1
	rankFits     = math.MaxInt64
)

// contextRank is the higher, the likelier the pod is to hold so many tokens.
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

// NoLarger returns the pods that cannot hold a request which was too long for the lease's pod: those that list at most the
// same context or, if that pod lists none, those that list none either. It returns nil unless some other pod could
// serve the request, whether or not that has a free slot.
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
