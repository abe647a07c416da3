package agent

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

// cacheTraits describes a server with a prefix cache.
type cacheTraits struct {
	owner string // owned_by in its model list
	// ignoresOn begins the paths on which it accepts the salt without obeying it. "-" is none.
	ignoresOn string
	refuses   bool          // the salt, as old releases of TensorRT-LLM do
	isSilent  bool          // it omits the cached tokens
	isOff     bool          // it caches nothing, and reports that
	checkTime time.Duration // of each of the gateway's own requests
}

// saltingEngine serves the model m. A word is a token, and its cache has blocks of 16.
type saltingEngine struct {
	cacheTraits
	mu      sync.Mutex
	blocks  map[string]bool
	headers []http.Header // of the clients' requests
	salts   []string      // likewise, with "" for none
	hits    int64         // of the latest
	checks  int           // requests of the gateway's own
	stored  string        // the latest background response
}

func newSaltingEngine(traits cacheTraits) *saltingEngine {
	traits.ignoresOn = cmp.Or(traits.ignoresOn, "-")
	return &saltingEngine{cacheTraits: traits, blocks: map[string]bool{}}
}

func (e *saltingEngine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	switch {
	case r.Method == http.MethodPost:
		e.generate(w, r)
	case r.URL.Path == "/health" && e.owner == "nvidia":
		fmt.Fprint(w, `{"endpoints":[],"instances":[{"endpoint":"generate","instance_id":1}]}`)
	case r.URL.Path == "/health", r.URL.Path == "/ready":
	case r.URL.Path == "/v1/responses/resp_1":
		fmt.Fprint(w, e.snapshot().stored)
	case r.URL.Path == "/v1/models":
		fmt.Fprintf(w, `{"data":[{"id":"m","owned_by":%q}]}`, e.owner)
	default:
		http.NotFound(w, r)
	}
}

// read caches a text, and returns its tokens and how many of them were cached before.
func (e *saltingEngine) read(salt, text string) (input, cached int64) {
	words := strings.Fields(text)
	for end := 16; end < len(words) && !e.isOff; end += 16 {
		key := salt + " " + strings.Join(words[:end], " ")
		if e.blocks[key] {
			cached = int64(end)
		}
		e.blocks[key] = true
	}
	return int64(len(words)), cached
}

func (e *saltingEngine) generate(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Salt               string `json:"cache_salt"`
		Stream, Background bool
		Prompt, Input      string
		Messages           []struct{ Content string }
	}
	body, _ := io.ReadAll(r.Body)
	err := json.Unmarshal(body, &request)
	text, salt := request.Prompt+request.Input, request.Salt
	for _, m := range request.Messages {
		text += m.Content
	}
	if e.owner == "nvidia" {
		salt = r.Header.Get("X-Tenant-Id")
	}
	isCheck := strings.HasSuffix(text, " the the")
	if isCheck && !sleepUnlessDone(r.Context(), e.checkTime) {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if !isCheck {
		e.salts, e.headers = append(e.salts, salt), append(e.headers, r.Header)
	}
	if err != nil || strings.Count(string(body), `"cache_salt"`) > 1 || e.refuses && salt != "" {
		http.Error(w, `{"message":"cache_salt: Extra inputs are not permitted"}`, http.StatusBadRequest)
		return
	}
	if strings.HasPrefix(r.URL.Path, e.ignoresOn) {
		salt = ""
	}
	input, cached := e.read(salt, text)
	if isCheck {
		e.checks++
	} else {
		e.hits = cached
	}
	if e.isSilent {
		cached = 0
	}
	if request.Background {
		e.stored = e.response(r.URL.Path, false, input, cached)
		fmt.Fprint(w, `{"id":"resp_1","status":"queued","usage":null}`)
		return
	}
	if request.Stream {
		w.Header().Set("Content-Type", "text/event-stream")
	}
	fmt.Fprint(w, e.response(r.URL.Path, request.Stream, input, cached))
}

// response omits the cached tokens after a miss where the API allows that, as SGLang does.
func (e *saltingEngine) response(path string, streams bool, input, cached int64) string {
	optional := func(format string) string {
		if cached == 0 && !e.isOff {
			return ""
		}
		return fmt.Sprintf(format, cached)
	}
	event := func(kind, members string) string {
		return fmt.Sprintf("event: %s\ndata: {\"type\":%[1]q%s}\n\n", kind, members)
	}
	switch path {
	case "/v1/messages":
		usage := fmt.Sprintf(`"usage":{"input_tokens":%d,%s"output_tokens":1}`, input-cached, optional(`"cache_read_input_tokens":%d,`))
		if !streams {
			return `{"type":"message","content":[],"stop_reason":"end_turn",` + usage + `}`
		}
		return event("message_start", `,"message":{"content":[],`+usage+`}`) +
			event("message_delta", `,"delta":{"stop_reason":"end_turn"},`+usage) + event("message_stop", "")
	case "/v1/responses":
		const format = `{"status":"completed","output":[],"usage":{"input_tokens":%d,"input_tokens_details":{"cached_tokens":%d},"output_tokens":1}}`
		if !streams {
			return fmt.Sprintf(format, input, cached)
		}
		return event("response.completed", `,"response":`+fmt.Sprintf(format, input, cached))
	}
	const choices = `[{"index":0,"text":"a","delta":{"content":"a"},"finish_reason":"stop"}]`
	usage := fmt.Sprintf(`{"prompt_tokens":%d,%s"completion_tokens":1}`, input, optional(`"prompt_tokens_details":{"cached_tokens":%d},`))
	if !streams {
		return fmt.Sprintf(`{"choices":%s,"usage":%s}`, choices, usage)
	}
	return fmt.Sprintf("data: {\"choices\":%s}\n\ndata: {\"choices\":[],\"usage\":%s}\n\ndata: [DONE]\n\n", choices, usage)
}

// snapshot returns a copy of what the engine has seen.
func (e *saltingEngine) snapshot() *saltingEngine {
	e.mu.Lock()
	defer e.mu.Unlock()
	return &saltingEngine{headers: e.headers, salts: e.salts, hits: e.hits, checks: e.checks, stored: e.stored}
}
