package pool

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// offer describes which requests a backend can serve.
type offer struct {
	ports    [core.OpenAI + 1]bool // by frontend, whether the pod has a port for it
	versions []int64               // the loaded versions of a Triton model; nil if unknown
	context  int64                 // the most tokens that a request may have; 0 if the pod does not say
}

// offers summarizes the offers of a model's backends.
type offers struct {
	versions       map[int64]bool // the versions that any backend has
	contextsDiffer bool           // the backends do not all have the same context size
}

// setPorts records the ports in spec. A pod without an OpenAI port is assumed to have the KServe HTTP port.
func (o *offer) setPorts(spec *core.Pod) {
	o.ports = [...]bool{
		core.HTTP:   spec.HTTP.IsValid() || !spec.OpenAI.IsValid(),
		core.GRPC:   spec.GRPC.IsValid(),
		core.OpenAI: spec.OpenAI.IsValid(),
	}
}

// hasPort reports whether the pod has a port for the protocol f.
func (o *offer) hasPort(f core.Frontend) bool { return int(f) < len(o.ports) && o.ports[f] }

// mayHaveVersion reports false only if the pod is known to lack the given version of the model. Version 0 means any version.
func (o *offer) mayHaveVersion(version int64) bool {
	return version == 0 || o.versions == nil || slices.Contains(o.versions, version)
}

// fits reports whether the pod meets the request's port, version and fingerprint constraints.
func (b *backend) fits(req *core.Query) bool {
	if !b.hasAPI(&req.Request) || b.lacksVersion(req) {
		return false
	}
	return req.Fingerprint == (core.Fingerprint{}) || req.Fingerprint == b.facts.Fingerprint
}

// hasAPI reports whether the pod has the port that req needs, and runs the engine that req needs, if any.
func (b *backend) hasAPI(req *core.Request) bool {
	return b.offer.hasPort(req.Frontend) && (req.Engine == "" || req.Engine == b.pod.engine)
}

// SetVersions replaces the record of which versions of each Triton model each pod has loaded. A pod without an entry in
// loaded is assumed to have every version. Call it after [Pool.SetPods].
func (p *Pool) SetVersions(loaded map[core.BackendID][]int64) {
	p.mu.Lock()
	for _, m := range p.models.byName {
		m.offers.versions = map[int64]bool{}
		for _, b := range m.backends {
			b.offer.versions = loaded[core.BackendID{Pod: b.pod.id, Model: m.name}]
			for _, version := range b.offer.versions {
				m.offers.versions[version] = true
			}
		}
	}
	p.mu.Unlock()
	p.notifyAllFree()
}

// lacksVersion reports whether req names a model version that this pod lacks and another pod has. If no pod is known to
// have the version, any pod may be tried: it may just have loaded the version, and otherwise its error informs the client.
func (b *backend) lacksVersion(req *core.Query) bool {
	return !b.offer.mayHaveVersion(req.Version) && !Pinned(*req) && b.model.offers.versions[req.Version]
}

// Check tells whether it is worthwhile for req to wait for a pod of this pool, and returns [Claimed] if so. It returns
// [NoPort] if no pod offers req's API, and [PinnedOut] if no pod that holds req's state takes requests. It does not reserve
// a slot. A model without pods is worth waiting for, because it may be scaling up from zero.
func (p *Pool) Check(req core.Query) Refusal {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[req.Model]
	if m == nil {
		return Claimed
	}
	pinned := Pinned(req)
	refusal := Claimed
	if pinned {
		refusal = PinnedOut
	}
	for b := range p.pods.eachAllowed(m, req.Pods) {
		switch {
		case !b.discovery.listed, pinned && b.open() == 0:
		case b.hasAPI(&req.Request):
			return Claimed
		case b.open() > 0, req.Frontend != core.OpenAI && !b.discovery.terminating:
			// The pod lacks the port. The lack is final for a pod in rotation, but not for an OpenAI
			// request to a pod that is still starting, since inspection may yet show it to be an
			// OpenAI server.
			refusal = NoPort
		}
	}
	return refusal
}

// Pinned reports whether a request needs state that only the pods in req.Pods hold.
func Pinned(req core.Query) bool { return req.Pods != nil && req.Adapter == "" }

// AllServe reports whether every pod of the named model has a port for the protocol f, and no pod limits a particular
// sender. If not, a request further back in the queue may find a pod although the first request finds none.
func (p *Pool) AllServe(name core.ModelName, f core.Frontend) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[name]
	return m == nil || !slices.ContainsFunc(m.backends, func(b *backend) bool { return !b.offer.hasPort(f) || b.limitsSender() })
}

