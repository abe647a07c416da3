package access

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/spelling"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

const regionsPath = "/api/v1/regions"

// unmatchedNames warns of each name in a key that the fleet or gateway does not have. That is no error, because the key
// may be made first. It is silent if the names are unknown, as for a stopped gateway or one agent of a fleet.
func unmatchedNames(ctx context.Context, s Store, k *keyring.Key) []string {
	if len(k.Models)+len(k.Regions)+len(k.Geographies)+len(k.Providers) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var all []adminapi.Region
	if s.Fetch(ctx, regionsPath, &all) != nil {
		return nil
	}
	routes, err := s.Records(ctx, changeset.Route)
	if err != nil {
		return nil
	}
	var ids, geographies, providers []string
	table, _ := ReadNames(ctx, s.Fetch)                                               // it only refines warnings, and is empty after an error
	models := slices.Concat(slices.Sorted(maps.Keys(routes)), knownNames(table, all)) // statuses may not have a new alias yet
	for _, r := range all {
		ids = append(ids, r.ID)
		geographies = append(geographies, r.Geographies...)
	}
	var list backends.List
	isIncomplete := len(k.Providers) > 0 && (s.Fetch(ctx, backends.Path, &list) != nil || len(list.Warnings) > 0)
	if isIncomplete { // an agent that did not answer may have the providers, and they the models
		providers = slices.Clone(k.Providers)
		for _, m := range k.Models {
			models = append(models, string(m))
		}
	}
	for _, b := range list.Providers() {
		providers = append(providers, b.Provider)
		models = append(models, b.Model)
	}
	return slices.Concat(
		unmatched("no region has the model", k.Models, models),
		unmatched("there is no region", k.Regions, ids),
		unmatched("no region has the geography", k.Geographies, geographies),
		unmatched("no region has the provider", k.Providers, providers),
	)
}

// unmatched returns a warning for each name that is not known.
func unmatched[Name ~string](problem string, names []Name, known []string) (warnings []string) {
	for _, name := range names {
		if slices.Contains(known, string(name)) {
			continue
		}
		text := fmt.Sprintf("%s %q", problem, name)
		if near := spelling.Nearest(string(name), known); near != "" {
			text += "; did you mean " + near + "?"
		}
		warnings = append(warnings, text)
	}
	return warnings
}
