package pool

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/balance"
	"github.com/rhumb-lb/rhumb/regions/internal/caches/kvcache"
)

const (
	// scanLimit is the most pods that are all compared for every request.
	scanLimit = 128

	// sampleSize is how many random pods are compared in a larger pool. The best of 8 is in the less loaded half
	// 255 times in 256. After maxSamples samples without a free slot, all pods are examined.
	sampleSize, maxSamples = 8, 8
)

// eachAllowedLocked yields the model's backends on the given pods, or on all if pods is nil.
func (p *Pool) eachAllowedLocked(m *model, pods []regions.PodID) iter.Seq[*backend] {
	return func(yield func(*backend) bool) {
		if pods == nil {
			slices.Values(m.backends)(yield)
		}
		for _, id := range pods {
			if b := p.backendLocked(id, m.name); b != nil && !yield(b) {
				return
			}
		}
	}
}

// allowedLocked returns those backends, sorted by pod ID. The result is valid until p.shortlist is filled again.
func (p *Pool) allowedLocked(m *model, pods []regions.PodID) []*backend {
	if pods == nil {
		return m.backends
	}
	p.shortlist = slices.AppendSeq(p.shortlist[:0], p.eachAllowedLocked(m, pods))
	slices.SortFunc(p.shortlist, func(a, b *backend) int { return cmp.Compare(a.pod.id, b.pod.id) })
	return slices.Compact(p.shortlist)
}

// maySample reports whether a request has so many pods to choose from that a sample should be tried first.
// Hashing and taking turns need all pods.
func (m *model) maySample(req *regions.Request) bool {
	if len(m.backends) <= scanLimit || req.Pods != nil && len(req.Pods) <= 2*sampleSize {
		return false
	}
	switch m.selector.(type) {
	case balance.LeastConnections, balance.CacheAware, *balance.PeakEWMA, *balance.Lanes:
		return true
	default:
		return false
	}
}

// hintedLocked returns the backends that the hints name and the request is allowed to use. The result is valid
// like that of allowedLocked.
func (p *Pool) hintedLocked(m *model, req *regions.Request) []*backend {
	p.shortlist = p.shortlist[:0]
	for _, holder := range p.hints.Holders {
		if b := p.holders[holder].backend(m.name); b.allowed(req) {
			p.shortlist = append(p.shortlist, b)
		}
	}
	return p.shortlist
}

// allowed reports whether b is not nil, and among the request's pods.
func (b *backend) allowed(req *regions.Request) bool {
	return b != nil && (req.Pods == nil || slices.Contains(req.Pods, b.pod.id))
}

// sampleLocked returns random backends that the request is allowed to use, plus those that have its prompt
// cached or a connection for it. The result is valid like that of allowedLocked.
func (p *Pool) sampleLocked(now time.Time, m *model, req *regions.Request) []*backend {
	p.shortlist = p.hintedLocked(m, req)
	add := func(b *backend) {
		if b != nil && !slices.Contains(p.shortlist, b) {
			p.shortlist = append(p.shortlist, b)
		}
	}
	if b := m.connected.latest(now, p.options.ReuseWithin); p.prefersConnected(m, req) && b.allowed(req) {
		add(b)
	}
	for range sampleSize {
		if req.Pods == nil {
			add(m.backends[p.rng.IntN(len(m.backends))])
		} else {
			add(p.backendLocked(req.Pods[p.rng.IntN(len(req.Pods))], m.name))
		}
	}
	return p.shortlist
}

// readHintsLocked prepares sampleLocked and matchLocked for a request.
func (p *Pool) readHintsLocked(now time.Time, m *model, req *regions.Request) {
	if len(m.backends) <= scanLimit || len(req.Prefix) == 0 {
		p.hints.Holders = p.hints.Holders[:0]
		return
	}
	p.options.Prefixes.Hints(now, req, p.isHolderLocked, &p.hints)
}

func (p *Pool) isHolderLocked(h kvcache.Holder) bool { return p.holders[h] != nil }

// matchLocked returns what a pod was sent of the request's prompt since its cache was last empty. A pod whose cache is off
// has nothing.
func (p *Pool) matchLocked(now time.Time, b *backend, req *regions.Request) kvcache.Match {
	if !b.mayCache() {
		return kvcache.Match{}
	}
	maxAge := now.Sub(b.cache.emptied)
	if len(b.model.backends) <= scanLimit {
		return kvcache.Within(maxAge, p.options.Prefixes.Find(now, string(b.pod.id), req))
	}
	return kvcache.Within(maxAge, p.options.Prefixes.FindHinted(now, string(b.pod.id), req, &p.hints))
}

// recordHintsLocked records where a prompt went. It begins well before the pool needs the hints, so that
// conversations keep their pods while it grows.
func (p *Pool) recordHintsLocked(now time.Time, b *backend, req *regions.Request) {
	if len(b.model.backends) > scanLimit/2 {
		p.options.Prefixes.AddHints(now, b.pod.holder, req)
	}
}
