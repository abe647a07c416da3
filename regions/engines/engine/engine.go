// Package engine describes how inference servers differ. All that is specific to one is a field of its row in the
// table below.
//
// cachegauges.go reads the size of an engine's cache from its metrics, ranks.go finds the ranks of a data-parallel server,
// and llamacpp.go tells how llama.cpp was started.
package engine

import (
	"net/http"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/formats/ollama"
)

// StatusOverloaded is the unregistered HTTP status with which NVIDIA Dynamo and Anthropic's API shed load.
const StatusOverloaded = 529

// MeansFull reports whether a status from a pod, a queue or another region says that it has no room for the request.
func MeansFull(status int) bool {
	return status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable || status == StatusOverloaded
}

// AbsentPath is a path that no server implements, so a request for it reaches no engine, lock or paid upstream. The
// response shows that the server is alive, and how it treats unknown paths.
const AbsentPath = "/rhumb-probe"

// Engine is one kind of inference server. The zero value is a server that has
// not been identified.
type Engine struct {
	// Name identifies the engine in configuration, logs and the admin API.
	Name string
	// Owners are the owned_by values by which the engine is recognized in its model list.
	Owners []string
	// KnownByHealthPath reports that HealthPath identifies the engine if the model list does not. Wraps reports that
	// its list may even name another engine.
	KnownByHealthPath, Wraps bool
	// HealthText is text that a 200 response at HealthPath must contain to identify the engine.
	HealthText string
	// Router is set if the server is the frontend of a pool of workers.
	Router *Router

	// APIPrefix precedes the paths that begin with /v1.
	APIPrefix string
	// LacksV1 reports that this server was found to have those paths without the /v1.
	LacksV1 bool
	// HealthPath is the HTTP path that responds with 200 while the engine can serve. If it is
	// empty, only the model list is probed.
	HealthPath string
	// UnreadyStatus is a status below 500 with which HealthPath says that the engine cannot serve, or 0.
	UnreadyStatus int
	// UnreadyMeansPaused reports that HealthPath responds with 503 while the engine is alive, and may finish or
	// continue its requests.
	UnreadyMeansPaused bool
	// ListRefusal is text in the error with which a full engine refuses even its model list, but not HealthPath.
	ListRefusal string
	// LoadsOnDemand reports that a request may have to wait for its model to be loaded.
	LoadsOnDemand bool
	// LoadedPath is the HTTP path that tells which models are loaded; see [Engine.ParseLoaded]. It is empty if there is none.
	LoadedPath string
	// Small reports that the engine runs one or a few requests at once by default, and does not say how many.
	Small bool
	// Serial reports that the default of such an engine is one.
	Serial bool
	// Overflow is the message with which the engine fails all its requests if they have outgrown a context that they
	// share. It is empty if that cannot happen; see [Sharing].
	Overflow string
	// InfoPath is the HTTP path at which the engine serves an [Info]. It is empty if there is none. OldInfoPath is for
	// releases that lack InfoPath.
	InfoPath, OldInfoPath string
	Metrics               Metrics
	// NeedsQuiet reports that the engine notices the disconnect of an unstreamed request only after a
	// second in which it has not been scraped.
	NeedsQuiet bool
	// ScrapesWake reports that a scrape keeps an idle engine from going to sleep, or wakes it.
	ScrapesWake bool
	// IgnoresDisconnect reports that the OpenAI port finishes an unstreamed response after its client has disconnected.
	// For streams, see [TritonFinishesStreams].
	IgnoresDisconnect bool
	// SendsEveryToken reports that a stream is not silent while the engine generates for it. Other engines may withhold
	// a tool call until it is complete.
	SendsEveryToken bool
	// ProbesInterrupt reports that any request, even for the model list, may end one that is running.
	ProbesInterrupt bool

	// DefaultTag is a suffix of listed names that clients may leave out.
	DefaultTag string
	// AdapterSelector joins the names of base model and adapter in a request. It is empty if the adapter's listed
	// name selects it.
	AdapterSelector string
	// AdapterInfix joins those names in a list that marks adapters in no other way.
	AdapterInfix string

	// Chat, Completion, Messages and Responses describe the APIs that generate text.
	Chat, Completion, Messages, Responses Generation
	// ContinuesReasoning reports that the engine goes on reasoning if the final message has reasoning and no text.
	ContinuesReasoning bool
	// SendsFinishReasons reports that every whole chat or completion stream has a finish reason.
	SendsFinishReasons bool
	// LeavesUnfinished reports that a healthy engine ends a stream without its final event if the output repeats itself.
	LeavesUnfinished bool
	// Salted lists the beginnings of the paths on which the engine accepts a cache salt. Whether it obeys the salt is measured.
	Salted []string
	// SaltHeader carries the salt in the place of [SaltField]. It is empty for most engines.
	SaltHeader string
	// NeedsMaxTokens reports that the engine ignores max_completion_tokens.
	NeedsMaxTokens bool
	// Usage is how a stream reports its token counts.
	Usage Usage
}

