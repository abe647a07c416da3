package pool

import (
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/meter"
)

// The size of a prompt in tokens is an estimate, which can be wrong several times over in either direction. It therefore
// only ranks the pods that have room. An engine's refusal is what rules pods out.

// SetContexts replaces the context sizes that pods list, in tokens. Call it after [Pool.SetPods].
func (p *Pool) SetContexts(listed map[regions.Seat]int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.models {
		for _, s := range m.backends {
			s.context = listed[regions.Seat{Pod: s.pod.id, Model: m.name}]
		}
		m.contextsDiffer = slices.ContainsFunc(m.backends, func(s *backend) bool { return s.context != m.backends[0].context })
	}
}

// preferLargeContextsLocked keeps only the candidates that are likeliest to hold the request, if any seems too small.
func (p *Pool) preferLargeContextsLocked(m *model, req *regions.Request) {
	if !m.contextsDiffer || len(req.Blocks)+len(req.Turns) == 0 { // the size of a batch or a file says little about the context it needs
		return
	}
	tokens := meter.Estimate(req.PromptBytes) + req.MaxTokens
	best, anyTooSmall := int64(0), false
	for _, s := range p.backends {
		best = max(best, s.contextRank(tokens))
		anyTooSmall = anyTooSmall || s.contextRank(tokens) < rankUnlisted
	}
	if !anyTooSmall {
		return
	}
	kept := 0
	for i, s := range p.backends {
		if s.contextRank(tokens) == best {
			p.backends[kept], p.candidates[kept] = s, p.candidates[i]
			kept++
		}
	}
	p.backends, p.candidates = p.backends[:kept], p.candidates[:kept]
}

// The highest results of contextRank.
const (
	rankUnlisted = math.MaxInt64 - 1
	rankFits     = math.MaxInt64
)

// contextRank is the higher, the likelier the pod is to hold so many tokens.
func (s *backend) contextRank(tokens int64) int64 {
	switch {
	case s.context == 0:
		return rankUnlisted
	case s.context >= tokens:
		return rankFits
	default:
		return s.context
	}
}

// NoLarger returns the pods that cannot hold a request which was too long for the lease's pod: those that list at most the
// same context or, if that pod lists none, those that list none either. It returns nil unless some other pod could
// serve the request, whether or not that has a free slot.
func (l *Lease) NoLarger(req *regions.Request) []regions.PodID {
	p, m := l.pool, l.backend.model
	p.mu.Lock()
	defer p.mu.Unlock()
	if !m.contextsDiffer {
		return nil
	}
	var pods []regions.PodID
	hasOther := false
	for s := range p.eachAllowedLocked(m, req.Pods) {
		isSmaller := s.context > 0 && s.context < l.backend.context
		if isSmaller || s.context == l.backend.context {
			pods = append(pods, s.pod.id)
		} else if s.open() > 0 && s.fits(req) && !slices.Contains(req.Tried, s.pod.id) {
			hasOther = true
		}
	}
	if !hasOther {
		return nil
	}
	return pods
}
