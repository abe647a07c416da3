package gateway

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/ollama"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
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
	return route{name: name, frontend: core.OpenAI, fixed: path, engine: engine.Ollama}, http.MethodPost, purpose != 0
}

// isOllama reports whether the route belongs to Ollama's API.
func (r route) isOllama() bool { return ollama.Has(r.fixed) }

// isOllamaSpelling reports whether Ollama itself would run model for a request with the given name. The body then
// keeps that name, because the response repeats it.
func (r route) isOllamaSpelling(name, model core.ModelName) bool {
	return r.isOllama() && name != "" && name == engine.OllamaShortName(model)
}

// ollamaFields are the fields that Ollama reads differently from OpenAI.
type ollamaFields struct {
	name      core.ModelName // the old spelling of "model"
	hasStream bool
}

// set records a top-level field.
func (f *ollamaFields) set(key, value string) {
	switch key {
	case "name":
		f.name = core.ModelName(value)
	case "stream":
		f.hasStream = true
	}
}

// applyOllama corrects the model and the streaming of a request that has been read as one to OpenAI's API.
func (inbound *requestState) applyOllama(f ollamaFields) {
	inbound.streams = ollama.Generates(inbound.route.fixed) && (inbound.streams || !f.hasStream)
	if inbound.route.name == routeShow && inbound.route.model == "" {
		inbound.route.model = f.name
		inbound.lacksModel = true
	}
}
