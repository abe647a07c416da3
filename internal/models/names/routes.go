package names

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// WithRoutes returns a table with the same models and the given routes. A route under one spelling of a model applies to
// the others too, unless they have their own.
func (t *Table) WithRoutes(routes []Route) *Table {
	out := *t
	out.routes = make(Routes, len(routes))
	out.addSynonyms(routes)
	for _, r := range routes {
		if r.Synonym {
			continue
		}
		resolved := out.resolveTargets(r)
		for _, name := range out.SpellingsOf(r.Name) {
			if name == r.Name || out.routes[name] == nil {
				out.routes[name] = resolved
			}
		}
	}
	return &out
}

// addSynonyms adds the spellings that another program gives its gateway as routes.
func (t *Table) addSynonyms(routes []Route) {
	added := map[core.ModelName]*Entry{}
	for _, r := range routes {
		if !r.Synonym {
			continue
		}
		model := r.Targets[0].Model
		if added[model] == nil {
			added[model] = new(*cmp.Or(t.Model(model), &Entry{Name: model}))
		}
		e := added[model]
		e.Spellings = append(slices.Clip(e.Spellings), r.Name)
		added[r.Name] = e
	}
	if len(added) > 0 {
		t.entries = maps.Collect(maps.All(t.entries))
		maps.Copy(t.entries, added)
	}
}

// resolveTargets returns a route whose targets and fallback have their canonical names.
func (t *Table) resolveTargets(r Route) *Route {
	var targets []Target
	for _, target := range r.Targets {
		target.Model = t.Canonical(target.Model)
		if at := slices.IndexFunc(targets, target.Same); at >= 0 {
			targets[at].Weight += target.Weight
		} else {
			targets = append(targets, target)
		}
	}
	r.Targets, r.Fallback = targets, t.Canonical(r.Fallback)
	return &r
}

// Routes returns the routes under each spelling of their names. The result must not be modified.
func (t *Table) Routes() Routes { return t.routes }

// IsAlias reports whether the operator has given exactly this name to a route that leads only to other models.
func (t *Table) IsAlias(name core.ModelName) bool {
	r := t.routes[name]
	return r != nil && r.Name == name && !r.Leads(t.Canonical(name))
}

// PriceOf returns the price of a model in the fleet, or at a provider.
func (t *Table) PriceOf(book *budget.Book, provider string, model, asked core.ModelName) (budget.Price, bool) {
	item, found := budget.Find(book, t.Sought(make([]budget.Item, 0, budget.UsualSought), provider, model, asked))
	return book.Prices[item], found
}

// Sought appends the items whose prices can apply to a model, in order. An adapter inherits the price of its base, and any
// model that of the name by which the client has asked for it.
func (t *Table) Sought(items []budget.Item, provider string, model, asked core.ModelName) []budget.Item {
	own := cmp.Or(t.entries[model], &Entry{Name: model})
	route := cmp.Or(t.entries[asked], &Entry{})
	return budget.Sought(items, provider, own.Name, own.short, own.Base, asked, route.Name, route.short)
}

// Has reports whether a name is that of a model, or of a route to one.
func (t *Table) Has(name core.ModelName) bool {
	leadsToModel := func(target Target) bool { return t.entries[target.Model] != nil }
	if r := t.routes[name]; r != nil {
		return slices.ContainsFunc(r.Targets, leadsToModel) || t.entries[r.Fallback] != nil
	}
	return t.entries[name] != nil
}