// PathOf returns the engine's path for one of OpenAI's API, and any other path as it is.
func (e *Engine) PathOf(path string) string {
	switch {
	case !strings.HasPrefix(path, "/v1/"):
		return path
	case e.LacksV1:
		return strings.TrimPrefix(path, "/v1")
	default:
		return e.APIPrefix + path
	}
}

// SaltField is the field of a request whose value divides an engine's prefix cache.
const SaltField = "cache_salt"

// AcceptsSalt reports whether the engine accepts a cache salt in a request for path.
func (e *Engine) AcceptsSalt(path string) bool {
	return slices.ContainsFunc(e.Salted, func(start string) bool { return strings.HasPrefix(path, start) })
}

// Usage is a way of reporting a stream's token counts.
type Usage uint8

// The ways of reporting token counts.
const (
	UsageLikeOpenAI Usage = iota // on request, and "usage": null in the other events only then
	UsageOnRequest               // on request, with no effect on the other events
	UsageContinuous              // also in every event, with continuous_usage_stats
	UsageInAll                   // on request, and then in every event unless that is declined
	UsageInTimings               // always, in "timings"
	UsageOrZeros                 // like OpenAI, but the events of a completion have counts of 0 unless it asks
)

// Engine names.
const (
	Triton   = "triton"
	VLLM     = "vllm"
	SGLang   = "sglang"
	TRTLLM   = "trtllm-serve"
	NIM      = "nim"
	KServe   = "kserve"
	LlamaCPP = "llama.cpp"
	Ollama   = "ollama"

	LlamaCPPPython = "llama-cpp-python"
	LlamaCPPRouter = "llama.cpp-router"
	LlamaSwap      = "llama-swap"
	LiteLLM        = "litellm"
	LMStudio       = "lm-studio"
	Infinity       = "infinity"
	TEI            = "tei"    // Text Embeddings Inference
	Generic        = "openai" // any other OpenAI-compatible server

	Dynamo       = "dynamo"
	LLMD         = "llm-d"
	SGLangRouter = "sglang-router"
	VLLMRouter   = "vllm-router"
)

