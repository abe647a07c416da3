package gateway

import (
	"context"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/engines/modelstats"
	"github.com/rhumb-lb/rhumb/regions/internal/optional"
	"github.com/rhumb-lb/rhumb/regions/internal/optional/forwarding"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// fullForwarder holds the optional methods of a [Forwarder].
type fullForwarder struct {
	bodyLimiter
	loader
	describer
	recoverer
	podJudge

	// These have no default. They are nil if the Forwarder lacks the methods.
	namer
	ollamaPods
	relayer
}

var _ forwarding.Optional = fullForwarder{}

func withDefaults(f Forwarder) fullForwarder {
	return fullForwarder{
		bodyLimiter: optional.Or[bodyLimiter](f, plainForwarder{}),
		loader:      optional.Or[loader](f, plainForwarder{}),
		describer:   optional.Or[describer](f, plainForwarder{}),
		recoverer:   optional.Or[recoverer](f, plainForwarder{}),
		podJudge:    optional.Or[podJudge](f, plainForwarder{}),
		namer:       optional.Or[namer](f, nil),
		ollamaPods:  optional.Or[ollamaPods](f, nil),
		relayer:     optional.Or[relayer](f, nil),
	}
}

// bodyLimiter is a Forwarder with its own limits for request bodies.
type bodyLimiter interface{ BodyLimits() client.Limits }

// loader is a Forwarder that may not know all its models yet.
type loader interface{ Loading() bool }

// describer is a Forwarder that knows what the pods report about their models, as the agent's does.
type describer interface {
	Statistics(context.Context) (modelstats.Report, error)
}

// recoverer is a Forwarder that knows how each model recovers from a lost pod.
type recoverer interface {
	RouteOf(regions.ModelName) proxy.Route
}

// podJudge is a Forwarder that knows which models have pods, as the agent's does.
type podJudge interface {
	// IsDown reports whether no region that may serve the request has a pod for it, not even a busy one.
	IsDown(regions.Request) bool
	// ShowDemand tells autoscalers of a request that another model serves for that reason.
	ShowDemand(regions.Request)
}

// namer is a Forwarder that knows the models of the whole fleet, as the agent's does.
type namer interface{ Names() *names.Table }

// ollamaPods is a Forwarder that can ask the fleet's Ollama pods, as the agent's can.
type ollamaPods interface {
	OllamaPages(ctx context.Context, path string, from []regions.ID, caller regions.Request) ([][]byte, error)
}

// relayer is a Forwarder that can send requests to providers, as the proxy does.
type relayer interface {
	Relay(w http.ResponseWriter, r *http.Request, req regions.Request, fleet proxy.Fleet)
}

// plainForwarder holds the defaults.
type plainForwarder struct{}

func (plainForwarder) Loading() bool                         { return false }
func (plainForwarder) IsDown(regions.Request) bool           { return false }
func (plainForwarder) ShowDemand(regions.Request)            {}
func (plainForwarder) RouteOf(regions.ModelName) proxy.Route { return proxy.Route{} }

func (plainForwarder) Statistics(context.Context) (modelstats.Report, error) {
	return modelstats.Report{}, nil
}

func (plainForwarder) BodyLimits() client.Limits {
	l := proxy.DefaultLimits()
	return client.Limits{Size: l.Body, Buffer: l.Buffer, Stall: l.BodyStall}
}
