package gateway

import (
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// regionHealthPath is the health check for a global balancer. A slash and a model's name may follow.
const regionHealthPath = "/rhumb/health"

// regionHealthModel returns the model that a region health check names, which is empty for all models. ok is false
// for any other request.
func regionHealthModel(method, path string) (model core.ModelName, ok bool) {
	rest, ok := strings.CutPrefix(path, regionHealthPath)
	if !ok || rest != "" && rest[0] != '/' || method != http.MethodGet && method != http.MethodHead {
		return "", false
	}
	return core.ModelName(strings.TrimPrefix(rest, "/")), true
}

// isBalancersCheck reports whether a request may be the default health check of a cloud's load balancer.
func isBalancersCheck(r *http.Request, path string) bool {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	return path == "/" && reads && r.Header["Authorization"] == nil && r.Header[keyHeader] == nil
}

// serveRoot responds to GET / with the status of /health, and with text if the gateway is ready.
func (g *Gateway) serveRoot(inbound *requestState, text []byte) {
	inbound.route.name = routeHealth
	if text == nil || !g.opts.Ready() {
		g.health(inbound)
		return
	}
	writeBody(inbound, http.StatusOK, "text/plain; charset=utf-8", text)
}

// serveRegionHealth tells a global balancer whether to send a model's clients here. It needs no key.
func (g *Gateway) serveRegionHealth(inbound *requestState, r *http.Request, model core.ModelName) error {
	inbound.route.name = routeHealth
	inbound.Header().Set("Cache-Control", "no-store")
	if err := g.checkResidency(inbound, r); err != nil {
		return err
	}
	state, passes := g.opts.Health(model, inbound.residency)
	if state == "" {
		return notFound()
	}
	status := http.StatusServiceUnavailable
	if passes {
		status = http.StatusOK
	}
	writeBody(inbound, status, "text/plain; charset=utf-8", []byte(state+"\n"))
	return nil
}
