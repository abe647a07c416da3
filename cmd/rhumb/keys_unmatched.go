package main

import (
	"fmt"
	"maps"
	"slices"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
	"github.com/rhumb-lb/rhumb/regions/spelling"
)

// warnOfUnmatched warns of each restriction of a key that names something that the fleet does not have. That is no
// error, because the key may be made first. Only a director knows the regions, so an agent's admin API gives no warning.
func (c *changer) warnOfUnmatched(k *keyring.Key) {
	if len(k.Models)+len(k.Regions)+len(k.Geographies) == 0 {
		return
	}
	all, err := c.client.Regions(c.cmd.Context())
	if err != nil {
		return
	}
	routes, _, err := c.list(gossip.RouteChange)
	if err != nil {
		return
	}
	var ids, geographies []string
	models := slices.Sorted(maps.Keys(routes)) // statuses may not have a new alias yet
	for _, r := range all {
		ids = append(ids, r.ID)
		geographies = append(geographies, r.Geographies...)
		for _, m := range r.Models {
			models = append(models, m.Name)
		}
	}
	c.cmd.PrintErr(terminalWarnings(slices.Concat(
		unmatched("no region has the model", k.Models, models),
		unmatched("the fleet has no region", k.Regions, ids),
		unmatched("no region has the geography", k.Geographies, geographies),
	)))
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
