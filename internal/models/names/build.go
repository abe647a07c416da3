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

const (
	// rememberFor is how long a model is expected back after it has left with its pods.
	rememberFor = 7 * 24 * time.Hour
	// maxRemembered bounds both the models that are expected back and those that were removed.
	maxRemembered = roster.MaxFleetNames
)

// Source is the listing of one agent.
type Source struct {
	Region core.RegionID
	*listing.Listing
	// Described is unset while the agent's own listing is missing, as when it is too large to publish. This one then has only
	// names and base models.
	Described bool
}

// Sources are the inputs of [Build].
type Sources struct {
	Agents []Source // sorted by region
	// Retired holds the models that operators have retired. They and their adapters are left out.
	Retired []core.ModelName
	// Previous is the table before this change. If it is set, Serves must report whether a region has pods in rotation
	// for a model.
	Previous *Table
	Serves   func(core.RegionID, core.ModelName) bool
}

// departure records that a model has left a region with its pods.
type departure struct {
	Holder
	at time.Time
}

func departureOf(h Holder, now time.Time) departure {
	identity := &listing.Model{Name: h.Name, Short: h.Short, Base: h.Base} // without the rest of its listing
	return departure{Holder{h.Region, identity}, now}
}

// Of returns the table of one region that has the given models.
func Of(region core.RegionID, models ...listing.Model) *Table {
	return Build(Sources{Agents: []Source{{region, &listing.Listing{Models: models}, true}}}, time.Time{})
}

// Build returns a table without routes.
func Build(s Sources, now time.Time) *Table {
	t := &Table{agents: s.Agents, retired: s.Retired, entries: map[core.ModelName]*Entry{}, removed: map[core.ModelName]time.Time{}}
	for _, agent := range s.Agents {
		if agent.Described && !slices.Contains(t.described, agent.Region) {
			t.described = append(t.described, agent.Region)
		}
		for i := range agent.Models {
			if m := &agent.Models[i]; !s.retires(m) {
				t.entryFor(m).add(Holder{agent.Region, m})
			}
		}
	}
	if s.Previous != nil {
		t.rememberDeparted(&s, now)
		t.rememberAwaited(&s, now)
	}
	t.assignSpellings(now)
	maps.DeleteFunc(t.removed, func(name core.ModelName, at time.Time) bool {
		return t.entries[name] != nil || now.Sub(at) >= rememberFor || len(t.removed) > maxRemembered
	})
	if len(s.Agents) > 1 {
		slices.SortFunc(t.ordered, func(a, b *Entry) int { return cmp.Compare(a.Name, b.Name) })
	}
	return t
}

func (s *Sources) retires(m *listing.Model) bool {
	return slices.Contains(s.Retired, m.Name) || slices.Contains(s.Retired, m.Base)
}

// entryFor returns a model's entry, creating it if needed.
func (t *Table) entryFor(m *listing.Model) *Entry {
	e := t.entries[m.Name]
	if e == nil {
		e = &Entry{Name: m.Name}
		t.entries[m.Name] = e
		t.ordered = append(t.ordered, e)
	}
	if !e.isOnPods() || m.IsOnPods() {
		e.Base = cmp.Or(e.Base, m.Base)
		e.short = cmp.Or(e.short, m.Short)
	}
	return e
}

// add adds a holder, or merges it with another agent of its region.
func (e *Entry) add(h Holder) {
	at, found := findHolder(e.Holders, h.Region)
	if found {
		e.Holders[at].Model = new(e.Holders[at].Merge(*h.Model))
	} else {
		e.Holders = slices.Insert(e.Holders, at, h)
	}
}

func (e *Entry) isOnPods() bool { return slices.ContainsFunc(e.Holders, Holder.IsOnPods) }

// rememberDeparted keeps the models that have left with their pods, or with an agent that restarts.
func (t *Table) rememberDeparted(s *Sources, now time.Time) {
	maps.Copy(t.removed, s.Previous.removed)
	limit := len(t.ordered) + maxRemembered
	for _, before := range s.Previous.ordered {
		if t.entries[before.Name] != nil {
			continue
		}
		departed := slices.Clip(before.departed)
		for _, h := range before.Holders {
			departed = append(departed, departureOf(h, now))
		}
		for _, d := range departed {
			switch {
			case s.removes(d.Holder), s.retires(d.Model):
				for _, name := range s.Previous.SpellingsOf(d.Name) {
					t.removed[name] = now
				}
			case now.Sub(d.at) < rememberFor && len(t.ordered) < limit:
				e := t.entryFor(d.Model)
				e.departed = append(e.departed, d)
			}
		}
	}
}

// removes reports whether a model that a region no longer lists was taken off servers which go on running.
func (s *Sources) removes(h Holder) bool {
	if h.Base != "" && s.Serves(h.Region, h.Base) {
		return true
	}
	return slices.ContainsFunc(s.Agents, func(agent Source) bool {
		return agent.Region == h.Region && slices.Contains(agent.Removed, cmp.Or(h.Base, h.Name))
	})
}

// presence orders the entries that compete for a name.
type presence uint8

const (
	absent     presence = iota
	remembered          // its pods are gone
	named               // by a configuration, or by an agent without a listing, which also names its spellings
	onPods              // or scaled to zero
)

func (e *Entry) presence() presence {
	switch {
	case e == nil:
		return absent
	case e.isOnPods(), slices.ContainsFunc(e.Holders, func(h Holder) bool { return h.HadPods }):
		return onPods
	case len(e.Holders) > 0:
		return named
	default:
		return remembered
	}
}

// assignSpellings makes each short name mean its model, unless it fits two models, or pods have a model of that name.
func (t *Table) assignSpellings(now time.Time) {
	rivals := map[core.ModelName][]*Entry{}
	for _, e := range t.ordered {
		if e.short != "" && e.short != e.Name {
			rivals[e.short] = append(rivals[e.short], e)
		}
	}
	for short, all := range rivals {
		slices.SortFunc(all, func(a, b *Entry) int { return cmp.Compare(b.presence(), a.presence()) })
		best, exact := all[0], t.entries[short].presence()
		isAmbiguous := len(all) > 1 && all[1].presence() == best.presence()
		switch {
		case isAmbiguous && exact <= remembered:
			// While it fitted only one, it may have got a plan, or passed for a model in a status that came before its listing.
			delete(t.entries, short)
			t.removed[short] = now
		case !isAmbiguous && exact != onPods && exact <= best.presence():
			t.entries[short] = best
			best.Spellings = []core.ModelName{short}
		}
	}
	t.ordered = slices.DeleteFunc(t.ordered, func(e *Entry) bool { return t.entries[e.Name] != e })
}
