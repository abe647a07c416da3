package gatewaytest

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// NoPods has every method of a [gateway.Forwarder] but Forward, for fakes to embed. It has the proxy's default body limits.
type NoPods struct{ gateway.NoFleet }

// BodyLimits implements [gateway.Sender].
func (NoPods) BodyLimits() client.Limits {
	l := proxy.DefaultLimits()
	return client.Limits{Size: l.Body, Buffer: l.Buffer, Stall: l.BodyStall}
}

// Func returns a forwarder that calls forward.
func Func(forward func(http.ResponseWriter, *http.Request, core.Query)) gateway.Forwarder {
	return function{forward: forward}
}

type function struct {
	NoPods
	forward func(http.ResponseWriter, *http.Request, core.Query)
}

func (f function) Forward(w http.ResponseWriter, r *http.Request, req *core.Query) {
	f.forward(w, r, *req)
}

// Through returns a forwarder that sends requests through a proxy, as an agent's does.
func Through(p *proxy.Proxy) gateway.Forwarder {
	return struct {
		*proxy.Proxy
		deeper
	}{Proxy: p}
}

// deeper embeds NoPods one level below the proxy, whose methods therefore win.
type deeper struct{ NoPods }

// WithModels returns to with the names of one region's models.
func WithModels(to gateway.Forwarder, region core.RegionID, models ...core.ModelName) gateway.Forwarder {
	own := make([]listing.Model, len(models))
	for i, name := range models {
		own[i].Name = name
	}
	return listed{to, names.Of(region, own...)}
}

type listed struct {
	gateway.Forwarder
	table *names.Table
}

func (l listed) Names() *names.Table { return l.table }
