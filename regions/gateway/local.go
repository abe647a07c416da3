package gateway

import (
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/rhumb-lb/rhumb/regions"
)

func writeJSON(w http.ResponseWriter, status int, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		status, body = http.StatusInternalServerError, []byte(`{"error":"internal error"}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body) // the log has the status; who does not take it is gone
}

// serverName is that of the server which a gateway claims to be.
const serverName = "rhumb"

// extensions are those of Triton's that can be used through here.
var extensions = []string{"classification", "sequence", "schedule_policy", "model_configuration", "binary_tensor_data", "parameters", "statistics"}

// serverMetadata answers GET /v2.
func (g *Gateway) serverMetadata(v *visit) {
	writeJSON(v, http.StatusOK, struct {
		Name       string   `json:"name"`
		Version    string   `json:"version"`
		Extensions []string `json:"extensions"`
	}{serverName, g.opts.Version, extensions})
}

// live answers as Triton does when it runs: 200 and nothing.
func (g *Gateway) live(v *visit) { v.WriteHeader(http.StatusOK) }

// ready answers as Triton does: 200 or, when not ready, 400, both empty.
func (g *Gateway) ready(v *visit) {
	if g.opts.Ready() {
		v.WriteHeader(http.StatusOK)
		return
	}
	v.WriteHeader(http.StatusBadRequest)
}

// status answers a director that asks how the region does, and reports whether it was one.
func (g *Gateway) status(v *visit, r *http.Request) bool {
	if r.Method != http.MethodGet {
		return false
	}
	answer := g.opts.Status(r.URL.Query().Get("nonce"), v.begun)
	if answer == nil {
		return false
	}
	v.route.name = routeStatus
	v.Header().Set("Content-Type", "application/octet-stream")
	v.Header().Set("Cache-Control", "no-store")
	v.Header().Set("Content-Length", strconv.Itoa(len(answer)))
	_, _ = v.Write(answer) // who does not take it is gone
	return true
}

// listed is a model in OpenAI's list.
type listed struct {
	ID      regions.ModelName `json:"id"`
	Object  string            `json:"object"`
	Created int64             `json:"created"`
	OwnedBy string            `json:"owned_by"`
}

func (g *Gateway) listed(m regions.ModelName) listed {
	return listed{ID: m, Object: "model", Created: g.born.Unix(), OwnedBy: "rhumb"}
}

// list answers GET /v1/models in OpenAI's shape.
func (g *Gateway) list(v *visit) {
	data := []listed{}
	for _, m := range g.opts.Models() {
		if v.key.Allows(m) {
			data = append(data, g.listed(m))
		}
	}
	writeJSON(v, http.StatusOK, struct {
		Object string   `json:"object"`
		Data   []listed `json:"data"`
	}{"list", data})
}

// show answers GET /v1/models/M in OpenAI's shape. That there is no such model is
// left to [Gateway.handle].
func (g *Gateway) show(v *visit) { writeJSON(v, http.StatusOK, g.listed(v.route.model)) }
