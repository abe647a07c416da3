package pool

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// podSet holds the pool's pods, and finds the backends that a request may use.
type podSet struct {
	byID     map[core.PodID]*pod
	byHolder map[prefix.Holder]*pod // by the hash of their ID, which the prefix index and ledgers use
	crowded  []*pod                 // the pods with many models, whose idle backends rest
	leaving  []*pod                 // removed pods with requests in flight

	shortlist []*backend // a buffer for the backends to examine for one request
}

// eachAllowed yields the model's backends on the given pods, or on all if pods is nil.
func (ps *podSet) eachAllowed(m *model, pods []core.PodID) iter.Seq[*backend] {
	return func(yield func(*backend) bool) {
		if pods == nil {
			slices.Values(m.backends)(yield)
		}
		for _, id := range pods {
			if b := ps.backend(id, m.name); b != nil && !yield(b) {
				return
			}
		}
	}
}

// allowed returns the model's backends on the given pods, or on all pods if pods is nil, sorted by pod ID. The result
// is valid only until p.pods.shortlist is filled again.
func (ps *podSet) allowed(m *model, pods []core.PodID) []*backend {
	if pods == nil {
		return m.backends
	}
	ps.shortlist = slices.AppendSeq(ps.shortlist[:0], ps.eachAllowed(m, pods))
	slices.SortFunc(ps.shortlist, func(a, b *backend) int { return cmp.Compare(a.pod.id, b.pod.id) })
	return slices.Compact(ps.shortlist)
}

func (ps *podSet) isHolder(h prefix.Holder) bool { return ps.byHolder[h] != nil }

func (ps *podSet) hasOther(m *model, req *core.Query, than core.PodID) bool {
	for b := range ps.eachAllowed(m, req.Pods) {
		if b.pod.id != than && b.open() > 0 && b.fits(req) {
			return true
		}
	}
	return false
}

// sweep deletes removed pods that have finished draining.
func (ps *podSet) sweep() {
	ps.leaving = slices.DeleteFunc(ps.leaving, func(left *pod) bool { return !left.sweep() })
}

// backend returns the backend for a currently discovered pod and model,
// or nil.
func (ps *podSet) backend(id core.PodID, name core.ModelName) *backend {
	current := ps.byID[id]
	if current == nil {
		return nil
	}
	if b := current.backend(name); b != nil && b.discovery.listed {
		return b
	}
	return nil
}

// settle puts idle backends to rest on every pod with more than fewModels models. If all is set, it first wakes all
// their backends, so that the capacity of the resting ones is summed afresh.
func (ps *podSet) settle(now time.Time, all bool) {
	for _, current := range ps.crowded {
		if all {
			current.wakeAll()
		}
		if current.isCrowded() {
			current.groups.settle(now)
		}
	}
}

// hinted returns the backends that may have req's prompt cached according to p.prompts.hints, which readHintsLocked
// must have filled, and that req is allowed to use. The result is valid only until p.pods.shortlist is filled again.
func (ps *podSet) hinted(m *model, req *core.Query, prompts *promptIndex) []*backend {
	ps.shortlist = ps.shortlist[:0]
	for _, holder := range prompts.hints.Holders {
		if b := ps.byHolder[holder].backend(m.name); b.allowed(req) {
			ps.shortlist = append(ps.shortlist, b)
		}
	}
	return ps.shortlist
}
