package pool

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// Models returns the status of every known model, sorted by name. The caller
// owns the queues and passes their lengths in queued, which may be nil.
//
// In each status, InFlight counts only this agent's requests. Wait is the estimated queue time, or zero if there are no
// slots. SlotsSource is the least certain source of any pod's slot count. Fingerprint is set only if all pods in rotation
// share it.
func (p *Pool) Models(now time.Time, queued map[core.ModelName]int) []core.ModelStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tickLocked(now)
	out := make([]core.ModelStatus, 0, len(p.models.byName))
	for _, m := range p.models.inOrder() {
		m.divideWorkers(now, &p.options) // a frontend may have left since the last tick
		status := m.status(now, max(0, queued[m.name]), &p.options)
		m.currentLedger(now, &p.events, &p.options).Describe(&status)
		status.Failing = m.health.withheld(now)
		status.Crashed = m.hasCrashed(now, status.Pods)
		status.Speed, status.StartSpeed = m.speed.whole.status(), m.speed.startStatus(now)
		if r := p.reserves.byModel[m.name]; p.UsesSpareCapacity(core.ClassLow) {
			status.LowInFlight = uint32(r.lowInFlight)
			status.Reserves = now.Before(r.until)
		} else {
			status.LowContextTokens = 0
		}
		out = append(out, status)
	}
	return out
}

func (m *model) status(now time.Time, queued int, o *Options) core.ModelStatus {
	out := core.ModelStatus{
		Name: m.name, PoolID: m.id(), SlotsSource: core.SlotsConfigured, Fingerprint: m.fingerprint(),
		Queued: uint32(queued), TTFT: cmp.Or(m.latency.ttft.Value(), m.latency.firstByte.Value()), Residence: m.latency.steady.value,
		Arrivals: m.traffic.arrivals, Completions: m.traffic.completions,
	}
	for _, b := range m.backends {
		switch v := b.healthState(false); {
		case v.Fenced && v.Kind == verdict.Failing:
			out.Pods.Ejected++
		case v.Fenced:
			count(&out.Pods, v.State, 1)
		default:
			count(&out.Pods, v.State, uint16(b.workers.scale(1)))
			offered := b.offered(now)
			out.Slots += core.Slots(offered)
			if offered > 0 {
				proof := b.proof(now, o)
				if b.standsBy() {
					proof.Running = min(proof.Running, offered)
				}
				out.Proven += core.Slots(proof.Running)
				out.Unproven = out.Unproven || !proof.Full
			}
		}
		out.InFlight += uint32(b.requests.inFlight)
		if b.sharedLoad(now) > 0 {
			out.SlotsSource = core.SlotsLearned // the slots vary with the load of the engine's other models
		}
		if b.discovery.listed {
			out.SlotsSource = max(out.SlotsSource, b.size.source)
		}
	}
	out.Proven = min(out.Proven, out.Slots)
	if out.SlotsSource != core.SlotsLearned {
		out.Proven = 0
	}
	out.Wait = expectedWait(&out)
	return out
}

// expectedWait returns the queue time of a new request of normal priority.
func expectedWait(m *core.ModelStatus) core.Micros {
	if m.Slots <= 0 {
		return 0
	}
	return core.Micros(m.Queued-m.LowQueued) * m.Residence * 1000 / core.Micros(m.Slots)
}

// fingerprint returns the fingerprint shared by all pods in rotation, or zero
// if they differ or any is unknown.
func (m *model) fingerprint() core.Fingerprint {
	var all core.Fingerprint
	first := true
	for _, b := range m.backends {
		switch {
		case !b.state().Takes():
		case first:
			all = b.facts.Fingerprint
			first = false
		case b.facts.Fingerprint != all:
			return core.Fingerprint{}
		}
	}
	return all
}

// count adds a pod in state st to c. A pod in rotation counts as workers pods, which for a router is its share of its workers.
func count(c *core.PodCounts, st core.PodState, workers uint16) {
	switch st {
	case core.PodReady:
		c.Ready += workers
	case core.PodWarming:
		c.Warming += workers
	case core.PodEjected:
		c.Ejected++
	case core.PodDraining:
		c.Draining++
	default:
		c.Gone++
	}
}

