package gateway

import (
	"io"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/internal/rewrite"
	"github.com/rhumb-lb/rhumb/regions/internal/offer"
	"github.com/rhumb-lb/rhumb/regions/internal/provider"
	"github.com/rhumb-lb/rhumb/regions/peek"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

// relayer is a Forwarder that can send requests to providers, as the proxy does.
type relayer interface {
	Relay(w http.ResponseWriter, r *http.Request, req regions.Request, fleet proxy.Fleet)
}

// providersFor returns the hosted providers that may serve a request, or nil. A request that another region has spilled
// over is that region's to place, and one that continues a stream needs the weights that began it.
func (g *Gateway) providersFor(v *requestState, req *regions.Request, fallback bool) *provider.Resort {
	if v.key == nil || len(v.key.Providers) == 0 || g.opts.Providers == nil {
		return nil
	}
	_, relays := g.opts.Forward.(relayer)
	hosted := v.route.name == routeChat || v.route.name == routeCompletions || v.route.name == routeEmbeddings
	if !relays || !hosted || req.From != "" || v.continues != (offer.Offer{}) || req.State.ID != "" || len(v.fields.Adapters) > 0 {
		return nil
	}
	need := provider.Need{Providers: v.key.Providers, Models: []regions.ModelName{req.Model}, Residency: req.Residency, Size: g.sizeOf(v), Streams: req.Streams}
	if fallback {
		need.Models = append(need.Models, v.routing.route.Fallback)
	}
	return g.opts.Providers.For(need)
}

const (
	noProviderText = "only a hosted provider has this model, and it is at its limit, is failing or has rejected the request"
	bothFailedText = "the connection to the pod was lost, and the provider failed too; the request may have run"
)

// sendToProvider sends the request to the provider that it has claimed. If the client gets the response, the claim lasts
// until the request's tokens have been counted.
func (it *itinerary) sendToProvider(w *missFilter) {
	g, v, req := it.g, it.v, &it.req
	claim := v.resort.Claimed()
	ours, theirs := claim.Model()
	r := it.r.WithContext(it.r.Context())
	body, err := client.Replace(r, g.bodyLimits(v), func(to io.Writer) error { return renameModel(to, it.original, theirs) })
	if err != nil {
		v.resort.End()
		w.fate = discard
		return
	}
	defer body.Release()
	w.passed = func() {
		it.releaseBody()
		if v.route.model = ours; v.routing.route != nil {
			v.Header().Set(modelHeader, string(ours))
		}
	}
	defer func() { // also if the response is aborted
		v.rec.Pod, v.rec.SpilledTo = "", ""
		v.rec.Provider, v.rec.Geography = claim.Name, strings.Join(claim.Geographies, ",")
	}()
	g.opts.Forward.(relayer).Relay(w, r, regions.Request{
		Model: ours, Frontend: regions.OpenAI, Streams: req.Streams, Replayable: true, PromptBytes: req.PromptBytes, Until: req.Until,
		Only: req.Only, Residency: req.Residency,
	}, claim)
	if w.fate == discard {
		v.rec.Tokens = usage.Tokens{}
		v.resort.End()
	}
}

// providerFailed reports whether a response is an error that the fleet might do better on.
func providerFailed(status int, reason string) bool {
	return status >= http.StatusMultipleChoices && reason != "client-gone" && reason != "deadline" && reason != "total-timeout"
}

// renameModel copies a JSON request with another model, which it adds if the request names none.
func renameModel(to io.Writer, from *client.Body, model string) (err error) {
	var named peek.Object
	_, _ = from.WriteTo(&named) // Gateway.read has checked it
	var object io.WriterTo = from
	if named.Model == "" {
		if object, err = rewrite.WithMember(from.Content(), "model", model); err != nil {
			return err
		}
	}
	_, err = object.WriteTo(&rewrite.JSON{To: to, Edits: []rewrite.Edit{{Key: "model", Replace: func(string) string { return model }}}})
	return err
}
