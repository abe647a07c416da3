package clientstats

import (
	"net/netip"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
)

// Memory is the per-network state persisted across restarts. It must be saved because agents stop measuring a
// network's old region once it is rerouted.
type Memory struct {
	// Misplaced lists the relocated networks.
	Misplaced []Misplaced `json:"Misplaced"`
	// Nearer lists the networks that have a lower RTT to another region than to their country's
	// default. Each key is a cell ID built by [core.CellNearer].
	Nearer map[core.CellID][]netip.Prefix `json:"Nearer"`
}

// Memory returns the part of r to persist.
func (r *Result) Memory() Memory {
	m := Memory{Nearer: map[core.CellID][]netip.Prefix{}}
	for _, x := range r.Misplaced {
		if x.Moved {
			m.Misplaced = append(m.Misplaced, x)
		}
	}
	for _, x := range r.Nearer {
		if id := core.CellNearer(x.Cell, x.Region); x.Region != "" {
			m.Nearer[id] = append(m.Nearer[id], x.Network)
		}
	}
	return m
}

// Recall restores persisted state and returns the result to use until the first survey.
func (c *Collector) Recall(m Memory) Result {
	for _, x := range m.Misplaced {
		c.misplaced[x.Network] = x
	}
	for id, networks := range m.Nearer {
		for _, network := range networks {
			if clients.IsUnit(network) && len(c.tracked) < maxTracked {
				c.tracked[network] = &trackedNetwork{cell: id.Home(), nearer: id.Nearer()}
			}
		}
	}
	return Result{Misplaced: m.Misplaced, Nearer: c.nearer()}
}
