package roster

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// fewModels is the number of models up to which all have an entry in the status, idle or not.
	fewModels = 64
	// idleAfter is how long a model keeps its entry after its last request.
	idleAfter = 10 * time.Minute

	// maxEntries and maxEntryBytes keep a status within what every release accepts. An entry takes at most entryBytes
	// besides its name and host.
	maxEntries    = 256
	maxEntryBytes = 56 << 10
	entryBytes    = 150
)

// Names are what an agent serves.
type Names struct {
	// Models are the entries of the models and aliases, sorted by name.
	Models []regions.ModelStatus
	// Adapters are the LoRA adapters that are as available as their base models.
	Adapters []Group
	// ForEarlierReleases is set while the fleet has a member that cannot read rosters. As many names as possible then
	// get an entry, including those of AdapterEntries.
	ForEarlierReleases bool
	AdapterEntries     []regions.ModelStatus
}

// Folded is how an agent publishes its names.
type Folded struct {
	Entries []regions.ModelStatus // sorted by name
	Roster  *Roster               // nil without followers
	// LeftOut are the names that the fleet cannot learn of. Err is the cause if the roster cannot be encoded.
	LeftOut []regions.ModelName
	Err     error
}

// Folder divides an agent's names between its status and its roster. The zero value is ready to use.
type Folder struct {
	used   map[regions.ModelName]use
	groups []Group
	roster *Roster
	err    error
}

// use records when a model last had a request.
type use struct {
	arrivals uint64
	last     time.Time
}

// need ranks the reasons for an entry, strongest first.
type need uint8

const (
	leads need = iota
	busy
	recent
	idle
	adapter
)

type candidate struct {
	entry *regions.ModelStatus
	need  need
}

// Fold returns the entries and the roster at now. The roster is the same object while its content does not change.
// It does not depend on load: a busy model is in the roster too, and its entry takes precedence.
func (f *Folder) Fold(now time.Time, n Names) Folded {
	groups, many := n.Adapters, len(n.Models) > fewModels
	if many {
		groups = slices.Concat(groups, groupModels(n.Models))
	}
	candidates := f.rank(now, n.Models, groups)
	if many && !n.ForEarlierReleases {
		candidates = slices.DeleteFunc(candidates, func(c candidate) bool { return c.need == idle })
	}
	for i := range n.AdapterEntries {
		candidates = append(candidates, candidate{&n.AdapterEntries[i], adapter})
	}
	out := Folded{Entries: fit(candidates)}
	out.Roster, out.Err = f.encode(groups)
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
func groupModels(models []regions.ModelStatus) []Group {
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

// rank returns the models, those that most need an entry first.
func (f *Folder) rank(now time.Time, models []regions.ModelStatus, groups []Group) []candidate {
	leaders := map[regions.ModelName]bool{}
	for _, g := range groups {
		leaders[g.Leader] = true
	}
	used := make(map[regions.ModelName]use, len(f.used))
	out := make([]candidate, len(models))
	for i := range models {
		m := &models[i]
		u, loaded := f.used[m.Name], m.InFlight > 0 || m.Queued > 0
		if loaded || m.Arrivals != u.arrivals {
			u = use{m.Arrivals, now}
		}
		if u != (use{}) {
			used[m.Name] = u
		}
		out[i].entry = m
		switch {
		case leaders[m.Name]:
			out[i].need = leads
		case loaded:
			out[i].need = busy
		case !u.last.IsZero() && now.Sub(u.last) < idleAfter:
			out[i].need = recent
		default:
			out[i].need = idle
		}
	}
	f.used = used
	slices.SortStableFunc(out, func(a, b candidate) int { return cmp.Compare(a.need, b.need) })
	return out
}

// fit returns the entries of the first candidates that a status has room for, sorted by name.
func fit(candidates []candidate) []regions.ModelStatus {
	var out []regions.ModelStatus
	size := 0
	for _, c := range candidates[:min(len(candidates), maxEntries)] {
		if size += entryBytes + len(c.entry.Name) + len(c.entry.Host); size > maxEntryBytes {
			break
		}
		out = append(out, *c.entry)
	}
	slices.SortFunc(out, compareEntries)
	return out
}

func compareEntries(a, b regions.ModelStatus) int { return cmp.Compare(a.Name, b.Name) }

// findEntry returns the entry for a name in a sorted list, or nil.
func findEntry(entries []regions.ModelStatus, name regions.ModelName) *regions.ModelStatus {
	at, ok := slices.BinarySearchFunc(entries, name, func(m regions.ModelStatus, name regions.ModelName) int { return cmp.Compare(m.Name, name) })
	if !ok {
		return nil
	}
	return &entries[at]
}

// encode returns the roster of groups, reusing the last one if it is the same.
func (f *Folder) encode(groups []Group) (*Roster, error) {
	same := slices.EqualFunc(groups, f.groups, func(a, b Group) bool {
		return a.Leader == b.Leader && a.Adapters == b.Adapters && slices.Equal(a.Followers, b.Followers)
	})
	if !same {
		f.groups, f.roster, f.err = groups, nil, nil
		if followed := slices.DeleteFunc(slices.Clone(groups), func(g Group) bool { return len(g.Followers) == 0 }); len(followed) > 0 {
			f.roster, f.err = New(followed)
		}
	}
	return f.roster, f.err
}

// leftOut returns the names that have neither an entry nor a leader with one.
func leftOut(groups []Group, folded *Folded) (names []regions.ModelName) {
	for _, g := range groups {
		led := findEntry(folded.Entries, g.Leader) != nil
		if led && folded.Err == nil {
			continue
		}
		if !led && !g.Adapters { // a base model is also in a group of models
			names = append(names, g.Leader)
		}
		for _, f := range g.Followers {
			if findEntry(folded.Entries, f.Name) == nil {
				names = append(names, f.Name)
			}
		}
	}
	return names
}