// Serves reports whether a pod in rotation, busy or not, has the model, the API and the version that req needs.
func (p *Pool) Serves(req *core.Query) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[req.Model]
	if m == nil {
		return false
	}
	for b := range p.pods.eachAllowed(m, req.Pods) {
		if b.offer.mayHaveVersion(req.Version) && b.open() > 0 && b.hasAPI(&req.Request) {
			return true
		}
	}
	return false
}

// Eligible returns the pods that could serve req now, whether or not they have a free slot.
func (p *Pool) Eligible(req core.Query) []core.PodID {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[req.Model]
	if m == nil {
		return nil
	}
	var pods []core.PodID
	for _, b := range p.pods.allowed(m, req.Pods) {
		if b.open() > 0 && b.fits(&req) {
			pods = append(pods, b.pod.id)
		}
	}
	return pods
}

// HasOther reports whether any pod other than the given pod could serve req now, whether or not it has a free slot.
func (p *Pool) HasOther(req core.Query, than core.PodID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[req.Model]
	return m != nil && p.pods.hasOther(m, &req, than)
}

// HasAlternative reports whether it is worth sending req to a pod other than the given pod. That is so if another pod could
// serve req, with or without a free slot, and the model as a whole does not seem stalled.
func (p *Pool) HasAlternative(req core.Query, to core.PodID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[req.Model]
	return m != nil && !m.health.stalls.silent && p.pods.hasOther(m, &req, to)
}

// The pods of a model may have different context sizes, which limit the tokens of a request. The size of a prompt in tokens
// is only an estimate, which can be wrong several times over in either direction. The estimate is therefore used only to
// rank the pods that have a free slot. A pod is ruled out only after an engine has refused the request as too long.

// SetContextSizes replaces the context size, in tokens, that each pod reports for each model, and what is known about
// whether the pod's requests share that context. Call it after [Pool.SetPods].
func (p *Pool) SetContextSizes(listed map[core.BackendID]int64, sharing map[core.BackendID]engine.Sharing) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.models.byName {
		m.contexts.overflowed = false
		for _, b := range m.backends {
			backendID := core.BackendID{Pod: b.pod.id, Model: m.name}
			if isRestarted := b.offer.context != listed[backendID]; isRestarted {
				b.context.overflowed = time.Time{}
			}
			b.offer.context, b.context.sharing = listed[backendID], sharing[backendID]
			m.contexts.overflowed = m.contexts.overflowed || !b.context.overflowed.IsZero()
		}
		differs := func(b *backend) bool { return b.offer.context != m.backends[0].offer.context }
		m.offers.contextsDiffer = slices.ContainsFunc(m.backends, differs)
	}
}

// preferLargeContexts acts if the context size of any candidate seems too small for req. It then keeps only the candidates
// that are likeliest to hold the request; see offer.contextRank.
func (choice *podChoice) preferLargeContexts(m *model, req *core.Query) {
	if !m.offers.contextsDiffer || len(req.Blocks) == 0 { // the size of a batch or a file says little about its context
		return
	}
	tokens := meter.Estimate(req.PromptBytes) + req.MaxTokens
	best := int64(0)
	anyTooSmall := false
	for _, b := range choice.backends {
		best = max(best, b.offer.contextRank(tokens))
		anyTooSmall = anyTooSmall || b.offer.contextRank(tokens) < rankUnlisted
	}
	if !anyTooSmall {
		return
	}
	kept := 0
	for i, b := range choice.backends {
		if b.offer.contextRank(tokens) == best {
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
func (o *offer) contextRank(tokens int64) int64 {
	switch {
	case o.context == 0:
		return rankUnlisted
	case o.context >= tokens:
		return rankFits
	default:
		return o.context
	}
}

// PodsWithTooSmallContext returns the pods to exclude after the lease's pod has refused req as too long. These are the pods
// that report the same context size or a smaller one; if the lease's pod reports no size, they are the pods that report none
// either. PodsWithTooSmallContext returns nil unless some other pod could serve req, whether or not that pod has a free
// slot.
func (l *Lease) PodsWithTooSmallContext(req *core.Query) []core.PodID {
	p := l.pool
	m := l.backend.model
	p.mu.Lock()
	defer p.mu.Unlock()
	if !m.offers.contextsDiffer {
		return nil
	}
	var pods []core.PodID
	hasOther := false
	for b := range p.pods.eachAllowed(m, req.Pods) {
		isSmaller := b.offer.context > 0 && b.offer.context < l.backend.offer.context
		if isSmaller || b.offer.context == l.backend.offer.context {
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
