package gateway

import (
	"context"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/engines/modelstats"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// NoFleet completes a [Sender] to the [Forwarder] of a gateway that knows no models, pods or providers.
type NoFleet struct{}

var noNames = names.Of("")

// Names implements [Forwarder].
func (NoFleet) Names() *names.Table { return noNames }

// Loading implements [Forwarder].
func (NoFleet) Loading() bool { return false }

// RouteOf implements [Forwarder].
func (NoFleet) RouteOf(core.ModelName) proxy.Route { return proxy.Route{} }

// IsDown implements [Forwarder].
func (NoFleet) IsDown(core.Query) bool { return false }

// ShowDemand implements [Forwarder].
func (NoFleet) ShowDemand(core.Query) {}

// AwaitQuota implements [Forwarder]. There is no queue.
func (NoFleet) AwaitQuota(context.Context, core.Request, core.Quota) bool { return false }

// FreeLimit implements [Forwarder].
func (NoFleet) FreeLimit(_, _ string) {}

// Relay implements [Forwarder].
func (NoFleet) Relay(w http.ResponseWriter, _ *http.Request, _ *core.Query, _ proxy.Fleet) {
	w.WriteHeader(http.StatusBadGateway)
}

// Statistics implements [Forwarder].
func (NoFleet) Statistics(context.Context) (modelstats.Report, error) {
	return modelstats.Report{}, nil
}

// OllamaPages implements [Forwarder].
func (NoFleet) OllamaPages(context.Context, string, []core.RegionID, core.Query) ([][]byte, error) {
	return nil, nil
}
