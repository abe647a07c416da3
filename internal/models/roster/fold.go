package roster

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

const (
	// fewModels is the number of models up to which all have an entry in the status. Of more, that many of the busiest do.
	fewModels = 64

	// maxEntryBytes keeps a status within what members accept. An entry takes at most entryBytes besides its
	// name and host.
	maxEntryBytes = 56 << 10
	entryBytes    = 150
)

// Names are what an agent serves.
type Names struct {
	// Models are the entries of the models and aliases, sorted by name.
	Models []core.ModelStatus
	// Adapters are the LoRA adapters. Their leaders are among Models or LeadingAdapters.
	Adapters        []Group
	LeadingAdapters []core.ModelStatus
	// Withdrawn are the retired models. Each gets an entry without pods if there is room, so that directors can tell
	// where it would return.
	Withdrawn []core.ModelName
	// Listing describes the models and adapters. It must be the same object while they do not change, and may be nil.
	Listing *listing.Listing
}

// Folded is how an agent publishes its names.
type Folded struct {
	Entries []core.ModelStatus // sorted by name
	Roster  *Roster            // nil without followers and a listing
	// LeftOut are the names that the fleet cannot learn of. Err is the cause if the roster cannot be encoded.
	LeftOut []core.ModelName
	Err     error
	// ListingErr is why the roster lacks the listing.
	ListingErr error
}

// Folder divides an agent's names between its status and its roster. The zero value is ready to use.
type Folder struct {
	busiest busiest
	groups  []Group
	roster  *Roster
	err     error

	listing    *listing.Listing
	listingErr error
}

// Fold returns the entries and the roster at now. The roster is the same object while its content does not change.
// It does not depend on load: a busy model is in the roster too, and its entry takes precedence.
func (f *Folder) Fold(now time.Time, n Names) Folded {
	groups, own := n.Adapters, n.Models
	if len(n.Models) > fewModels {
		groups, own = slices.Concat(groups, groupModels(n.Models)), nil
		f.busiest.update(now, n.Models)
		for i := range n.Models {
			if f.busiest.has(n.Models[i].Name) {
				own = append(own, n.Models[i])
			}
		}
	}
	var leaders []core.ModelStatus
	for _, g := range groups {
		if m := FindEntry(n.Models, g.Leader); m != nil {
			leaders = append(leaders, *m)
		}
	}
	var withdrawn []core.ModelStatus
	for _, name := range n.Withdrawn {
		withdrawn = append(withdrawn, core.ModelStatus{Name: name, SlotsSource: core.SlotsConfigured})
	}
	out := Folded{Entries: fit(leaders, n.LeadingAdapters, own, withdrawn)}
	f.encode(groups, n.Listing)
	out.Roster, out.Err, out.ListingErr = f.roster, f.err, f.listingErr
	out.LeftOut = leftOut(groups, &out)
	return out
}

// condition is what idle models must have in common to share an entry.
type condition struct {
	pool            uint64
	taking, failing bool
}

// groupModels makes each model follow the first one with the same pods and health. With too many sets of pods for
// their leaders to have entries, only health counts.
func groupModels(models []core.ModelStatus) []Group {
	pools := map[uint64]bool{}
	for i := range models {
		pools[models[i].PoolID] = true
	}
	var groups []Group
	positions := map[condition]int{}
	for i := range models {
		m := &models[i]
		c := condition{taking: m.Pods.Taking() > 0, failing: m.Failing > 0}
		if len(pools) <= fewModels {
			c.pool = m.PoolID
		}
		if at, ok := positions[c]; ok {
			groups[at].Followers = append(groups[at].Followers, Follower{m.Name, m.Host, m.Fingerprint})
			continue
		}
		positions[c] = len(groups)
		groups = append(groups, Group{Leader: m.Name})
	}
	return groups
}

// fit returns the first distinct entries of the lists that a status has room for, sorted by name.
func fit(lists ...[]core.ModelStatus) (out []core.ModelStatus) {
	taken, size := map[core.ModelName]bool{}, 0
	for _, list := range lists {
		for i := range list {
			m := &list[i]
			more := entryBytes + len(m.Name) + len(m.Host)
			if !taken[m.Name] && len(out) < core.MaxModels && size+more <= maxEntryBytes {
				out, taken[m.Name], size = append(out, *m), true, size+more
			}
		}
	}
	SortEntries(out)
	return out
}

// encode updates the roster, unless its content is the same. The followers take precedence if not all fits.
func (f *Folder) encode(groups []Group, models *listing.Listing) {
	same := slices.EqualFunc(groups, f.groups, func(a, b Group) bool {
		return a.Leader == b.Leader && a.Adapters == b.Adapters && slices.Equal(a.Followers, b.Followers)
	})
	if same && models == f.listing {
		return
	}
	*f = Folder{busiest: f.busiest, groups: groups, listing: models}
	followed := slices.DeleteFunc(slices.Clone(groups), func(g Group) bool { return len(g.Followers) == 0 })
	if models != nil {
		f.roster, f.listingErr = New(append(followed, Group{Leader: core.AnyModel, Listing: models}))
	}
	if f.roster == nil && len(followed) > 0 {
		f.roster, f.err = New(followed)
	}
}

// leftOut returns the names that have neither an entry nor a leader with one.
func leftOut(groups []Group, folded *Folded) (names []core.ModelName) {
	for _, g := range groups {
		led := FindEntry(folded.Entries, g.Leader) != nil
		if led && folded.Err == nil {
			continue
		}
		if !led && !g.Adapters { // a base model follows another
			names = append(names, g.Leader)
		}
		for _, f := range g.Followers {
			if FindEntry(folded.Entries, f.Name) == nil {
				names = append(names, f.Name)
			}
		}
	}
	return names
}
