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

// measured returns the current measurements for the controller.
func (n *Node) measured() mind.Measured {
	r := n.census.Result()
	return mind.Measured{Trips: n.gossip.Trips(), Reaches: r.Reaches, Arrivals: r.Arrivals, Came: r.Came}
}

// rttsIgnored reports whether plans ignore a region's client RTTs.
func rttsIgnored(by director.Latency, region regions.ID) bool {
	m, measured := by.(*latency.Matrix)
	return measured && m.Refused(region)
}

// rttWarning returns advice for operators if a region's client RTTs are ignored, or "".
func rttWarning(by director.Latency, region regions.ID) string {
	if !rttsIgnored(by, region) {
		return ""
	}
	return "most of its client RTTs are lower than the speed of light allows, so distance estimates are used instead. " +
		"Check agent.location. If it is correct, a load balancer probably terminates client connections: " +
		"enable TCP passthrough there, or accept the estimates"
}

// agents returns the live agents to poll for client statistics.
func (n *Node) agents() (out []census.Agent) {
	for _, m := range n.gossip.Members() {
		if m.Role == gossip.RoleAgent && m.State == gossip.MemberAlive {
			out = append(out, census.Agent{Name: m.Name, Region: m.Region})
		}
	}
	return out
}

// geography returns the current GeoIP map.
func (n *Node) geography() census.Corrected { return n.loop.state.Load().geo }

func (n *Node) latencyModel() census.Earth { return n.loop.state.Load().latencyModel() }

// planLatency implements [census.Earth] for one plan.
type planLatency struct {
	*latency.Choice
	open []regions.ID
}

func (p planLatency) Open() []regions.ID { return p.open }

func (w *routingState) latencyModel() planLatency {
	m, ok := w.latency.(*latency.Matrix)
	if !ok {
		m = &latency.Matrix{} // an empty matrix finds no RTT implausible
	}
	serving, open := w.table.Choice(w.control.Common)
	return planLatency{m.Among(func(id regions.ID) bool { return slices.Contains(serving, id) }), open}
}

// movesOf converts rerouted and mislocated networks into map corrections, sorted by address.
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
