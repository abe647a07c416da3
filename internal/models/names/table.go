// Package names says what a name means in a fleet, and which regions can serve a request for it.
//
// A name is a model, a LoRA adapter, a route, or another spelling of one of those. Gateways, directors and commands all
// ask a [Table]. The package does no I/O.
//
//   - table.go: looking a name up.
//   - build.go: combining the regions' listings, and remembering what has left them.
//   - fleet.go: taking the listings from gossip.
//   - route.go: choosing the model behind an alias, a split or a fallback.
//   - routes.go: the operator's routes in a table, and the names by which a request is priced.
//   - rights.go: what an API key may use.
//   - holders.go: the regions that can serve a request.
//   - reach.go: a request that is bound to regions which lack its model.
//   - weights.go: regions that have different weights under one name.
//   - serveas.go: the setting that renames a pod's model.
//   - summary.go: the table in the admin API.
package names

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

// Entry is a model or an adapter. All its spellings share one.
type Entry struct {
	// Name is the spelling that pods, plans and bills use.
	Name core.ModelName
	// Spellings are the other names that mean it.
	Spellings []core.ModelName
	// Holders are the regions that list it, in order. It has none while its pods are gone.
	Holders []Holder

	// Base is an adapter's base model.
	Base core.ModelName

	short    core.ModelName // whether or not that is among the spellings
	departed []departure
	// awaited holds the regions that it has left with its pods, whether or not others still list it.
	awaited []departure
}

// Holder is a region that lists a model.
type Holder struct {
	Region core.RegionID
	*listing.Model
}

func findHolder(sorted []Holder, region core.RegionID) (at int, found bool) {
	return slices.BinarySearchFunc(sorted, region, func(h Holder, id core.RegionID) int { return cmp.Compare(h.Region, id) })
}

// In returns a region's description of the entry, or nil. The entry may be nil.
func (e *Entry) In(region core.RegionID) *listing.Model {
	if e == nil {
		return nil
	}
	if at, found := findHolder(e.Holders, region); found {
		return e.Holders[at].Model
	}
	return nil
}

// Table holds all names. It is immutable. The zero value is empty.
type Table struct {
	entries   map[core.ModelName]*Entry // by each spelling
	ordered   []*Entry
	removed   map[core.ModelName]time.Time
	retired   []core.ModelName
	agents    []Source
	described []core.RegionID // see [Source.Described]

	routes Routes // by each spelling, with resolved targets
}

// Resolve returns the model that a name spells, or nil. It ignores routes.
func (t *Table) Resolve(name core.ModelName) *Entry { return t.entries[name] }

// Model is like [Table.Resolve] for a name that has been resolved.
func (t *Table) Model(name core.ModelName) *Entry {
	if e := t.entries[name]; e != nil && e.Name == name {
		return e
	}
	return nil
}

// Canonical returns [Entry.Name] for a spelling, and any other name unchanged.
func (t *Table) Canonical(name core.ModelName) core.ModelName {
	if e := t.entries[name]; e != nil {
		return e.Name
	}
	return name
}

// SpellingsOf returns all names that mean the same as name, beginning with the canonical one.
func (t *Table) SpellingsOf(name core.ModelName) []core.ModelName {
	if e := t.entries[name]; e != nil {
		return append([]core.ModelName{e.Name}, e.Spellings...)
	}
	return []core.ModelName{name}
}

// BaseOf returns an adapter's base model, and "" for any other name.
func (t *Table) BaseOf(name core.ModelName) core.ModelName {
	if e := t.entries[name]; e != nil {
		return e.Base
	}
	return ""
}

// Entries returns all models and adapters: in the order of their listing if there is only one, and otherwise sorted.
// The result must not be modified.
func (t *Table) Entries() []*Entry { return t.ordered }

// WasRemoved reports whether a model is retired, or its last copy was recently taken off its servers. A short name
// that fits two models counts as removed too.
func (t *Table) WasRemoved(name core.ModelName) bool {
	return !t.removed[name].IsZero() || slices.Contains(t.retired, name)
}
