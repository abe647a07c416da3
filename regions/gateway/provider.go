package gateway

import (
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// mayUseProviders reports whether a request is of a kind that its key's providers could serve. One that another region has
// spilled over is that region's to place, and one that continues a stream needs the weights that began it.
func (g *Gateway) mayUseProviders(inbound *requestState) bool {
	if inbound.key == nil || len(inbound.key.Providers) == 0 || g.opts.Providers == nil {
		return false
	}
	hosted := inbound.route.name == routeChat || inbound.route.name == routeCompletions || inbound.route.name == routeEmbeddings
	isBound := inbound.continues != (resumeoffer.Offer{}) || inbound.state.of(inbound.route).ID != "" || len(inbound.fields.Adapters) > 0
	return hosted && !inbound.route.isOllama() && !inbound.isSpilledIn() && !isBound
}

// providersFor returns the hosted providers that may serve a request, or nil.
func (g *Gateway) providersFor(inbound *requestState, req *core.Query, fallback bool) *provider.Resort {
	if !g.mayUseProviders(inbound) {
		return nil
	}
	need := provider.Need{
		Key: inbound.key.ID, Limits: inbound.key.Limits, Providers: inbound.key.Providers, Models: inbound.names.SpellingsOf(req.Model),
		Residency: req.Residency, Size: g.sizeOf(inbound), Streams: req.Streams, Embeds: inbound.route.embeds(),
	}
	if fallback {
		need.Models = append(need.Models, inbound.names.SpellingsOf(inbound.routing.route.Fallback)...)
	}
	isTooCostly := func(name string) bool {
		return slices.ContainsFunc(need.Models, func(m core.ModelName) bool { return !g.affords(inbound, name, inbound.names.Canonical(m)) })
	}
	need.Providers = slices.DeleteFunc(slices.Clone(need.Providers), isTooCostly)
	return g.opts.Providers.For(need)
}

const (
	noProviderText = "no pod here has this model, and its hosted provider is at its limit or is failing"
	bothFailedText = "the connection to the pod was lost, and the provider failed too; the request may have run"
)

// sendToProvider sends the request to the provider that it has claimed. If the client gets the response, the claim lasts
// until the request's tokens have been counted.
func (it *itinerary) sendToProvider(w *missFilter) {
	g := it.g
	inbound := it.inbound
	req := &it.req
	claim := inbound.resort.Claimed()
	ours := inbound.names.Canonical(claim.Model())
	r := it.r.WithContext(it.r.Context())
	body, err := client.Replace(r, g.bodyLimits(inbound), func(to io.Writer) error {
		return claim.WriteBody(to, it.original.Content(), inbound.route.name == routeChat)
	})
	if err != nil {
		inbound.resort.End()
		w.fate = discard
		return
	}
	defer body.Release()
	w.passed = func() {
		it.releaseBody()
		inbound.route.model = ours
		if inbound.routing.route != nil {
			inbound.Header().Set(modelHeader, string(ours))
		}
	}
	defer func() { // also if the response is aborted
		inbound.rec.Pod = ""
		inbound.rec.SpilledTo = ""
		inbound.rec.Provider = claim.Name
		inbound.rec.Geography = strings.Join(claim.Geographies, ",")
		if w.fate == discard {
			inbound.rec.Tokens = usage.Tokens{}
			inbound.resort.End()
		}
	}()
	defer w.catchAbort()
	g.forwarder.Relay(w, r, &core.Query{Request: core.Request{
		Model: ours, Frontend: core.OpenAI, Streams: req.Streams, Replayable: true, PromptBytes: req.PromptBytes, Until: req.Until,
		AllowedRegions: req.AllowedRegions, Residency: req.Residency, CacheSalt: req.CacheSalt, Blocks: req.Blocks,
	}}, claim)
}

// providerFailed reports whether a response is an error that the fleet might do better on.
func providerFailed(status int, reason string) bool {
	return status >= http.StatusMultipleChoices && reason != "client-gone" && reason != "deadline" && reason != "total-timeout"
}

// refuse responds to a request that neither the fleet nor a provider has taken. fleet holds the fleet's refusal, which
// stands if its pods are merely busy, since they may accept what a provider rejects.
func (it *itinerary) refuse(fleet *missFilter) {
	hasNoPod := fleet.fate == discard || fleet.header.Get(proxy.ReasonHeader) == "no-pod"
	switch no := it.inbound.resort.Rejection(it.g.opts.Now()); {
	case hasNoPod && no != nil:
		writeError(it.inbound, it.r, &refusal{status: no.Status, text: no.Text, code: no.Code, param: no.Param})
	case fleet.fate == discard, hasNoPod && !it.g.isInFleet(it.inbound, it.req.Model):
		writeError(it.inbound, it.r, &refusal{status: http.StatusServiceUnavailable, reason: "no-provider", text: noProviderText, retry: 1})
	default:
		fleet.release()
	}
}
