package access

import (
	"context"
	"errors"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// ReadNames returns a daemon's table of models, without routes. fetch reads a path of its admin API. The table is empty
// if no gateway can be asked, so that each name means itself.
func ReadNames(ctx context.Context, fetch func(ctx context.Context, path string, out any) error) (*names.Table, error) {
	var all []names.Summary
	err := fetch(ctx, names.Path, &all)
	if errors.Is(err, ErrNoGateway) {
		err = nil
	}
	return names.FromSummaries(all), err
}

// Routes returns the routes among records that this release can read.
func (records Records) Routes() (routes []names.Route) {
	for name, change := range records {
		var route names.Route
		if change.ReadRecord(&route) == nil {
			route.Name = core.ModelName(name)
			routes = append(routes, route)
		}
	}
	return routes
}

// knownNames returns every spelling in a table, and the names that only the regions' statuses have: the routes in
// configuration files.
func knownNames(table *names.Table, all []adminapi.Region) (known []string) {
	for _, e := range table.Entries() {
		for _, name := range table.SpellingsOf(e.Name) {
			known = append(known, string(name))
		}
	}
	for _, r := range all {
		for _, m := range r.Models {
			if !table.Has(core.ModelName(m.Name)) {
				known = append(known, m.Name)
			}
		}
	}
	return known
}
