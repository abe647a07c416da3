package pool

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

const (
	// scanLimit is the largest number of pods for which every request examines them all. A larger pool is sampled.
	scanLimit = 128

	// sampleSize is the number of random pods in one sample of a large pool. The best of 8 pods is in the less loaded half
	// of the pool 255 times in 256. After maxSamples samples without a free slot, all pods are examined.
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

// allowedLocked returns the model's backends on the given pods, or on all pods if pods is nil, sorted by pod ID. The result
// is valid only until p.shortlist is filled again.
func (p *Pool) allowedLocked(m *model, pods []regions.PodID) []*backend {
	if pods == nil {
		return m.backends
	}
	p.shortlist = slices.AppendSeq(p.shortlist[:0], p.eachAllowedLocked(m, pods))
	slices.SortFunc(p.shortlist, func(a, b *backend) int { return cmp.Compare(a.pod.id, b.pod.id) })
	return slices.Compact(p.shortlist)
}

// maySample reports whether req has enough pods to choose from that a random sample of them should be tried first.
// Selectors that hash or go round-robin need all pods, and never get a sample.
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

// hintedLocked returns the backends that may have req's prompt cached according to p.hints, which readHintsLocked must have
// filled, and that req is allowed to use. The result is valid only until p.shortlist is filled again.
func (p *Pool) hintedLocked(m *model, req *regions.Request) []*backend {
	p.shortlist = p.shortlist[:0]
	for _, holder := range p.hints.Holders {
		if b := p.holders[holder].backend(m.name); b.allowed(req) {
			p.shortlist = append(p.shortlist, b)
		}
	}
	return p.shortlist
}

// allowed reports whether b is not nil and req may use b's pod according to req.Pods.
func (b *backend) allowed(req *regions.Request) bool {
	return b != nil && (req.Pods == nil || slices.Contains(req.Pods, b.pod.id))
}

// sampleLocked returns a random sample of the backends that req is allowed to use. It adds the backends that may have req's
// prompt cached, and one that has a connection which req could reuse. The result is valid only until p.shortlist is filled
// again.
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

// readHintsLocked fills p.hints with the pods that may have req's prompt cached, so that a large pool need not examine every
// pod to find them. Only a pool with more than scanLimit pods uses hints.
func (p *Pool) readHintsLocked(now time.Time, m *model, req *regions.Request) {
	if len(m.backends) <= scanLimit || len(req.Prefix) == 0 {
		p.hints.Holders = p.hints.Holders[:0]
		return
	}
	p.options.Prefixes.Hints(now, req, p.isHolderLocked, &p.hints)
}

func (p *Pool) isHolderLocked(h prefix.Holder) bool { return p.holders[h] != nil }

// matchLocked returns the leading part of req's prompt that b's pod has been sent since its cache was last emptied. The
// match is empty if the pod's cache is off.
func (p *Pool) matchLocked(now time.Time, b *backend, req *regions.Request) prefix.Match {
	if !b.mayCache() {
		return prefix.Match{}
	}
	maxAge := now.Sub(b.cache.emptied)
	if len(b.model.backends) <= scanLimit {
		return prefix.Within(maxAge, p.options.Prefixes.Find(now, string(b.pod.id), req))
	}
	return prefix.Within(maxAge, p.options.Prefixes.FindHinted(now, string(b.pod.id), req, &p.hints))
}

// recordHintsLocked records that req's prompt went to b's pod in the hints, by which a pool too large to scan finds the pods
// that have a prompt cached. Recording begins at half of scanLimit pods, well before the hints are needed, so that
// conversations keep their pods when the pool grows past that limit.
func (p *Pool) recordHintsLocked(now time.Time, b *backend, req *regions.Request) {
	if len(b.model.backends) > scanLimit/2 {
		p.options.Prefixes.AddHints(now, b.pod.holder, req)
	}
}
