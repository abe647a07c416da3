package names

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// IsOutOfReach reports whether the fleet has a model, but no region that the restrictions allow has it or expects it back.
// It returns false in case of doubt. The restrictions are as for [NewScope].
func (t *Table) IsOutOfReach(model core.ModelName, only []core.RegionID, residency core.Residency, geographies func(core.RegionID) []string) bool {
	if len(only) == 0 && residency == "" {
		return false
	}
	e, allows := t.Model(model), NewScope(only, residency, geographies)
	if e == nil || slices.ContainsFunc(e.Holders, func(h Holder) bool { return allows(h.Region) }) {
		return false
	}
	mayReturn := func(d departure) bool {
		mayBeAllowed := len(only) == 0 && t.isUnheard(d.Region) // its geographies are no longer known
		return allows(d.Region) || mayBeAllowed
	}
	mayHaveMore := func(agent Source) bool { return !agent.Described && allows(agent.Region) }
	return !slices.ContainsFunc(e.awaited, mayReturn) && !slices.ContainsFunc(t.agents, mayHaveMore) && !slices.ContainsFunc(only, t.isUnheard)
}

func (t *Table) isUnheard(region core.RegionID) bool {
	return !slices.ContainsFunc(t.agents, func(agent Source) bool { return agent.Region == region })
}

// rememberAwaited notes in each entry the regions that expect it back.
func (t *Table) rememberAwaited(s *Sources, now time.Time) {
	for _, e := range t.ordered {
		before := s.Previous.Model(e.Name)
		if before == nil {
			continue
		}
		left := slices.Clone(before.awaited)
		for _, h := range before.Holders {
			if e.In(h.Region) == nil {
				left = append(left, departureOf(h, now))
			}
		}
		e.awaited = slices.DeleteFunc(left, func(d departure) bool {
			return e.In(d.Region) != nil || s.removes(d.Holder) || now.Sub(d.at) >= rememberFor
		})
	}
}
