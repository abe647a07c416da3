package gateway

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/peek"
)

// adapterLister is a Forwarder that knows which names are LoRA adapters.
type adapterLister interface {
	IsAdapter(name regions.ModelName) bool
}

// omitsAdapter reports whether a request is for a LoRA adapter that only a header names. The pod does not get the
// header and would run the base model, which the key may not be allowed to use. Other models are not added to a
// body, because a pod runs the right one anyway, and strict engines reject unknown fields.
func (g *Gateway) omitsAdapter(v *requestState, r *http.Request) bool {
	if v.route.frontend != regions.OpenAI || v.spilled.From == "" && len(r.Header[modelHeader]) == 0 {
		return false
	}
	adapters, ok := g.opts.Forward.(adapterLister)
	if !ok || !adapters.IsAdapter(v.route.model) || r.Method != http.MethodPost || v.route.response != "" {
		return false
	}
	body := g.storedBody(r)
	if boundary := v.formBoundary(r.Header); boundary != "" {
		form, _ := peek.ReadForm(body.Content(), boundary) // read has checked it
		return form.Model == ""
	}
	var o peek.Object
	_, _ = body.WriteTo(&o) // likewise
	return o.Model == ""
}

// mayUseAdapters reports whether the key lists the adapters in the body's "lora_path", each by its own name or in
// SGLang's form MODEL:ADAPTER.
func (v *requestState) mayUseAdapters() bool {
	for _, name := range v.adapters {
		if adapter := regions.ModelName(name); !v.key.Allows(adapter) && !v.key.Allows(v.route.model+":"+adapter) {
			return false
		}
	}
	return true
}

func forbiddenAdapter() error {
	return &refusal{status: http.StatusForbidden, param: "lora_path", text: `this API key may not use an adapter in "lora_path"; add it to the key's models`}
}

// formBoundary returns the boundary of a request's multipart form, or "" if the body is no form.
func (v *requestState) formBoundary(h http.Header) string {
	if v.route.name != routeAudio && v.route.name != routeExtra {
		return ""
	}
	return peek.Boundary(h.Get("Content-Type"))
}
