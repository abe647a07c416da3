package totals

import (
	"maps"
	"time"
)

// An agent can start and stop while no director reaches it. Directors and the other agents of its region therefore note
// whom they see alive, and a report names each agent that was seen at a time that none of its runs accounts for.

// sightingSlack allows for clocks that differ, and for the time that members take to notice a departure.
const sightingSlack = 5 * time.Minute

// Sight notes that an agent is alive.
func (s *Store) Sight(agent string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	s.sightings[agent] = s.sightings[agent].union(span{now, now})
}

// unexplainedLocked returns the sightings that no run accounts for.
func (s *Store) unexplainedLocked() map[string]span {
	left := maps.Clone(s.sightings)
	for _, r := range s.runs {
		seen, ok := left[r.Agent]
		end := later(r.Seen, r.Gone)
		switch {
		case !ok:
		case r.Ending == Running || seen.To.Before(end.Add(sightingSlack)):
			delete(left, r.Agent)
		default:
			left[r.Agent] = span{later(seen.From, end), seen.To}
		}
	}
	return left
}
