// Package forwarding lists the optional methods of a gateway's forwarder. The gateway and the agent both assert against
// the list, so a changed signature fails to compile instead of turning a feature off.
package forwarding

import (
	"context"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/engines/modelstats"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// Optional has every method that package gateway looks for.
type Optional interface {
	BodyLimits() client.Limits
	IsDown(req regions.Request) bool
	Loading() bool
	Names() *names.Table
	OllamaPages(ctx context.Context, path string, from []regions.ID, caller regions.Request) ([][]byte, error)
	Relay(w http.ResponseWriter, r *http.Request, req regions.Request, fleet proxy.Fleet)
	RouteOf(model regions.ModelName) proxy.Route
	ShowDemand(req regions.Request)
	Statistics(ctx context.Context) (modelstats.Report, error)
}
