package agent

import (
	"maps"
	"reflect"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

// maxRemoved bounds [listing.Listing.Removed]. Other members need each name only until they have seen it leave.
const maxRemoved = 1024

// takenOff returns the models that pods had in the last catalog, and no longer have although they still run.
func (c *catalog) takenOff(last *catalog) map[core.ModelName]bool {
	taken := map[core.ModelName]bool{}
	for _, p := range last.Pods {
		for _, m := range p.Models {
			if _, remains := c.Described[m.Name]; !remains && c.Inspected[p.ID] {
				taken[m.Name] = true
			}
		}
	}
	return taken
}

// newListing describes the catalog's names. It returns the last catalog's listing if that is the same. unconfigured holds
// the models that reloads have removed.
func (c *catalog) newListing(last *catalog, engines map[core.PodID]string, unconfigured map[core.ModelName]bool) *listing.Listing {
	l := &listing.Listing{Removed: slices.Clone(last.listing.Removed)}
	l.Engines = slices.Compact(slices.Sorted(maps.Values(engines)))
	taken := c.takenOff(last)
	before := map[core.ModelName]listing.Model{}
	for _, m := range last.listing.Models {
		before[m.Name] = m
		if taken[m.Name] || unconfigured[m.Name] {
			l.Removed = append(l.Removed, m.Name)
		}
	}
	l.Removed = slices.DeleteFunc(l.Removed, func(name core.ModelName) bool {
		_, isListed := slices.BinarySearch(c.names, name)
		return isListed
	})
	l.Removed = l.Removed[max(0, len(l.Removed)-maxRemoved):]
	for _, name := range c.names {
		m, onPods := c.Described[name]
		if was := before[name]; !onPods {
			m = listing.Model{Name: name, Short: was.Short, HadPods: was.HadPods || was.IsOnPods()}
		}
		m.Base = c.Adapters[name].Base
		l.Models = append(l.Models, m)
	}
	if reflect.DeepEqual(l, last.listing) {
		return last.listing
	}
	return l
}
