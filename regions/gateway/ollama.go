package gateway

import (
	"context"
	"net/http"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/internal/fields"
	"github.com/rhumb-lb/rhumb/regions/internal/engine"
	"github.com/rhumb-lb/rhumb/regions/internal/ollama"
)

// This file has what is particular to Ollama's own API. Its requests use a pod's OpenAI port.

const (
	routeShow  = "show"  // a model's details
	routeAdmin = "admin" // always refused, but logged, unlike an unknown path
)

const ollamaAdminText = "the gateway serves only the models that it lists, and does not pull, create or delete any; do that on the Ollama server"

// ollamaRoutes holds the route name for each purpose.
var ollamaRoutes = [...]string{
	ollama.Chat:           routeChat,
	ollama.Complete:       routeCompletions,
	ollama.Embed:          routeEmbeddings,
	ollama.DescribeModel:  routeShow,
	ollama.ListModels:     routeList,
	ollama.DescribeServer: routeServer,
}

// findOllama is like find for the paths of Ollama's API. The ollama command begins with HEAD /.
func findOllama(path string) (r route, allow string, ok bool) {
	purpose := ollama.PurposeOf(path)
	if path == "/" {
		purpose = ollama.DescribeServer
	}
	name := ollamaRoutes[purpose]
	if purpose == ollama.ListModels || purpose == ollama.DescribeServer {
		return route{name: name, fixed: path, gather: (*Gateway).describeOllama}, "GET, HEAD", true
	}
	return route{name: name, frontend: regions.OpenAI, fixed: path, engine: engine.Ollama}, http.MethodPost, purpose != 0
}

// isOllama reports whether the route belongs to Ollama's API.
func (r route) isOllama() bool { return ollama.Has(r.fixed) }

// ownFields returns the fields that the gateway reads only on this route.
func (r route) ownFields() fields.Names {
	switch {
	case r.name == routeShow:
		return fields.OllamaShow
	case r.isOllama():
		return fields.Ollama
	default:
		return nil
	}
}

// isOllamaSpelling reports whether Ollama itself would run model for a request with the given name. The body then
// keeps that name, because the response repeats it.
func (r route) isOllamaSpelling(name, model regions.ModelName) bool {
	return r.isOllama() && model == name+ollama.DefaultTag
}

// ollamaFields are the fields that Ollama reads differently from OpenAI.
type ollamaFields struct {
	name      regions.ModelName // the old spelling of "model"
	hasStream bool
}

// set records a top-level field.
func (f *ollamaFields) set(key, value string) {
	switch key {
	case "name":
		f.name = regions.ModelName(value)
	case "stream":
		f.hasStream = true
	}
}

// applyOllama corrects the model and the streaming of a request that has been read as one to OpenAI's API.
func (v *requestState) applyOllama(f ollamaFields) {
	v.streams = ollama.Generates(v.route.fixed) && (v.streams || !f.hasStream)
	if v.route.name == routeShow && v.route.model == "" {
		v.route.model, v.usesName = f.name, true
	}
}

// ollamaPods is a Forwarder that can ask the region's Ollama pods, as the agent's can.
type ollamaPods interface {
	HasOllama() bool
	OllamaPages(ctx context.Context, path string) ([][]byte, error)
}

// describeOllama answers for all Ollama pods as one server would. A region without any lacks these paths, because
// applications use them to recognize Ollama.
func (g *Gateway) describeOllama(v *requestState, r *http.Request) error {
	pods, ok := g.opts.Forward.(ollamaPods)
	path := v.route.fixed
	switch {
	case ok && pods.HasOllama():
	case path == "/":
		v.route.name = routeNone
		return notFound()
	default:
		v.route.name = routeNone
		return g.unlessLoading(&refusal{status: http.StatusNotFound, text: "no pod of this region runs Ollama; use the OpenAI API under /v1"})
	}
	if path == "/" {
		writeBody(v, http.StatusOK, "text/plain; charset=utf-8", []byte("Ollama is running"))
		return nil
	}
	pages, err := pods.OllamaPages(r.Context(), path)
	switch {
	case err != nil:
		return &refusal{status: http.StatusServiceUnavailable, reason: "no-pod", text: err.Error(), retry: 1}
	case path == ollama.VersionPath:
		writeBody(v, http.StatusOK, "application/json", ollama.Oldest(pages))
	default:
		writeJSON(v, ollama.List{Models: g.usableEntries(v, ollama.Union(pages))})
	}
	return nil
}

// usableEntries returns an entry for each name that the request's key may use, in the order of the pods' entries. A
// route has that of its heaviest target.
func (g *Gateway) usableEntries(v *requestState, entries []ollama.Model) []ollama.Model {
	routes, names := g.policy.Load().routes, g.names(v)
	namesOf := map[regions.ModelName][]regions.ModelName{}
	for _, name := range names {
		model := name
		if route := routes[name]; route != nil {
			target, _ := route.Heaviest(v.key.Allows) // names has only routes that have one
			if route.Synonym && slices.Contains(names, target.Model) {
				continue
			}
			model = target.Model
		}
		model = ollama.WithTag(model)
		namesOf[model] = append(namesOf[model], name)
	}
	usable := []ollama.Model{}
	for _, entry := range entries {
		for _, name := range namesOf[ollama.WithTag(entry.Name())] {
			usable = append(usable, entry.Named(name))
		}
	}
	return usable
}
