package roster

import (
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// maxPerRegion bounds the rosters kept for one region. Its agents watch the same pods, so they normally have one.
const maxPerRegion = 8

// Want is a roster that a status refers to, and that this member lacks.
type Want struct {
	ID     core.RosterID
	Agent  core.AgentID
	Region core.RegionID
}

// Library holds the rosters of all regions. The zero value is ready to use. It is not safe for concurrent use.
type Library struct {
	held  map[core.RegionID][]*Roster
	added map[core.RosterID]*Roster // since the last Sync
	index *Index
}

// Sync selects the rosters that the live agents of each region refer to, and returns those that are missing. Until a
// region's rosters are complete, its previous ones apply.
func (l *Library) Sync(s core.Snapshot, now time.Time) (wanted []Want) {
	held := map[core.RegionID][]*Roster{}
	for region, all := range references(s) {
		complete := true
		for _, w := range all {
			if r := l.Find(w.ID); r != nil {
				held[region] = append(held[region], r)
			} else {
				wanted, complete = append(wanted, w), false
			}
		}
		if !complete {
			held[region] = appendMissing(held[region], l.held[region])
		}
	}
	if !maps.EqualFunc(held, l.held, slices.Equal) || l.index.expired(now) {
		l.index = newIndex(held, l.index, now)
	}
	l.held, l.added = held, nil
	slices.SortFunc(wanted, func(a, b Want) int { return slices.Compare(a.ID[:], b.ID[:]) })
	return wanted
}

// references returns the distinct rosters of each region's live agents, in a fixed order.
func references(s core.Snapshot) map[core.RegionID][]Want {
	out := map[core.RegionID][]Want{}
	live := map[core.RegionID][]core.AgentID{}
	for _, r := range s.Reports {
		w := Want{r.Status.Roster, r.Status.Agent, r.Status.Region}
		all := out[w.Region]
		known := slices.ContainsFunc(all, func(other Want) bool { return other.ID == w.ID })
		if w.ID == (core.RosterID{}) || known || len(all) == maxPerRegion {
			continue
		}
		if live[w.Region] == nil {
			live[w.Region] = s.Agents(w.Region, s.Region(w.Region).Heard)
		}
		if slices.Contains(live[w.Region], w.Agent) {
			out[w.Region] = append(all, w)
		}
	}
	for _, all := range out {
		slices.SortFunc(all, func(a, b Want) int { return slices.Compare(a.ID[:], b.ID[:]) })
	}
	return out
}

func appendMissing(to, from []*Roster) []*Roster {
	for _, r := range from {
		if !slices.Contains(to, r) && len(to) < maxPerRegion {
			to = append(to, r)
		}
	}
	return to
}

// Add offers a roster to the next Sync, which keeps it only if a status refers to it.
func (l *Library) Add(r *Roster) {
	if l.added == nil {
		l.added = map[core.RosterID]*Roster{}
	}
	l.added[r.ID] = r
}

// Find returns the roster with an ID, or nil.
func (l *Library) Find(id core.RosterID) *Roster {
	for _, all := range l.held {
		for _, r := range all {
			if r.ID == id {
				return r
			}
		}
	}
	return l.added[id]
}

// Encoded returns the distinct rosters in a fixed order, for storage.
func (l *Library) Encoded() (out [][]byte) {
	for _, all := range l.held {
		for _, r := range all {
			out = append(out, r.Encoded)
		}
	}
	slices.SortFunc(out, slices.Compare)
	return slices.CompactFunc(out, slices.Equal)
}

// Index returns the followers as of the last Sync. It is the same object while they do not change.
func (l *Library) Index() *Index { return l.index }
