package gateway

import (
	"net/http"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/ollama"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// describeOllama answers for all Ollama pods as one server would. A fleet without any lacks these paths, because
// applications use them to recognize Ollama.
func (g *Gateway) describeOllama(inbound *requestState, r *http.Request) error {
	path := inbound.route.fixed
	from := g.ollamaRegions(inbound)
	switch {
	case path == "/" && len(from) > 0:
		g.serveRoot(inbound, []byte("Ollama is running"))
		return nil
	case path == "/":
		g.serveRoot(inbound, nil)
		return nil
	case len(from) == 0:
		inbound.route.name = routeNone
		return g.unlessLoading(&refusal{status: http.StatusNotFound, text: "no pod runs Ollama; use the OpenAI API under /v1"})
	}
	pages, err := g.forwarder.OllamaPages(r.Context(), path, from, g.request(inbound, r))
	switch {
	case err != nil:
		return &refusal{status: http.StatusServiceUnavailable, reason: "no-pod", text: err.Error(), retry: 1}
	case path == ollama.VersionPath:
		writeBody(inbound, http.StatusOK, "application/json", ollama.Oldest(pages))
	default:
		writeJSON(inbound, ollama.List{Models: g.usableEntries(inbound, ollama.Union(pages))})
	}
	return nil
}

// ollamaRegions returns the regions whose Ollama pods may serve a request. Another region asks only about this one.
func (g *Gateway) ollamaRegions(inbound *requestState) []core.RegionID {
	found := inbound.names.RegionsWith(engine.Ollama, g.scopeOf(inbound))
	return slices.DeleteFunc(found, func(region core.RegionID) bool { return inbound.isSpilledIn() && region != g.opts.Region })
}

// usableEntries returns an entry for each name that the request's key may use, in the order of the pods' entries.
func (g *Gateway) usableEntries(inbound *requestState, entries []ollama.Model) []ollama.Model {
	namesOf := g.namesByModel(inbound)
	usable := []ollama.Model{}
	for _, entry := range entries {
		for _, name := range slices.Concat(namesOf[entry.Name()], namesOf[engine.OllamaShortName(entry.Name())]) {
			usable = append(usable, entry.Named(name))
		}
	}
	return usable
}

// namesByModel returns the names to list for each Ollama model, in one spelling each. A route counts for its heaviest
// target. Another region gets the models' own names, and applies the routes itself.
func (g *Gateway) namesByModel(inbound *requestState) map[core.ModelName][]core.ModelName {
	namesOf := map[core.ModelName][]core.ModelName{}
	rights := inbound.rights()
	add := func(model, name core.ModelName) {
		if described, _ := g.lookUp(inbound, model); slices.Contains(described.APIs, engine.Ollama) {
			namesOf[model] = append(namesOf[model], name)
		}
	}
	if inbound.isSpilledIn() {
		for _, model := range g.fleetModels(inbound) {
			if rights.Reaches(model) {
				add(model, model)
			}
		}
		return namesOf
	}
	for _, name := range g.usableNames(inbound) {
		model := inbound.names.Canonical(name)
		switch route := rights.Route(name); {
		case name != rights.Spelling(name):
		case route == nil:
			add(model, name)
		default:
			target, _ := route.Heaviest(rights.Via(route)) // a usable route has one
			add(target.Model, name)
		}
	}
	return namesOf
}
