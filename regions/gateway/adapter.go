package gateway

import (
	"fmt"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/gateway/fields"
)

// omitsAdapter reports whether a request is for a LoRA adapter that only a header names. The pod does not get the
// header and would run the base model, which the key may not be allowed to use. Other models are not added to a
// body, because a pod runs the right one anyway, and strict engines reject unknown fields.
func (g *Gateway) omitsAdapter(inbound *requestState, r *http.Request) bool {
	if inbound.route.frontend != core.OpenAI || !inbound.isSpilledIn() && len(r.Header[modelHeader]) == 0 {
		return false
	}
	if inbound.names.BaseOf(inbound.route.model) == "" || r.Method != http.MethodPost || inbound.route.response != "" {
		return false
	}
	body := g.storedBody(r)
	if boundary := inbound.formBoundary(r.Header); boundary != "" {
		form, _ := peek.ReadForm(body.Content(), boundary) // read has checked the form
		return form.Model == ""
	}
	var o peek.Object
	_, _ = body.WriteTo(&o) // likewise
	return o.Model == ""
}

// checkAdapters returns an error unless the key lists the adapters that a request selects, each by its own
// name or in SGLang's form MODEL:ADAPTER.
func (g *Gateway) checkAdapters(key *keyring.Key, table *names.Table, to route, f *fields.Request) *refusal {
	if f.Forbidden != "" {
		return &refusal{status: http.StatusForbidden, param: f.Forbidden, text: forbiddenField(f.Forbidden)}
	}
	if f.Incomplete && listsModels(key) && g.mayHaveAdapters(to) {
		return &refusal{status: http.StatusBadRequest, text: "the request is malformed, or has too many or too large parameters to check against the API key"}
	}
	for _, name := range f.Adapters {
		adapter := core.ModelName(name)
		rights := rightsOf(key, table)
		if !rights.Model(adapter) && !rights.Model(engine.SGLangAdapterName(adapter, to.model)) {
			return &refusal{
				status: http.StatusForbidden, param: "lora_path",
				text: fmt.Sprintf("this API key may not use the adapter %q; add it to the key's models", clip(name)),
			}
		}
	}
	return nil
}

// mayHaveAdapters reports whether a request to Triton is known to be for a text model.
func (g *Gateway) mayHaveAdapters(to route) bool {
	return to.name == routeGenerate || to.name == routeGenerateStream || g.opts.Generates(to.model)
}

// formBoundary returns the boundary of a request's multipart form, or "" if the body is no form.
func (inbound *requestState) formBoundary(h http.Header) string {
	if !inbound.isForm {
		return ""
	}
	return peek.Boundary(h.Get("Content-Type"))
}
