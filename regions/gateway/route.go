package gateway

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/apipath"
	"github.com/rhumb-lb/rhumb/internal/formats/ollama"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/modelstats"
)

// Route names used in logs and metrics. Those of gRPC methods are in grpc.go.
const (
	routeNone           = "none"
	routeHealth         = "health"
	routeStatus         = "status"
	routeTerms          = "terms"
	routeOwnKey         = "key"
	routeServer         = "server"
	routeList           = "list"
	routeMetadata       = "metadata"
	routeReady          = "ready"
	routeConfig         = "config"
	routeStats          = "stats"
	routeInfer          = "infer"
	routeGenerate       = "generate"
	routeGenerateStream = "generate_stream"
	routeChat           = string(apipath.Chat)
	routeCompletions    = string(apipath.Completions)
	routeEmbeddings     = string(apipath.Embeddings)
	routeResponses      = string(apipath.Responses)
	routeStoredResponse = "stored_response"
	routeMessages       = string(apipath.Messages)
	routeRerank         = string(apipath.Rerank)
	routeAudio          = string(apipath.Audio)
	routeTokenize       = string(apipath.Tokenize)
	routeDecisions      = string(apipath.Decisions)
	routeClassify       = string(apipath.Classify)
	routeImages         = string(apipath.Images)
	routeExtra          = "extra"
)

const modelsPrefix = "/v1/models/"

// verbs is the allowlist of per-model operations and their methods. Triton's other paths (model
// loading, shared memory, logging, tracing) are for operators only.
var verbs = map[string]string{
	routeReady: http.MethodGet, routeConfig: http.MethodGet, routeStats: http.MethodGet,
	routeInfer: http.MethodPost, routeGenerate: http.MethodPost, routeGenerateStream: http.MethodPost,
}