var engines = []Engine{
	{
		Name: Triton, Owners: []string{"Triton Inference Server"},
		HealthPath: "/health/ready", UnreadyStatus: http.StatusBadRequest, SendsEveryToken: true,
		Metrics:           Metrics{Path: "/metrics", Waiting: "nv_inference_pending_request_count"},
		IgnoresDisconnect: true,
		AdapterInfix:      "_lora_",
		Chat:              Generation{Continues: Never},
		Usage:             UsageOnRequest,
	},
	vllm,
	{
		// /health generates a token by default, which is too slow for a probe. generation_tokens_total rises only when a
		// request ends, whereas realtime_tokens_total counts prompt and output tokens as they are processed.
		Name: SGLang, Owners: []string{"sglang"}, SendsFinishReasons: true,
		HealthPath: "/ready", UnreadyMeansPaused: true, SendsEveryToken: true,
		InfoPath: "/model_info", OldInfoPath: "/get_model_info",
		Metrics: Metrics{
			Path: "/metrics", Running: "sglang:num_running_reqs", Waiting: "sglang:num_queue_reqs", KVCache: "sglang:token_usage",
			Shards: []string{"tp_rank", "pp_rank", "moe_ep_rank"}, Breakdown: "priority", Generated: "sglang:realtime_tokens_total",
			Open:         "sglang:http_requests_active",
			CacheQueries: "sglang:prompt_tokens_total", CacheHits: "sglang:cached_tokens_total",
			CacheSize: "sglang:max_total_num_tokens", Offload: "sglang:hicache_host_total_tokens",
			RankLabel: "dp_rank", RanksPath: "/server_info",
		},
		AdapterSelector: ":",
		Salted:          []string{"/v1/chat/completions", "/v1/completions", "/v1/messages", "/v1/responses", "/generate"},
		Chat:            Generation{Continues: Always, Unlimited: true},
		Completion:      Generation{Continues: Always},
		Messages:        Generation{Continues: Never}, // it closes a final assistant message
		Responses:       Generation{Continues: Never},
		Usage:           UsageContinuous,
	},
	{
		Name: TRTLLM, Owners: []string{"tensorrt_llm"}, SendsFinishReasons: true,
		HealthPath: "/health", SendsEveryToken: true,
		Metrics: Metrics{
			Path: "/prometheus/metrics", Running: "trtllm_num_requests_running", Waiting: "trtllm_num_requests_waiting", KVCache: "trtllm_kv_cache_utilization",
			Scheduled: "trtllm_num_scheduled_requests", Parallelism: "trtllm_parallel_config_info", Lagging: true,
			CacheQueries: "trtllm_prompt_tokens_total", CacheHits: "trtllm_prompt_cached_tokens_total",
			CacheSize: "trtllm_kv_cache_max_blocks", BlockTokens: "trtllm_kv_cache_tokens_per_block",
		},
		Chat:       Generation{Continues: Never},
		Completion: Generation{Continues: Always},
		Usage:      UsageInAll,
		Salted:     []string{"/v1/chat/completions"}, // its other routes refuse the field
	},
	{
		Name: NIM, KnownByHealthPath: true, Wraps: true, HealthText: "ready",
		HealthPath: "/v1/health/ready",
		Metrics:    Metrics{Path: "/v1/metrics", Running: "num_requests_running", Waiting: "num_requests_waiting", KVCache: "gpu_cache_usage_perc"},
		Completion: Generation{Continues: Always},
		Usage:      UsageOnRequest,
	},
	{
		// KServe's Python server with a generative model. Its /v2 runs no inference.
		Name: KServe, APIPrefix: "/openai",
		HealthPath: "/v2/health/ready",
	},
	llamaCPP,
	// The router mode has the same owner, and is recognized by the states in its list. Its metrics are those of one model.
	Engine{
		Name: LlamaCPPRouter, HealthPath: "/health", Overflow: llamaOverflow,
		LoadsOnDemand: true, LoadedPath: ModelsPath, Small: true,
	}.fronting(llamaCPP),
	{
		// owned_by is the namespace of a model, which is "library" unless its name has one.
		Name: Ollama, Owners: []string{"library"}, KnownByHealthPath: true, HealthText: `"version"`,
		HealthPath: ollama.VersionPath, LoadsOnDemand: true, LoadedPath: ollama.RunningPath, Small: true, Serial: true,
		InfoPath: ollama.TagsPath, DefaultTag: ":latest", NeedsMaxTokens: true, LeavesUnfinished: true,
	},
	{
		// Every route of its API takes one lock, and a stream ends as soon as another request waits for it.
		Name: LlamaCPPPython, Owners: []string{"me"}, SendsFinishReasons: true,
		ProbesInterrupt: true, Small: true, Serial: true, NeedsMaxTokens: true,
	},
	{
		Name: LlamaSwap, Owners: []string{"llama-swap"},
		HealthPath: "/health", LoadsOnDemand: true, Small: true,
	},
	{
		// /health sends a paid completion to every model. The servers behind it may load their models on demand.
		Name: LiteLLM, KnownByHealthPath: true, HealthText: "I'm alive!",
		HealthPath: "/health/liveliness", UnreadyMeansPaused: true, LoadsOnDemand: true,
		ListRefusal: "Worker at capacity",
		Usage:       UsageOrZeros,
	},
	{
		// It responds to every unknown path with 200 and an error text.
		Name: LMStudio, Owners: []string{"organization_owner"},
		LoadsOnDemand: true, Small: true,
	},
	{Name: Infinity, Owners: []string{"infinity"}, HealthPath: "/health"},
	{Name: TEI},     // it has no model list
	{Name: Generic}, // its /health might generate
	llmdRow("llm_d_epp_", "ready_endpoints", "per_endpoint_queue_size", "llm_d_epp_flow_control_queue_size"),
	llmdRow("inference_pool_", "ready_pods", "per_pod_queue_size", "inference_extension_flow_control_queue_size"), // earlier releases
	{
		// /health stays 200 without workers, but a model leaves the list with its last one.
		Name: Dynamo, Router: dynamoRouter,
		HealthPath: "/health",
		Metrics: Metrics{
			Path: "/metrics", Running: "dynamo_frontend_active_requests", Waiting: "dynamo_frontend_queued_requests",
			Generated: "dynamo_frontend_output_tokens_total", Slots: "dynamo_frontend_model_max_num_seqs", ModelLabel: "model",
		},
		Salted: []string{"/v1/chat/completions", "/v1/completions", "/v1/messages", "/v1/responses"}, SaltHeader: dynamoTenant,
	},
	{Name: SGLangRouter, Router: listingRouter(Generic, SGLang), HealthPath: readinessPath, SendsEveryToken: true},
	Engine{Name: VLLMRouter, Router: listingRouter(VLLM), HealthPath: readinessPath}.fronting(vllm),
}

