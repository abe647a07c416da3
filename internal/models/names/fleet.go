package names

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// rebuildEvery is the longest that a table is kept, so that what it remembers expires.
const rebuildEvery = time.Hour

// View is what a member knows of the fleet.
type View struct {
	Snapshot core.Snapshot
	Rosters  *roster.Index
	Retired  []core.ModelName
	// Own is an agent's own listing, which replaces what gossip says of its region. It is zero for a director.
	Own Source
}

// Tracker keeps a member's table current. The zero value is ready to use. It is not safe for concurrent use.
type Tracker struct {
	table    *Table
	built    time.Time
	view     View
	reported map[core.RegionID][]core.ModelName
}

// Update returns the table for a view. It is the same object while no name changes.
func (k *Tracker) Update(v View, now time.Time) *Table {
	reported := v.reportedNames()
	sameListings := v.Rosters == k.view.Rosters && v.Own == k.view.Own && maps.EqualFunc(reported, k.reported, slices.Equal)
	if sameListings && slices.Equal(v.Retired, k.view.Retired) && now.Sub(k.built) < rebuildEvery {
		return k.table
	}
	table := Build(Sources{Agents: v.agents(reported), Retired: v.Retired, Previous: k.table, Serves: v.serves}, now)
	*k = Tracker{table, now, v, reported}
	return table
}

// reportedNames returns the models in the statuses of the regions that have sent no listing.
func (v *View) reportedNames() map[core.RegionID][]core.ModelName {
	reported := map[core.RegionID][]core.ModelName{}
	for _, r := range v.Snapshot.Regions() {
		if r.ID == v.Own.Region || len(roster.ListingsOf(v.Rosters, r.ID)) > 0 {
			continue
		}
		for i := range r.Models {
			if r.Models[i].AliasOf == "" {
				reported[r.ID] = append(reported[r.ID], r.Models[i].Name)
			}
		}
	}
	return reported
}

// agents returns all listings, sorted by region, so that all members build the same table.
func (v *View) agents(reported map[core.RegionID][]core.ModelName) (all []Source) {
	if v.Own.Listing != nil {
		all = append(all, v.Own)
	}
	for _, r := range v.Snapshot.Regions() {
		for _, l := range roster.ListingsOf(v.Rosters, r.ID) {
			if r.ID != v.Own.Region {
				all = append(all, Source{r.ID, l, true})
			}
		}
	}
	for region, models := range reported {
		all = append(all, Source{Region: region, Listing: v.deriveListing(region, models)})
	}
	slices.SortStableFunc(all, func(a, b Source) int { return cmp.Compare(a.Region, b.Region) })
	return all
}

// deriveListing returns the names in a region's status and roster.
func (v *View) deriveListing(region core.RegionID, reported []core.ModelName) *listing.Listing {
	l := &listing.Listing{}
	for _, name := range reported {
		l.Models = append(l.Models, listing.Model{Name: name})
	}
	for name := range v.Rosters.All() {
		switch h, holds := v.Rosters.HolderIn(region, name); {
		case h.Adapter:
			l.Models = append(l.Models, listing.Model{Name: name, Base: h.Leader})
		case holds:
			l.Models = append(l.Models, listing.Model{Name: name})
		}
	}
	return l
}

func (v *View) serves(region core.RegionID, model core.ModelName) bool {
	return roster.HasPods(v.Rosters, v.Snapshot.Region(region), model)
}
