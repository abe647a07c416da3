package node

import (
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/census"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/director/mind"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/regions"
)

// measured is what the fleet has measured by now, for the mind.
func (n *Node) measured() mind.Measured {
	r := n.census.Result()
	return mind.Measured{Trips: n.gossip.Trips(), Reaches: r.Reaches, Arrivals: r.Arrivals, Came: r.Came}
}

// refused reports whether how far a region says that its clients are does not count in a plan.
func refused(by director.Latency, region regions.ID) bool {
	m, measured := by.(*latency.Matrix)
	return measured && m.Refused(region)
}

// doubt is what an operator should know of a region that is [refused]; empty for others.
func doubt(by director.Latency, region regions.ID) string {
	if !refused(by, region) {
		return ""
	}
	return "most of its client RTTs are lower than the speed of light allows, so distance estimates are used instead. " +
		"Check agent.location. If it is correct, a load balancer probably terminates client connections: " +
		"enable TCP passthrough there, or accept the estimates"
}

// agents are those that can be asked who their clients are.
func (n *Node) agents() (out []census.Agent) {
	for _, m := range n.gossip.Members() {
		if m.Role == gossip.RoleAgent && m.State == gossip.MemberAlive {
			out = append(out, census.Agent{Name: m.Name, Region: m.Region})
		}
	}
	return out
}

// geography is where addresses are by now, for the census.
func (n *Node) geography() census.Corrected { return n.worlds.world.Load().geo }

// earth is where clients can be, by where the regions are.
func (n *Node) earth() census.Earth { return n.worlds.world.Load().earth() }

// planned is what a plan says of distances and regions, for the census.
type planned struct {
	*latency.Choice
	open []regions.ID
}

func (p planned) Open() []regions.ID { return p.open }

func (w *world) earth() planned {
	m, ok := w.latency.(*latency.Matrix)
	if !ok {
		m = &latency.Matrix{} // in which nothing is too near
	}
	serving, open := w.table.Choice(w.control.Common)
	return planned{m.Among(func(id regions.ID) bool { return slices.Contains(serving, id) }), open}
}

// movesOf are those of the networks that a census has found to be elsewhere, in order.
func movesOf(found *census.Result, by *latency.Matrix) (out []geo.Move) {
	for _, x := range found.Nearer {
		if at, known := by.Toward(x.Cell, x.To()); known {
			out = append(out, geo.Move{Unit: x.Network, Cell: regions.CellNearer(x.Cell, x.To()), At: at})
		}
	}
	for _, x := range found.Misplaced {
		if at, known := by.At(x.Region); x.Moved && known {
			out = append(out, geo.Move{Unit: x.Network, Cell: regions.CellBeside(x.Cell, x.Region), At: at})
		}
	}
	slices.SortFunc(out, func(a, b geo.Move) int { return a.Unit.Addr().Compare(b.Unit.Addr()) })
	return out
}
