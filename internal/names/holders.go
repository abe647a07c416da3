package names

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/listing"
	"github.com/rhumb-lb/rhumb/regions"
)

// Scope reports whether a request may be served in a region.
type Scope = func(regions.ID) bool

// Within returns the entry's description over the regions of a scope, and whether any of them lists it. The entry may be nil.
func (e *Entry) Within(scope Scope) (merged listing.Model, listed bool) {
	for _, h := range e.holdersIn(scope) {
		merged, listed = merged.Merge(*h.Model), true
	}
	return merged, listed
}

func (e *Entry) holdersIn(scope Scope) []Holder {
	if e == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(e.Holders), func(h Holder) bool { return !scope(h.Region) })
}

// Holders divides the regions into those that can serve a request, now or once they have pods, and those that cannot.
// A region of an earlier release is in neither list, nor is any for a model that the table lacks.
func (t *Table) Holders(req *regions.Request, scope Scope) (able, unable []regions.ID) {
	if t.Model(cmp.Or(req.Adapter, req.Model)) == nil {
		return nil, nil // directors may have heard of it first
	}
	holders := t.holdersOf(req, scope)
	for _, region := range t.described {
		if _, holds := findHolder(holders, region); holds {
			able = append(able, region)
		} else {
			unable = append(unable, region)
		}
	}
	return able, unable
}

// holdersOf returns the holders that have the request's API and version.
func (t *Table) holdersOf(req *regions.Request, scope Scope) []Holder {
	holders := t.Model(cmp.Or(req.Adapter, req.Model)).holdersIn(scope)
	holders = narrow(holders, cmp.Or(req.Engine, req.Frontend.String()), func(h Holder) []string { return h.APIs })
	if req.Version != 0 {
		holders = narrow(holders, req.Version, func(h Holder) []int64 { return h.Versions })
	}
	return holders
}

// narrow removes the holders that are known to lack something. If none is known to have it, all remain: one may just
// have got it, and otherwise its error tells the client.
func narrow[T comparable](holders []Holder, wanted T, offered func(Holder) []T) []Holder {
	has := func(h Holder) bool { return slices.Contains(offered(h), wanted) }
	if !slices.ContainsFunc(holders, has) {
		return holders
	}
	var unknown T
	return slices.DeleteFunc(holders, func(h Holder) bool { return h.IsOnPods() && !has(h) && !slices.Contains(offered(h), unknown) })
}

// Larger returns the regions with a pod that may hold a request which was too long for all pods of another region.
func (t *Table) Larger(req *regions.Request, scope Scope, than regions.ID) (larger []regions.ID) {
	refused := []int64{listing.Unknown}
	if m := t.Model(cmp.Or(req.Adapter, req.Model)).In(than); m != nil && len(m.Contexts) > 0 {
		refused = m.Contexts
	}
	mayHold := func(size int64) bool {
		if size == listing.Unknown {
			return !slices.Contains(refused, size)
		}
		return size > slices.Max(refused)
	}
	for _, h := range t.holdersOf(req, scope) {
		if slices.ContainsFunc(h.Contexts, mayHold) {
			larger = append(larger, h.Region)
		}
	}
	return larger
}

// RegionsWith returns the regions of a scope in which a pod runs an engine, in order.
func (t *Table) RegionsWith(engine string, scope Scope) (found []regions.ID) {
	for _, agent := range t.agents {
		if slices.Contains(agent.Engines, engine) && scope(agent.Region) {
			found = append(found, agent.Region)
		}
	}
	return slices.Compact(found)
}