// storedResponse matches the paths of one stored response, and responseMethods
// gives the methods for each suffix.
var (
	storedResponse = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^/v1/responses/([\w.:=-]{1,255})(|/cancel|/input_items)$`)
	})
	responseMethods = map[string]string{"": "GET, DELETE", "/cancel": http.MethodPost, "/input_items": http.MethodGet}
)

// adminPath matches well-known routes that reconfigure or stop an engine.
var adminPath = regexp.MustCompile(`^/(v2/(repository|logging|trace|\w+sharedmemory)|v[12]/models/|models/|(v1/)?(un)?load_lora_adapter|` +
	`lora-adapters|slots|props|sleep|wake_up|collective_rpc|reset_\w+_cache|flush_cache|update_weights|(start|stop)_profile)`)

// route describes how a request is served.
type route struct {
	name     string
	frontend core.Frontend  // selects the pod's port and the error format
	model    core.ModelName // empty for routes without a model, or until the body is read
	version  string         // model version; empty for the latest
	fixed    string         // upstream path, if it does not contain the model
	response string         // ID of the stored response that the path names
	engine   string         // the kind of server that the pod must be; empty for any
	// serve is set for routes that the gateway serves itself, and gather for those that first read a body or ask the pods.
	serve  func(*Gateway, *requestState)
	gather func(*Gateway, *requestState, *http.Request) error
}

// isLocal reports whether the request is not forwarded.
func (r route) isLocal() bool { return r.serve != nil || r.gather != nil }

// listsFleet reports whether the gateway's own response depends on the regions that the request may use.
func (r route) listsFleet() bool {
	return r.name == routeList || r.gather != nil
}

// path returns the path to request from the pod.
func (r route) path() string {
	if r.fixed != "" {
		return r.fixed
	}
	var versions, slash, name string
	if r.version != "" {
		versions = "/versions/"
	}
	if r.name != routeMetadata {
		slash, name = "/", r.name
	}
	return "/v2/models/" + string(r.model) + versions + r.version + slash + name
}

// replayable reports whether the request is stateless and so may be retried before its first
// response byte. For a gRPC stream that depends on the model.
func (r route) replayable(generates func(core.ModelName) bool) bool {
	switch r.name {
	case routeGenerate, routeGenerateStream, routeChat, routeCompletions, routeEmbeddings,
		routeResponses, routeMessages, routeDecisions, routeRerank, routeClassify, routeAudio, routeImages, routeTokenize, routeShow:
		return true
	case callStreamInfer:
		return generates(r.model)
	default:
		return false
	}
}

// onlyReads reports whether the model reads the request's text, and writes none.
func (r route) onlyReads() bool {
	return r.name == routeEmbeddings || r.name == routeRerank || r.name == routeClassify || r.name == routeTokenize
}

// asksNoLLM reports whether the route is known to continue no text.
func (r route) asksNoLLM() bool {
	return r.onlyReads() || r.name == routeAudio || r.name == routeImages
}

// takesForms reports whether the body may be a multipart form.
func (r route) takesForms() bool {
	return r.name == routeAudio || r.name == routeImages || r.name == routeExtra
}

// takesNoSlot reports whether the request runs no inference, and so takes no slot.
func (r route) takesNoSlot() bool {
	switch r.name {
	case routeMetadata, routeReady, routeConfig, routeStats, callMetadata, callReady, callConfig, callStatistics,
		routeTokenize, routeStoredResponse, routeShow:
		return true
	default:
		return false
	}
}

// routeOf returns the route for a canonical path, or an error if the path is unknown or needs
// another method or protocol.
func routeOf(r *http.Request, path string, extraPaths []string) (route, error) {
	found, err := parse(r.Method, path, extraPaths)
	switch isCall := rpc.IsCall(r); {
	case err != nil && asksForWebSocket(r):
		return found, noWebSockets()
	case isCall && found.frontend != core.GRPC:
		return route{name: routeNone}, unimplemented()
	case !isCall && found.frontend == core.GRPC && err == nil:
		return found, notCall(r)
	default:
		return found, err
	}
}

// asksForWebSocket reports whether r is the opening handshake of RFC 6455.
func asksForWebSocket(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// parse returns the route for a path. The error is a 404, or a 405 for the wrong method.
func parse(method, path string, extraPaths []string) (route, error) {
	r, allow, ok := find(path)
	isAllowed := method == allow || slices.Contains(strings.Split(allow, ", "), method)
	switch isListed := slices.Contains(extraPaths, path); {
	case isListed && (!ok || r.response != "" || !isAllowed || apipath.Of(path).MayBeExtra):
		r = route{name: routeExtra, frontend: core.OpenAI, fixed: path}
		allow = http.MethodPost
		ok = true
		isAllowed = method == allow
	case isListed:
		r.engine = "" // the operator knows that the pods have this path
	case ollama.Administers(path):
		return route{name: routeAdmin}, &refusal{status: http.StatusNotFound, text: ollamaAdminText}
	case path == "/" && method == http.MethodPost: // Hugging Face's InferenceClient posts to a server's URL
		return route{name: routeEmbeddings, frontend: core.OpenAI, fixed: path, engine: engine.TEI}, nil
	case path == "/":
		ok = isAllowed
	}
	// A model name may contain a slash only in a GET. Other methods get 404 rather than 405,
	// because a path such as POST /v1/models/M/load is an engine's admin route, not the model
	// "M/load".
	isNoResponse := r.response != "" && method == http.MethodPost && !isAllowed // but an operation that the gateway does not know
	if !ok || isNoResponse || method != allow && strings.Contains(string(r.model), "/") {
		return route{name: routeNone}, unknownPath()
	}
	if !isAllowed {
		return r, &refusal{status: http.StatusMethodNotAllowed, text: "Method Not Allowed", allow: allow}
	}
	return r, nil
}

// find returns a path's route and allowed methods.
func find(path string) (r route, allow string, ok bool) {
	switch path {
	case "/v2":
		return route{name: routeServer, serve: (*Gateway).serverMetadata}, http.MethodGet, true
	case "/v2/health/live":
		return route{name: routeHealth, serve: (*Gateway).live}, http.MethodGet, true
	case "/v2/health/ready":
		return route{name: routeHealth, serve: (*Gateway).ready}, http.MethodGet, true
	case "/v2/repository/index":
		return route{name: routeList, gather: (*Gateway).repositoryIndex}, http.MethodPost, true
	case apipath.Models:
		return route{name: routeList, frontend: core.OpenAI, serve: (*Gateway).listLikeInfinity}, http.MethodGet, true
	case "/v1/models":
		return route{name: routeList, frontend: core.OpenAI, serve: (*Gateway).list}, http.MethodGet, true
	case apipath.Info:
		return route{name: routeShow, frontend: core.OpenAI, fixed: path, engine: engine.TEI}, http.MethodGet, true
	case healthPath:
		return route{name: routeHealth, serve: (*Gateway).health}, http.MethodGet, true
	case modelstats.Path: // all models, not the metadata of a model named "stats"
		return route{name: routeStats}, http.MethodGet, true
	}
	if kind := apipath.Of(path).Kind; kind != "" {
		return route{name: string(kind), frontend: core.OpenAI, fixed: path}, http.MethodPost, true
	}
	if r, ok := grpcRoutes[path]; ok {
		r.frontend = core.GRPC
		r.fixed = path
		return r, http.MethodPost, true
	}
	if r, allow, ok := findOllama(path); ok {
		return r, allow, true
	}
	if strings.HasPrefix(path, "/v1/responses/") {
		if m := storedResponse().FindStringSubmatch(path); m != nil {
			return route{name: routeStoredResponse, frontend: core.OpenAI, fixed: path, response: m[1]}, responseMethods[m[2]], true
		}
	}
	family, rest, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/models/")
	if family != "v1" && family != "v2" {
		return route{}, "", false
	}
	r, ok = findModel(strings.Split(rest, "/"))
	if family == "v1" && rest != "" && (!ok || r.name == routeMetadata && r.version == "") {
		return route{name: routeList, frontend: core.OpenAI, model: core.ModelName(rest), serve: (*Gateway).show}, http.MethodGet, true
	}
	if !ok {
		return route{}, "", false
	}
	return r, cmp.Or(verbs[r.name], http.MethodGet), true // the metadata route has no verb
}

// findModel matches what follows "/models/": M[/versions/N][/verb].
func findModel(part []string) (route, bool) {
	if part[0] == "" {
		return route{}, false
	}
	r := route{name: routeMetadata, model: core.ModelName(part[0])}
	part = part[1:]
	if len(part) >= 2 && part[0] == "versions" {
		if strings.Trim(part[1], "0123456789") != "" || part[1] == "" {
			return route{}, false
		}
		r.version = part[1]
		part = part[2:]
	}
	switch len(part) {
	case 0:
		return r, true
	case 1:
		r.name = part[0]
		_, ok := verbs[r.name]
		return r, ok
	default:
		return route{}, false
	}
}

// CheckExtraPath returns an error if path cannot be one of [Policy.ExtraPaths].
func CheckExtraPath(path string) error {
	if clean, ok := normalize(path); !ok || clean != path || strings.ContainsAny(path, "?* ") {
		return fmt.Errorf("%q is not an exact path; write it like /v1/score, without a query or wildcard", path)
	}
	if adminPath.MatchString(path) {
		return fmt.Errorf("%s administers the engine and cannot be opened to clients; call it on the pod directly", path)
	}
	_, _, isOllama := findOllama(path) // listing one sends it to pods of any engine
	hasOtherUses := path == healthPath || path == apipath.Models || path == apipath.Info || apipath.Of(path).MayBeExtra
	if r, _, ok := find(path); ok && r.response == "" && !hasOtherUses && !isOllama || path == statusPath {
		return fmt.Errorf("%s is a built-in route; remove it from the list", path)
	}
	return nil
}
