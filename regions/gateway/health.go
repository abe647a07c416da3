package gateway

import (
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
)

// regionHealthPath is the health check for a global balancer. A slash and a model's name may follow.
const regionHealthPath = "/rhumb/health"

// regionHealthModel returns the model that a region health check names, which is empty for all models. ok is false
// for any other request.
func regionHealthModel(method, path string) (model regions.ModelName, ok bool) {
	rest, ok := strings.CutPrefix(path, regionHealthPath)
	if !ok || rest != "" && rest[0] != '/' || method != http.MethodGet && method != http.MethodHead {
		return "", false
	}
	return regions.ModelName(strings.TrimPrefix(rest, "/")), true
}

// serveRegionHealth tells a global balancer whether to send a model's clients here. It needs no key.
func (g *Gateway) serveRegionHealth(v *requestState, r *http.Request, model regions.ModelName) {
	v.route.name = routeHealth
	v.Header().Set("Cache-Control", "no-store")
	if err := g.checkResidency(v, r); err != nil {
		writeError(v, r, err)
		return
	}
	state, passes := g.opts.Health(model, v.residency)
	if state == "" {
		writeError(v, r, notFound())
		return
	}
	status := http.StatusServiceUnavailable
	if passes {
		status = http.StatusOK
	}
	body := state + "\n"
	v.Header().Set("Content-Type", "text/plain; charset=utf-8")
	v.Header().Set("Content-Length", strconv.Itoa(len(body)))
	v.WriteHeader(status)
	_, _ = io.WriteString(v, body) // fails only if the client has disconnected
}