// /health stays 200 while the engine is asleep or frozen. The sleep gauge reveals the first, and a canary the second.
// /health_generate would take 20 s to do so, and fails on healthy workers of some platforms.
var vllm = Engine{
	Name: VLLM, Owners: []string{"vllm", "vllm-frontend-rs"}, SendsFinishReasons: true,
	HealthPath: "/health", SendsEveryToken: true,
	Metrics: Metrics{
		Path: "/metrics", Running: "vllm:num_requests_running", Waiting: "vllm:num_requests_waiting", KVCache: "vllm:kv_cache_usage_perc",
		Sleep: "vllm:engine_sleep_state", AwakeSeries: Label{"sleep_state", "awake"}, Generated: "vllm:generation_tokens_total",
		CacheQueries: "vllm:prefix_cache_queries_total", CacheHits: "vllm:prefix_cache_hits_total",
		CacheConfig: "vllm:cache_config_info", Offload: "vllm:external_prefix_cache_queries_total",
		OffloadHits: "vllm:external_prefix_cache_hits_total", RankLabel: "engine",
	},
	Chat:       Generation{Continues: Always, Unlimited: true},
	Completion: Generation{Continues: Always},
	Messages:   Generation{Continues: Never}, // it answers a final assistant message
	Responses:  Generation{Continues: Always, Unlimited: true, HidesAborts: true},
	Usage:      UsageContinuous,
	Salted:     []string{"/"}, // a route that does not know a field ignores it
}

var llamaCPP = Engine{
	Name: LlamaCPP, Owners: []string{"llamacpp"}, SendsFinishReasons: true,
	HealthPath: "/health", SendsEveryToken: true,
	InfoPath: "/props", Overflow: llamaOverflow,
	Metrics:    Metrics{Path: "/metrics", Running: "llamacpp:requests_processing", Waiting: "llamacpp:requests_deferred", Generated: "llamacpp:n_decode_total"},
	NeedsQuiet: true, ScrapesWake: true,
	Chat:       Generation{Continues: Always, Unlimited: true},
	Completion: Generation{Continues: Always, Unlimited: true},
	Messages:   Generation{Continues: Always},
	Responses:  Generation{Continues: Always, Unlimited: true},
	Usage:      UsageInTimings,

	ContinuesReasoning: true,
}

// fronting completes the row of a router that passes requests to its workers unchanged.
func (e Engine) fronting(worker Engine) Engine {
	e.Chat = worker.Chat
	e.Completion = worker.Completion
	e.Messages = worker.Messages
	e.Responses = worker.Responses
	e.ContinuesReasoning = worker.ContinuesReasoning
	e.SendsEveryToken = worker.SendsEveryToken
	e.SendsFinishReasons = worker.SendsFinishReasons
	e.Usage = worker.Usage
	e.Salted = worker.Salted
	return e
}

// Named returns the engine with the given name, or the zero Engine.
func Named(name string) Engine { return *Traits(name) }

// Traits is like [Named], but saves copying the row, which the caller must not change.
func Traits(name string) *Engine {
	if worker, ok := strings.CutPrefix(name, llmdPrefix); ok {
		return new(Named(LLMD).withWorkers(Named(worker)))
	}
	if inner, ok := strings.CutPrefix(name, nimPrefix); ok {
		return new(nimAround(Named(inner)))
	}
	for i := range engines {
		if engines[i].Name == name {
			return &engines[i]
		}
	}
	return &noEngine
}

var noEngine Engine

// Statable returns the names of the engines that an operator can state. A router is of no use without the pages by which
// it is detected.
func Statable() (names []string) {
	for i := range engines {
		if engines[i].Router == nil {
			names = append(names, engines[i].Name)
		}
	}
	return names
}

// MayBeInterrupted reports whether a request for the model list, or a canary, might end a running request. That must be
// assumed of an unknown server.
func (e Engine) MayBeInterrupted() bool { return e.ProbesInterrupt || e.Name == Generic }

// Candidates returns the other engines that a server may be if its model list names e, but it lacks e's health path.
func (e Engine) Candidates() (all []Engine) {
	for _, other := range engines {
		mayListAsE := other.Wraps || e.HealthPath == ""
		if other.KnownByHealthPath && mayListAsE {
			all = append(all, other)
		}
	}
	return all
}
