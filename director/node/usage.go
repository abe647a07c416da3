package node

import (
	"context"
	"net/http"
	"slices"

	"github.com/rhumb-lb/rhumb/director/internal/fleetusage"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/backends"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admin"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

// usageAgents returns the agents whose usage a report should include. Those that have left the fleet
// are omitted, because they will have no more.
func (n *Node) usageAgents() (out []fleetusage.Agent) {
	for _, m := range n.gossip.Members() {
		if m.Role == gossip.RoleAgent && (m.State == gossip.MemberAlive || m.State == gossip.MemberDead) {
			out = append(out, fleetusage.Agent{Name: m.Name, Region: m.Region, Lost: m.State == gossip.MemberDead})
		}
	}
	return out
}

// usageRegions implements [fleetusage.Options.Regions].
func (n *Node) usageRegions() (known []regions.ID, synced bool) {
	for _, r := range n.gossip.Snapshot().Regions() {
		known = append(known, r.ID)
	}
	return known, n.gossip.Synced()
}

// adminUsage serves GET /api/v1/usage.
func (n *Node) adminUsage(r *http.Request) (any, error) {
	q, err := usage.ParseQuery(r.URL.Query(), n.opts.Now())
	if err != nil {
		return nil, admin.Invalid("%w", err)
	}
	return n.usage.Report(r.Context(), q), nil
}

// askAgents returns the handler of a route whose response is collected from the agents.
func askAgents[T any](n *Node, collect func(context.Context, usage.Filter) T) admin.Handler {
	return func(r *http.Request) (any, error) {
		f, err := usage.ParseFilter(r.URL.Query())
		if err != nil {
			return nil, admin.Invalid("%w", err)
		}
		if known, _ := n.usageRegions(); f.Region != "" && !slices.Contains(known, regions.ID(f.Region)) {
			return nil, unknown("region", f.Region, regionNames(n.Table()))
		}
		return collect(r.Context(), f), nil
	}
}

// adminProbe serves [backends.ProbePath].
func (n *Node) adminProbe(r *http.Request) (any, error) {
	var p backends.Probe
	if err := admin.Read(r, &p); err != nil {
		return nil, err
	}
	return n.usage.Probe(r.Context(), p), nil
}