// id returns a hash of the model's discovered pods in any state, which is equal in agents that have the same pods. The hash
// is FNV-1a over each ID's length and bytes, and is not cryptographic.
func (m *model) id() uint64 {
	h := fnv.New64a()
	for _, b := range m.backends {
		if b.discovery.listed {
			id := b.pod.id
			_, _ = h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(id)))) // never fails
			_, _ = h.Write([]byte(id))
		}
		if b.discovery.listed && b.workers != nil && len(b.workers.IDs) > 0 { // each model of a router may have different workers
			_, _ = h.Write([]byte(b.workers.IDs[0]))
		}
	}
	return h.Sum64()
}

// PodInfo describes one model on one pod, for logs and the admin API.
type PodInfo struct {
	ID       core.PodID
	Model    core.ModelName
	State    core.PodState
	Verdict  verdict.Kind
	Why      string    // the reason for the pod's condition; empty if nothing is amiss
	Until    time.Time // when the pod's ejection ends, if it is ejected
	InFlight int       // this agent's requests for the model
	Slots    int       // full capacity for the model, ignoring slow start
	Source   core.SlotsSource
	// Proven is how many requests the pod is known to run at once, because it has shown that or its size is stated.
	// Unproven means that the pod may be able to run more.
	Proven   int
	Unproven bool
	Served   uint64 // completed requests
	Failed   uint64 // failures attributed to the pod
	Workers  int    // ready workers behind a router; 0 for other pods
	Ranks    int    // data-parallel ranks among which the agent chooses; 0 if the pod has none or picks its own
}

// HasModel reports whether the pool knows a model, regardless of pod health.
func (p *Pool) HasModel(name core.ModelName) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.models.byName[name] != nil
}

// HasPodInRotation reports whether any pod takes requests for a model, busy or not.
func (p *Pool) HasPodInRotation(name core.ModelName) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[name]
	return m != nil && slices.ContainsFunc(m.backends, func(b *backend) bool { return b.open() > 0 })
}

// Pods lists every pod and model, including draining ones, sorted by pod and
// model.
func (p *Pool) Pods() []PodInfo {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := slices.Grow([]PodInfo(nil), max(len(p.pods.byID), len(p.models.byName)))
	for _, m := range p.models.inOrder() {
		for _, b := range m.backends {
			out = append(out, b.info(p.ticks.last, &p.options))
		}
	}
	if len(p.models.byName) > 1 && len(p.pods.byID)+len(p.pods.leaving) > 1 { // models are in order, and so are the backends of each
		slices.SortStableFunc(out, func(x, y PodInfo) int { return compareBackends(x.ID, y.ID, x.Model, y.Model) })
	}
	return out
}

// Pod describes one model on one currently discovered pod.
func (p *Pool) Pod(id core.PodID, name core.ModelName) (_ PodInfo, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.pods.backend(id, name)
	if b == nil {
		return PodInfo{}, false
	}
	return b.info(p.ticks.last, &p.options), true
}

func (b *backend) info(now time.Time, o *Options) PodInfo {
	v := b.verdict(now)
	info := PodInfo{
		ID: b.pod.id, Model: b.model.name, State: v.State, Verdict: v.Kind, Why: v.Why,
		InFlight: b.requests.inFlight, Slots: b.size.Slots, Source: b.size.source, Served: b.requests.served, Failed: b.requests.failed,
	}
	proof := b.proof(now, o)
	info.Proven = proof.Running
	info.Unproven = !proof.Full
	if b.pod.ranks.areNamed(now) {
		info.Ranks = len(b.pod.ranks.all)
	}
	if b.workers != nil {
		info.Workers = b.workers.Count
	}
	if v.State == core.PodEjected {
		info.Until = b.ejection.state.Until()
	}
	if v.Kind == verdict.Failing && v.State.Takes() {
		info.State = core.PodEjected // shown as ejected, since a stalled pod is used only if no other can be
	}
	return info
}

// compareBackends orders by pod, then by model.
func compareBackends(a, b core.PodID, m, n core.ModelName) int {
	return cmp.Or(cmp.Compare(a, b), cmp.Compare(m, n))
}

// SubsetStatus returns the status that the named model would have if it had only the given pods.
func (p *Pool) SubsetStatus(name core.ModelName, pods []core.PodID) core.ModelStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	part := model{name: name}
	if m := p.models.byName[name]; m != nil {
		part = *m
	}
	part.backends = nil
	if len(pods) > 0 {
		part.backends = p.pods.allowed(&part, pods)
	}
	return part.status(p.ticks.last, 0, &p.options)
}
