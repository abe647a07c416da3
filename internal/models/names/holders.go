package names

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

// Scope reports whether a request may be served in a region.
type Scope = func(core.RegionID) bool

// NewScope returns the regions that a residency allows, among the given ones unless there are none.
func NewScope(only []core.RegionID, residency core.Residency, geographies func(core.RegionID) []string) Scope {
	if len(only) == 0 && residency == "" {
		return func(core.RegionID) bool { return true }
	}
	return func(region core.RegionID) bool {
		isListed := len(only) == 0 || slices.Contains(only, region)
		return isListed && residency.Allows(region, geographies(region))
	}
}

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
	return without(e.Holders, func(h Holder) bool { return !scope(h.Region) })
}

// without returns the holders that are not excluded. Most requests exclude none, and then it allocates nothing.
func without(holders []Holder, isExcluded func(Holder) bool) []Holder {
	if !slices.ContainsFunc(holders, isExcluded) {
		return holders
	}
	return slices.DeleteFunc(slices.Clone(holders), isExcluded)
}

// Holders says which regions can serve one request, now or once they have pods. A region without a listing is neither
// able nor unable, and no region is for the zero value.
type Holders struct {
	matching  []Holder
	described []core.RegionID // sorted
}

// Holders returns the holders of a request within a scope, or the zero value for a model that the table lacks.
func (t *Table) Holders(req *core.Request, scope Scope) Holders {
	if t.Model(cmp.Or(req.Adapter, req.Model)) == nil {
		return Holders{} // directors may have heard of it first
	}
	return Holders{t.holdersOf(req, scope), t.described}
}

// IsAble reports whether a region can serve the request, and would queue it.
func (h Holders) IsAble(region core.RegionID) bool {
	_, matches := findHolder(h.matching, region)
	return matches && h.isDescribed(region)
}

// IsUnable reports whether a region is known to be unable to serve the request.
func (h Holders) IsUnable(region core.RegionID) bool {
	_, matches := findHolder(h.matching, region)
	return !matches && h.isDescribed(region)
}

// AnyAble reports whether some region is able.
func (h Holders) AnyAble() bool {
	return slices.ContainsFunc(h.matching, func(holder Holder) bool { return h.isDescribed(holder.Region) })
}

// Regions returns the able regions, and those without a listing that name the model, in order.
func (h Holders) Regions() (all []core.RegionID) {
	for _, holder := range h.matching {
		all = append(all, holder.Region)
	}
	return all
}

func (h Holders) isDescribed(region core.RegionID) bool {
	_, found := slices.BinarySearch(h.described, region)
	return found
}

// holdersOf returns the holders that have the request's API and version.
func (t *Table) holdersOf(req *core.Request, scope Scope) []Holder {
	holders := t.Model(cmp.Or(req.Adapter, req.Model)).holdersIn(scope)
	holders = narrow(holders, apiOf(req), func(h Holder) []string { return h.APIs })
	if req.Version != 0 {
		holders = narrow(holders, req.Version, func(h Holder) []int64 { return h.Versions })
	}
	return holders
}

func apiOf(req *core.Request) string { return cmp.Or(req.Engine, req.Frontend.String()) }

// Lacks reports whether a region is known to lack the request's API or version. If all regions do, it is still a holder.
func (h Holders) Lacks(region core.RegionID, req *core.Request) bool {
	return slices.ContainsFunc(h.matching, func(h Holder) bool {
		return h.Region == region && (lacks(h, apiOf(req), h.APIs) || req.Version != 0 && lacks(h, req.Version, h.Versions))
	})
}

func lacks[T comparable](h Holder, wanted T, offered []T) bool {
	var unknown T
	return h.IsOnPods() && !slices.Contains(offered, wanted) && !slices.Contains(offered, unknown)
}

// narrow removes the holders that are known to lack something. If none is known to have it, all remain: one may just
// have got it, and otherwise its error tells the client.
func narrow[T comparable](holders []Holder, wanted T, offered func(Holder) []T) []Holder {
	has := func(h Holder) bool { return slices.Contains(offered(h), wanted) }
	if !slices.ContainsFunc(holders, has) {
		return holders
	}
	return without(holders, func(h Holder) bool { return lacks(h, wanted, offered(h)) })
}

// Larger returns the regions with a pod that may hold a request which was too long for all pods of another region.
func (t *Table) Larger(req *core.Request, scope Scope, than core.RegionID) (larger []core.RegionID) {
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
func (t *Table) RegionsWith(engine string, scope Scope) (found []core.RegionID) {
	for _, agent := range t.agents {
		if slices.Contains(agent.Engines, engine) && scope(agent.Region) {
			found = append(found, agent.Region)
		}
	}
	return slices.Compact(found)
}
