package agent

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// fleetNames holds the agent's table of models, which has no routes.
type fleetNames struct {
	table  atomic.Pointer[names.Table]
	routed atomic.Pointer[routedTable] // see [Agent.namesUnder]

	mu      sync.Mutex
	tracker names.Tracker // guarded by mu
}

// updateNames brings the table up to date with the catalog and gossip.
func (a *Agent) updateNames(now time.Time) {
	a.names.mu.Lock()
	defer a.names.mu.Unlock()
	c := a.catalog.Load()
	own := names.Source{Region: a.opts.Region, Listing: c.listing, Described: true}
	if a.gossip == nil {
		a.names.table.Store(names.Build(names.Sources{Agents: []names.Source{own}}, now))
		return
	}
	view := names.View{Snapshot: a.gossip.Snapshot(), Rosters: a.gossip.Followers(), Retired: c.retired}
	if a.names.table.Load() == nil {
		a.names.tracker.Update(view, now) // the models of the last run are expected back
	}
	view.Own = own
	a.names.table.Store(a.names.tracker.Update(view, now))
}

// routedTable is a table with routes, and what it was made from.
type routedTable struct {
	table  *names.Table
	models *names.Table
	access *access
}

// routedNames returns the table with the routes in effect.
func (a *Agent) routedNames() *names.Table { return a.namesUnder(a.access.Load()) }

// namesUnder returns the table with a policy's routes. It is rebuilt only if either has changed.
func (a *Agent) namesUnder(access *access) *names.Table {
	models := a.names.table.Load()
	routed := a.names.routed.Load()
	if routed == nil || routed.models != models || routed.access != access {
		routed = &routedTable{models.WithRoutes(access.policy.Routes), models, access}
		a.names.routed.Store(routed)
	}
	return routed.table
}

// Names tells the gateway the fleet's models.
func (p *forwarder) Names() *names.Table { return p.agent.names.table.Load() }

// followNames applies what gossip learns of other regions until ctx is done.
func (a *Agent) followNames(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-a.gossip.Changes():
			a.updateNames(a.opts.Now())
		}
	}
}
