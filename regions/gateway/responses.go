package gateway

import (
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/internal/responseid"
	"github.com/rhumb-lb/rhumb/regions/internal/rewrite"
)

// storedID is the ID of the stored response that a request names, after it has been decrypted.
type storedID struct {
	client, engine string // both are empty if the request names no encrypted ID
	model          responseid.Hint
}

// heldBy reports whether model may hold the response.
func (id storedID) heldBy(model regions.ModelName) bool {
	return id.engine == "" || id.model == responseid.HintOf(model)
}

// owner returns the ID of the key that stored responses are bound to, or "" if all clients share them.
func (d *accessPolicy) owner(v *requestState) string {
	if d.shareResponses {
		return ""
	}
	return keyLabel(v.key)
}

// openResponseID checks that the stored response that a request names belongs to its key, and replaces
// the ID by the engine's. The source region has already done this for a spilled request.
func (d *accessPolicy) openResponseID(v *requestState) error {
	id := &v.route.response
	if *id == "" {
		id = &v.state.previousResponse
	}
	if *id == "" || v.route.frontend != regions.OpenAI || v.spilled.From != "" {
		return nil
	}
	engineID, model, ok := d.responses.Open(d.owner(v), *id)
	switch {
	case ok:
		v.routing.stored = storedID{client: *id, engine: engineID, model: model}
		v.route.fixed = strings.Replace(v.route.fixed, *id, engineID, 1)
		*id = engineID
	case d.owner(v) != "":
		return &refusal{status: http.StatusNotFound, text: "this API key has no stored response " + *id, code: "response_not_found"}
	}
	return nil
}

// sealResponseIDs returns a writer that encrypts the response IDs in a pod's response. It returns w if
// the route has no such IDs, or if neither their owner nor their model needs to be recorded.
func (d *accessPolicy) sealResponseIDs(w http.ResponseWriter, v *requestState) http.ResponseWriter {
	stored := v.routing.stored
	if v.route.name != routeResponses && v.route.name != routeStoredResponse || v.spilled.From != "" {
		return w
	}
	if d.owner(v) == "" && v.asked == "" && stored.engine == "" {
		return w
	}
	latest := stored // some engines repeat the ID in every event
	seal := func(engineID string) string {
		switch engineID {
		case stored.engine:
			return stored.client
		case latest.engine:
		default:
			latest = storedID{engine: engineID, client: d.responses.Seal(d.owner(v), engineID, responseid.HintOf(v.route.model))}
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
