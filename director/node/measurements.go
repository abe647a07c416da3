package node

import (
	"maps"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// measured returns the current measurements for the controller.
func (n *Node) measured() controller.Measured {
	return controller.MeasuredFrom(n.clientStats.Result(), n.gossip.Trips())
}

// byPlan returns the measurements with each follower's requests counted for the model whose plan it shares.
func byPlan(m controller.Measured, view *roster.View) controller.Measured {
	m.Arrivals = sumByPlan(m.Arrivals, view)
	m.Came = sumByPlan(m.Came, view)
	m.Uses = sumByPlan(m.Uses, view)
	return m
}

func sumByPlan[K comparable](byName map[core.ModelName]map[K]int64, view *roster.View) map[core.ModelName]map[K]int64 {
	sharers := map[core.ModelName][]core.ModelName{}
	for name := range byName {
		if plan := view.Plan(name); plan != name {
			sharers[plan] = append(sharers[plan], name)
		}
	}
	out := maps.Clone(byName)
	for plan, names := range sharers {
		sum := map[K]int64{}
		for _, name := range append(names, plan) {
			for key, n := range byName[name] {
				sum[key] += n
			}
			delete(out, name)
		}
		out[plan] = sum
	}
	return out
}

// rttsIgnored reports whether plans ignore a region's client RTTs.
func rttsIgnored(by director.Latency, region core.RegionID) bool {
	m, measured := by.(*latency.Matrix)
	return measured && m.Refused(region)
}

// rttWarning returns advice for operators if a region's client RTTs are ignored, or "".
func rttWarning(by director.Latency, region core.RegionID) string {
	if !rttsIgnored(by, region) {
		return ""
	}
	return "most of its client RTTs are lower than the speed of light allows, so distance estimates are used instead. " +
		"Check agent.location. If it is correct, a load balancer probably terminates client connections: " +
		"enable TCP passthrough there, or accept the estimates"
}

// agents returns the live agents to poll for client statistics.
func (n *Node) agents() (out []clientstats.Agent) {
	for _, m := range n.gossip.Members() {
		if m.Role == gossip.RoleAgent && m.State == gossip.MemberAlive {
			out = append(out, clientstats.Agent{Name: m.Name, Region: m.Region})
		}
	}
	return out
}

// geography returns the current GeoIP map.
func (n *Node) geography() clientstats.Corrected { return n.loop.state.Load().geo }

func (n *Node) latencyModel() clientstats.Earth { return n.loop.state.Load().latencyModel() }

func (w *routingState) latencyModel() clientstats.Earth {
	return controller.LatencyModel(w.table, w.latency, w.control.Common)
}
