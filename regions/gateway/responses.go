package gateway

import (
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/rewrite"
)

// storedID is the ID of the stored response that a request names, after it has been decrypted.
type storedID struct {
	client, engine string // both are empty if the request names no encrypted ID
	model          modelHint
}

// heldBy reports whether model may hold the response.
func (id storedID) heldBy(model core.ModelName) bool {
	return id.engine == "" || id.model == modelHintOf(model)
}

// owner returns the ID of the key that stored responses are bound to, or "" if all clients share them.
func (policy *accessPolicy) owner(inbound *requestState) string {
	if policy.shareResponses {
		return ""
	}
	return keyLabel(inbound.key)
}

// openResponseID checks that the stored response that a request names belongs to its key, and replaces
// the ID by the engine's. The source region has already done this for a spilled request.
func (policy *accessPolicy) openResponseID(inbound *requestState) error {
	id := &inbound.route.response
	if *id == "" {
		id = &inbound.state.previousResponse
	}
	if *id == "" || inbound.route.frontend != core.OpenAI || inbound.isSpilledIn() {
		return nil
	}
	engineID, model, ok := policy.responses.Open(policy.owner(inbound), *id)
	switch {
	case ok:
		inbound.routing.stored = storedID{client: *id, engine: engineID, model: model}
		inbound.route.fixed = strings.Replace(inbound.route.fixed, *id, engineID, 1)
		*id = engineID
	case policy.owner(inbound) != "":
		return &refusal{status: http.StatusNotFound, text: "this API key has no stored response " + *id, code: "response_not_found"}
	}
	return nil
}

// sealResponseIDs returns a writer that encrypts the response IDs in a pod's response. It returns w if
// the route has no such IDs, or if neither their owner nor their model needs to be recorded.
func (policy *accessPolicy) sealResponseIDs(w http.ResponseWriter, inbound *requestState) http.ResponseWriter {
	stored := inbound.routing.stored
	if inbound.route.name != routeResponses && inbound.route.name != routeStoredResponse || inbound.isSpilledIn() {
		return w
	}
	if policy.owner(inbound) == "" && inbound.asked == "" && stored.engine == "" {
		return w
	}
	latest := stored // some engines repeat the ID in every event
	seal := func(engineID string) string {
		switch engineID {
		case stored.engine:
			return stored.client
		case latest.engine:
		default:
			latest = storedID{engine: engineID, client: policy.responses.Seal(policy.owner(inbound), engineID, modelHintOf(inbound.route.model))}
		}
		return latest.client
	}
	return &idWriter{ResponseWriter: w, json: rewrite.JSON{To: w, Edits: []rewrite.Edit{
		{Key: "id", Replace: seal},
		{Key: "previous_response_id", Replace: seal},
		{Key: "response_id", Replace: seal},
		{Parent: "response", Key: "id", Replace: seal},
		{Parent: "response", Key: "previous_response_id", Replace: seal},
	}}}
}

// idWriter passes a response's body through a JSON editor.
type idWriter struct {
	http.ResponseWriter
	json    rewrite.JSON
	started bool
}

func (w *idWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *idWriter) WriteHeader(status int) {
	w.started = status >= http.StatusOK
	w.Header().Del("Content-Length")
	w.ResponseWriter.WriteHeader(status)
}

func (w *idWriter) Write(p []byte) (int, error) {
	if !w.started {
		w.WriteHeader(http.StatusOK)
	}
	return w.json.Write(p)
}
