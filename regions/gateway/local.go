package gateway

import (
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

func writeJSON(w http.ResponseWriter, v any) {
	status := http.StatusOK
	body, err := json.Marshal(v)
	if err != nil {
		status = http.StatusInternalServerError
		body = []byte(`{"error":"internal error"}`)
	}
	writeBody(w, status, "application/json", body)
}

func writeBody(w http.ResponseWriter, status int, contentType string, body []byte) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client has disconnected
}

// serverName is the name reported in server metadata.
const serverName = "rhumb"

// extensions lists the Triton extensions that work through the gateway.
var extensions = []string{"classification", "sequence", "schedule_policy", "model_configuration", "binary_tensor_data", "parameters", "statistics"}

// serverMetadata answers GET /v2.
func (g *Gateway) serverMetadata(inbound *requestState) {
	writeJSON(inbound, struct {
		Name       string   `json:"name"`
		Version    string   `json:"version"`
		Extensions []string `json:"extensions"`
	}{serverName, g.opts.Version, extensions})
}

// live responds like Triton, with an empty 200.
func (g *Gateway) live(inbound *requestState) {
	inbound.Header().Set(proxy.RegionHeader, string(g.opts.Region)) // for an operator's pass
	inbound.WriteHeader(http.StatusOK)
}

// ready responds like Triton, with an empty 200 if ready and an empty 400 otherwise.
func (g *Gateway) ready(inbound *requestState) {
	if g.opts.Ready() {
		inbound.WriteHeader(http.StatusOK)
		return
	}
	inbound.WriteHeader(http.StatusBadRequest)
}

// health responds like vLLM, with an empty 200 if ready and an empty 503 otherwise.
func (g *Gateway) health(inbound *requestState) {
	if g.opts.Ready() {
		inbound.WriteHeader(http.StatusOK)
		return
	}
	inbound.WriteHeader(http.StatusServiceUnavailable)
}

// status serves a director's status probe and reports whether r was a valid one.
func (g *Gateway) status(inbound *requestState, r *http.Request) bool {
	if r.Method != http.MethodGet {
		return false
	}
	answer := g.opts.Status(r.URL.Query().Get("nonce"), inbound.begun)
	if answer == nil {
		return false
	}
	inbound.route.name = routeStatus
	inbound.Header().Set("Cache-Control", "no-store")
	writeBody(inbound, http.StatusOK, "application/octet-stream", answer)
	return true
}

// listed is a model in OpenAI's list.
type listed struct {
	ID      core.ModelName `json:"id"`
	Object  string         `json:"object"`
	Created int64          `json:"created"`
	OwnedBy string         `json:"owned_by,omitempty"`
	Stats   *struct{}      `json:"stats,omitempty"`
	listing.Details
}

func (g *Gateway) listed(inbound *requestState, m core.ModelName) listed {
	return listed{ID: m, Object: "model", Created: g.started.Unix(), OwnedBy: "rhumb", Details: g.details(inbound, m)}
}

// list serves GET /v1/models in OpenAI's format.
func (g *Gateway) list(inbound *requestState) { writeList(inbound, g.allListed(inbound)) }

// listLikeInfinity serves GET /models. Infinity's client requires statistics, and rejects any owner but its own.
func (g *Gateway) listLikeInfinity(inbound *requestState) {
	data := g.allListed(inbound)
	for i := range data {
		data[i].OwnedBy, data[i].Stats = "", &struct{}{}
	}
	writeList(inbound, data)
}

func (g *Gateway) allListed(inbound *requestState) []listed {
	data := []listed{}
	for _, m := range g.usableNames(inbound) {
		data = append(data, g.listed(inbound, m))
	}
	return data
}

func writeList(inbound *requestState, data []listed) {
	writeJSON(inbound, struct {
		Object string   `json:"object"`
		Data   []listed `json:"data"`
	}{"list", data})
}

// show serves GET /v1/models/M in OpenAI's format. Unknown models are rejected earlier.
func (g *Gateway) show(inbound *requestState) {
	writeJSON(inbound, g.listed(inbound, inbound.route.model))
}
