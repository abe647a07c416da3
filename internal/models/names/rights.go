package names

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Rights says what one API key may use.
type Rights struct {
	table *Table
	lists Allows
}

// RightsOf returns the rights of a key. lists reports whether the key has exactly the given name among its models.
func (t *Table) RightsOf(lists Allows) Rights { return Rights{t, lists} }

// Model reports whether the key lists a model under any spelling. A spelling that is an alias stands for other models.
func (r Rights) Model(model core.ModelName) bool {
	if r.lists(model) {
		return true
	}
	e := r.table.Model(model)
	return e != nil && slices.ContainsFunc(e.Spellings, func(name core.ModelName) bool { return r.lists(name) && !r.table.IsAlias(name) })
}

// Via returns the argument for the methods of a route. Only the operator's own spelling of an alias grants its targets.
func (r Rights) Via(route *Route) Allows {
	return func(name core.ModelName) bool {
		if name != route.Name || route.Leads(name) {
			return r.Model(name)
		}
		return r.lists(name) && !route.Leads(r.table.Canonical(name))
	}
}

// Route returns the route that applies to the key's requests for a name, or nil. A key that may not use the route of
// another spelling keeps the model.
func (r Rights) Route(name core.ModelName) *Route {
	route := r.table.routes[name]
	if route == nil || route.Name == name || r.hasTarget(route) {
		return route
	}
	return nil
}

func (r Rights) hasTarget(route *Route) bool {
	return slices.ContainsFunc(route.Targets, func(t Target) bool { return route.Permits(r.Via(route), t.Model) })
}

// MaySend reports whether the key may send a name, which is that of a model or a route.
func (r Rights) MaySend(name core.ModelName) bool {
	if route := r.Route(name); route != nil {
		return r.hasTarget(route)
	}
	return r.Model(r.table.Canonical(name))
}

// Reaches reports whether a model may serve the key, either directly or through a route.
func (r Rights) Reaches(model core.ModelName) bool {
	if r.Model(model) {
		return true
	}
	for _, route := range r.table.routes {
		if route.Leads(model) && route.Permits(r.Via(route), model) {
			return true
		}
	}
	return false
}

// Names returns the names under which the given models serve the key: first their own, then the others in sorted order.
func (r Rights) Names(models []core.ModelName) []core.ModelName {
	var own, others []core.ModelName
	served := make(map[core.ModelName]bool, len(models))
	for _, model := range models {
		if served[model] {
			continue
		}
		served[model] = true
		for _, name := range r.table.SpellingsOf(model) {
			switch {
			case r.Route(name) != nil, !r.Model(model):
			case name == model:
				own = append(own, name)
			default:
				others = append(others, name)
			}
		}
	}
	for name, route := range r.table.routes {
		_, isPermitted := route.Heaviest(r.Via(route))
		_, isServed := route.Find(r.Via(route), func(t Target) bool { return served[t.Model] })
		if isPermitted && isServed {
			others = append(others, name)
		}
	}
	slices.Sort(others)
	return append(own, others...)
}

// Spelling returns, of the names that mean the same to the key as the given one, the first that it lists, or else the first.
func (r Rights) Spelling(name core.ModelName) core.ModelName {
	same := slices.DeleteFunc(r.table.SpellingsOf(name), func(other core.ModelName) bool { return r.Route(other) != r.Route(name) })
	return same[max(0, slices.IndexFunc(same, r.lists))]
}
