package census

import (
	"net/netip"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/clients"
)

// Memory is what was found out about single networks, for a later process: once they have gone elsewhere no agent
// can tell any more why.
type Memory struct {
	// Misplaced are those that are answered as elsewhere than the map has them.
	Misplaced []Misplaced
	// Nearer are those that are measured to be nearer to another region, by their [regions.CellNearer].
	Nearer map[regions.CellID][]netip.Prefix
}

// Memory is what of a result is to be kept.
func (r *Result) Memory() Memory {
	m := Memory{Nearer: map[regions.CellID][]netip.Prefix{}}
	for _, x := range r.Misplaced {
		if x.Moved {
			m.Misplaced = append(m.Misplaced, x)
		}
	}
	for _, x := range r.Nearer {
		if id := regions.CellNearer(x.Cell, x.Region); x.Region != "" {
			m.Nearer[id] = append(m.Nearer[id], x.Network)
		}
	}
	return m
}

// Recall goes on from what an earlier process knew, which is the result until there is another.
func (c *Census) Recall(m Memory) Result {
	for _, x := range m.Misplaced {
		c.misplaced[x.Network] = x
	}
	for id, networks := range m.Nearer {
		for _, network := range networks {
			if clients.IsUnit(network) && len(c.followed) < mostFollowed {
				c.followed[network] = &followed{cell: id.Home(), nearer: id.Nearer()}
			}
		}
	}
	return Result{Misplaced: m.Misplaced, Nearer: c.nearer()}
}
