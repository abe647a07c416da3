package gateway_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
)

// engines is a gateway whose Forwarder imitates pods of the models v1, v2 and small, with stored responses.
type engines struct {
	gatewaytest.NoPods
	lastOrigin string
	t          *testing.T
	gateway    *gateway.Gateway
	policy     gateway.Policy
	tokens     map[string]string         // by key ID
	refuse     map[core.ModelName]string // the Rhumb-Reason with which a model refuses requests
	stored     map[string]string         // "MODEL ID" to the previous response's ID
	reqs       []core.Query
	last       string // path and body of the last forwarded request
}

func newEngines(t *testing.T, policy gateway.Policy, keys ...keyring.Key) *engines {
	e := &engines{t: t, policy: policy, tokens: map[string]string{}, refuse: map[core.ModelName]string{}, stored: map[string]string{}}
	if len(keys) > 0 {
		var tokens []string
		e.policy.Keys, tokens = ring(t, keys...)
		for i, k := range keys {
			e.tokens[k.ID] = tokens[i]
		}
	}
	e.restart()
	return e
}

// restart replaces the gateway by one that remembers nothing, like another agent of the region.
func (e *engines) restart() {
	models := []core.ModelName{"small", "v1", "v2"}
	e.gateway = gateway.New(gateway.Options{
		Forward: gatewaytest.WithModels(e, "eu", models...), Region: "eu", Policy: e.policy, Models: func() []core.ModelName { return models },
	})
}

func (e *engines) setRoutes(routes ...names.Route) {
	e.policy.Routes = routes
	e.gateway.SetPolicy(e.policy)
}

func (e *engines) Forward(w http.ResponseWriter, r *http.Request, req *core.Query) {
	body, _ := io.ReadAll(r.Body)
	e.reqs, e.last = append(e.reqs, *req), r.URL.Path+" "+string(body)
	e.lastOrigin = r.Header.Get("Origin")
	w.Header().Set("Access-Control-Allow-Origin", "*")
	if reason := e.refuse[req.Model]; reason != "" {
		w.Header().Set("Rhumb-Reason", reason)
		http.Error(w, "refused", http.StatusServiceUnavailable)
		return
	}
	if req.State.Kind != core.StateResponse {
		_, _ = io.WriteString(w, "{}")
		return
	}
	id := req.State.ID
	previous, known := e.stored[string(req.Model)+" "+id]
	if id != "" && (!known || !strings.Contains(e.last, id)) {
		http.NotFound(w, r)
		return
	}
	if req.State.Creates {
		id, previous = fmt.Sprint("resp_engine", len(e.stored)), id
		e.stored[string(req.Model)+" "+id] = previous
	}
	text, _ := json.Marshal(response{ID: id, Previous: previous})
	if req.Streams {
		text = fmt.Appendf(nil, "event: response.completed\ndata: {\"response\":%s}\n\n", text)
	}
	w.Header().Set("Content-Length", fmt.Sprint(len(text)))
	_, _ = w.Write(text)
}

type response struct {
	ID       string `json:"id"`
	Previous string `json:"previous_response_id,omitempty"`
}

// send makes a request with a key. request is a method and a path.
func (e *engines) send(key, request, body string, headers ...string) *httptest.ResponseRecorder {
	method, path, _ := strings.Cut(request, " ")
	r, w := httptest.NewRequestWithContext(e.t.Context(), method, path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("X-Api-Key", e.tokens[key])
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	e.gateway.ServeHTTP(w, r)
	return w
}

// served returns the model that served a request, or the status of an error.
func (e *engines) served(key, request, body string) string {
	if w := e.send(key, request, body); w.Code != http.StatusOK {
		return fmt.Sprint(w.Code)
	}
	return string(e.reqs[len(e.reqs)-1].Model)
}

// respond makes a request to the Responses API that must succeed.
func (e *engines) respond(key, request, body string) (r response) {
	e.t.Helper()
	w := e.send(key, request, body)
	text := w.Body.String()
	if _, event, ok := strings.Cut(text, `{"response":`); ok {
		text = strings.TrimSuffix(event, "}\n\n")
	}
	length := cmp.Or(w.Header().Get("Content-Length"), fmt.Sprint(w.Body.Len()))
	if err := json.Unmarshal([]byte(text), &r); err != nil || w.Code != http.StatusOK || length != fmt.Sprint(w.Body.Len()) {
		e.t.Fatalf("%s %s: %d %v %s", request, body, w.Code, w.Header(), w.Body)
	}
	return r
}

func split(name core.ModelName, v1, v2 int) names.Route {
	return names.Route{Name: name, Targets: []names.Target{{Model: "v1", Weight: v1}, {Model: "v2", Weight: v2}}}
}

func keyFor(id string, models ...core.ModelName) keyring.Key {
	return keyring.Key{ID: id, Models: models}
}

const postChat = "POST /v1/chat/completions"

func TestAliasIsReplacedInPathAndBody(t *testing.T) {
	e := newEngines(t, gateway.Policy{Routes: []names.Route{{Name: "chat", Targets: []names.Target{{Model: "v1", Version: 3, Weight: 1}}}}})
	form := func(model string) string {
		return "--b\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\n" + model + "\r\n--b--\r\n"
	}
	large := strings.Repeat("x", 2<<20) // stored in a file
	for _, tt := range []struct {
		request, body, want string
		headers             []string
	}{
		{postChat, `{"user":"chat", "mod\u0065l": "chat"}`, `/v1/chat/completions {"user":"chat", "mod\u0065l": "v1"}`, nil},
		{"POST /v1/embeddings", `{"input":"` + large + `","model":"chat"}`, `/v1/embeddings {"input":"` + large + `","model":"v1"}`, nil},
		{"POST /tokenize", `{}`, `/tokenize {}`, []string{"Rhumb-Model", "chat"}},
		{"POST /v1/audio/transcriptions", form("chat"), "/v1/audio/transcriptions " + form("v1"), []string{"Content-Type", "multipart/form-data; boundary=b"}},
		{"POST /v2/models/chat/generate", `{"model":"chat"}`, `/v2/models/v1/versions/3/generate {"model":"chat"}`, nil},
		{"GET /v2/models/chat/versions/1/config", "", "/v2/models/v1/versions/1/config ", nil},
	} {
		if w := e.send("", tt.request, tt.body, tt.headers...); e.last != tt.want || w.Header().Get("Rhumb-Model") != "v1" {
			t.Errorf("%s: %d %v; forwarded %.200q, want %.200q", tt.request, w.Code, w.Header(), e.last, tt.want)
		}
	}
}

func TestKeyRestrictionsHoldThroughRoutes(t *testing.T) {
	chat := split("chat", 1, 0)
	chat.Fallback = "small"
	eu := keyring.Key{ID: "eu", Regions: []core.RegionID{"eu"}}
	e := newEngines(t, gateway.Policy{Routes: []names.Route{chat, split("v1", 1, 1<<30)}},
		keyFor("alias", "chat"), keyFor("both", "chat", "small"), keyFor("v1", "v1"), keyFor("v2", "v2"), keyFor("small", "small"), eu)
	for _, tt := range []struct{ key, model, healthy, v1Down, listed string }{
		{"alias", "chat", "v1", "503", "chat"},
		{"alias", "v1", "403", "403", "chat"},
		{"both", "chat", "v1", "small", "small chat"},
		{"v1", "chat", "v1", "503", "chat v1"},
		{"v1", "v1", "v1", "503", "chat v1"}, // the split of its own name does not widen the key
		{"v2", "chat", "403", "403", "v2 v1"},
		{"small", "chat", "403", "403", "small"},
		{"eu", "chat", "v1", "small", "small v2 chat v1"},
	} {
		for reason, want := range map[string]string{"": tt.healthy, "no-pod": tt.v1Down} {
			e.refuse["v1"] = reason
			openAI, triton := e.served(tt.key, postChat, `{"model":"`+tt.model+`"}`), e.served(tt.key, "POST /v2/models/"+tt.model+"/generate", "{}")
			if openAI != want || triton != want {
				t.Errorf("key %s, model %s, v1 refusing with %q: got %s and %s, want %s", tt.key, tt.model, reason, openAI, triton, want)
			}
		}
		var list struct{ Data []struct{ ID string } }
		_ = json.Unmarshal(e.send(tt.key, "GET /v1/models", "").Body.Bytes(), &list)
		if got := strings.NewReplacer("{", "", "}", "").Replace(fmt.Sprint(list.Data)); got != "["+tt.listed+"]" {
			t.Errorf("key %s lists %s, want [%s]", tt.key, got, tt.listed)
		}
	}
	for _, req := range e.reqs {
		if req.Key == "eu" && !slices.Equal(req.AllowedRegions, eu.Regions) {
			t.Errorf("the request for %s may go to the regions %v", req.Model, req.AllowedRegions)
		}
	}
	if w := e.send("alias", "GET /v1/models/chat", ""); !strings.Contains(w.Body.String(), `"id":"chat"`) {
		t.Errorf("GET /v1/models/chat: %d %s", w.Code, w.Body)
	}
}

func TestWhenToFallBack(t *testing.T) {
	e := newEngines(t, gateway.Policy{Routes: []names.Route{
		{Name: "v1", Targets: []names.Target{{Model: "v1", Weight: 1}}, Fallback: "small", FallbackWait: time.Second},
	}})
	for _, tt := range []struct{ reason, request, body, want string }{
		{"queue-timeout", postChat, `{"model":"v1"}`, "small"},
		{"queue-full", "POST /v2/models/v1/infer", `{"id":"1"}`, "small"},
		{"pod-lost", postChat, `{"model":"v1"}`, "503"},
		{"no-pod", "POST /v2/models/v1/infer", `{"parameters":{"sequence_id":1}}`, "503"},
		{"no-pod", "POST /v2/models/v1/versions/2/infer", `{}`, "503"},
		{"no-pod", "POST /v1/responses", `{"model":"v1","previous_response_id":"resp_1"}`, "503"},
	} {
		e.refuse["v1"] = tt.reason
		if got := e.served("", tt.request, tt.body); got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
	if first, second := e.reqs[0].MaxWait, e.reqs[1].MaxWait; first != time.Second || second != 0 {
		t.Errorf("the queue timeouts are %v and %v, want 1s and the default", first, second)
	}
	w := e.send("", postChat, `{"model":"v1"}`)
	if e.last != `/v1/chat/completions {"model":"small"}` || w.Header().Get("Rhumb-Model") != "small" || w.Header().Get("Rhumb-Reason") != "" || w.Body.String() != "{}" {
		t.Errorf("forwarded %s; the client got %v %s", e.last, w.Header(), w.Body)
	}
}

// failingEngines is like engines, but a model is down once it has been sent a request that it refuses.
type failingEngines struct {
	*engines
	status      int
	shouldRetry string
	down        map[core.ModelName]bool
}

func (e *failingEngines) IsDown(req core.Query) bool { return e.down[req.Model] }
func (e *failingEngines) ShowDemand(core.Query)      {}

func (e *failingEngines) Forward(w http.ResponseWriter, r *http.Request, req *core.Query) {
	if e.refuse[req.Model] == "" {
		e.engines.Forward(w, r, req)
		return
	}
	e.down[req.Model] = true
	w.Header().Set("Rhumb-Reason", e.refuse[req.Model])
	w.Header().Set("X-Should-Retry", e.shouldRetry)
	w.WriteHeader(e.status)
}

func TestWhenToLeaveATargetThatHasDied(t *testing.T) {
	const chat, infer = `{"model":"chat"}`, "POST /v2/models/chat/infer"
	route := split("chat", 1, 1<<30)
	route.Fallback = "small"
	for _, tt := range []struct {
		status                                        int
		reason, shouldRetry, key, request, body, want string
	}{
		{503, "no-pod", "", "all", postChat, chat, "v1"},
		{503, "no-pod", "", "all", infer, "{}", "v1"},
		{503, "no-pod", "", "narrow", postChat, chat, "small"},
		{503, "no-pod", "", "all", infer, `{"parameters":{"sequence_id":1}}`, "503"},
		{502, "pod-lost", "", "all", postChat, chat, "v1"},
		{502, "pod-lost", "", "narrow", postChat, chat, "502"},
		{502, "pod-lost", "false", "all", postChat, chat, "502"}, // it kills pods
		{502, "pod-lost", "", "all", infer, "{}", "502"},         // it may have had effects
	} {
		e := newEngines(t, gateway.Policy{Routes: []names.Route{route}}, keyFor("all"), keyFor("narrow", "v2", "small"))
		e.refuse["v2"] = tt.reason
		e.gateway = gateway.New(gateway.Options{Forward: &failingEngines{e, tt.status, tt.shouldRetry, map[core.ModelName]bool{}}, Policy: e.policy})
		if got := e.served(tt.key, tt.request, tt.body); got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

func TestSplitKeepsConversationsAndSequencesTogether(t *testing.T) {
	e := newEngines(t, gateway.Policy{})
	shares := map[string]int{}
	for i := range 100 {
		e.setRoutes(split("chat", 1, 1))
		first := e.served("", postChat, fmt.Sprintf(`{"messages":[{"role":"system","content":"9:00"},{"role":"user","content":"q%d"}],"model":"chat"}`, i))
		later := fmt.Sprintf(`{"model":"chat","messages":[{"role":"system","content":"9:01"},{"role":"user","content":[{"type":"text","text":"q%d"}]},`+
			`{"role":"assistant","content":"a"},{"role":"user","content":"more"}]}`, i)
		step := fmt.Sprintf(`{"parameters":{"sequence_id":%d}}`, i+1)
		start := e.served("", "POST /v2/models/chat/infer", strings.Replace(step, "}", `,"sequence_start":true}`, 1))
		shares["chat "+first]++
		shares["sequence "+start]++
		if i%10 == 0 {
			e.restart()
		}
		if e.served("", postChat, later) != first || e.served("", "POST /v2/models/chat/infer", step) != start {
			t.Fatalf("conversation or sequence %d changed its model", i)
		}
		e.setRoutes(split("chat", 0, 1))
		if e.served("", "POST /v2/models/chat/infer", step) != start {
			t.Fatalf("sequence %d changed its model with the weights", i)
		}
	}
	e.setRoutes(split("chat", 1, 1))
	for range 200 { // a model is left out with a probability of 2^-199
		shares["repeated "+e.served("", postChat, `{"model":"chat","messages":[{"role":"user","content":"hi"}]}`)]++
	}
	if len(shares) != 6 || shares["chat v1"] < 35 || shares["chat v2"] < 35 {
		t.Errorf("an even split gave %v", shares)
	}
}

func TestStoredResponseBelongsToItsKey(t *testing.T) {
	e := newEngines(t, gateway.Policy{}, keyFor("a"), keyFor("b"))
	first := e.respond("a", "POST /v1/responses", `{"model":"v2","stream":true}`)
	e.restart()
	second := e.respond("a", "POST /v1/responses", `{"model":"v2","previous_response_id":"`+first.ID+`"}`)
	if got := e.respond("a", "GET /v1/responses/"+second.ID, ""); got != second || got.Previous != first.ID || strings.Contains(fmt.Sprint(got), "engine") {
		t.Errorf("got %+v, want %+v after %+v, and no ID of the engine", got, second, first)
	}
	forwarded := len(e.reqs)
	for key, id := range map[string]string{"b": first.ID, "a": "resp_engine0"} {
		for request, body := range map[string]string{
			"GET /v1/responses/" + id: "", "DELETE /v1/responses/" + id: "", "POST /v1/responses/" + id + "/cancel": "", "GET /v1/responses/" + id + "/input_items": "",
			"POST /v1/responses":              `{"model":"v2","previous_response_id":"` + id + `","parameters":{"previous_response_id":""}}`,
			"POST /v1/responses/input_tokens": `{"model":"v2","previous_response_id":"` + id + `"}`,
		} {
			if w := e.send(key, request, body); w.Code != http.StatusNotFound || len(e.reqs) != forwarded {
				t.Fatalf("key %s: %s: %d %s; forwarded %s", key, request, w.Code, w.Body, e.last)
			}
		}
	}
	own := e.respond("b", "POST /v1/responses", `{"model":"v2"}`)
	status := e.served("b", "POST /v1/responses", `{"model":"v2","previous_response_id":"resp_engine0","previous_response_id":"`+own.ID+`"}`)
	if status != "400" || strings.Contains(e.last, "resp_engine0") {
		t.Errorf("a duplicate member carried another key's ID to the pod: %s", e.last)
	}
	e.policy.ShareResponses = true
	e.restart()
	if got := e.respond("b", "GET /v1/responses/resp_engine0", ""); got.ID != "resp_engine0" {
		t.Errorf("with shared responses: got %+v", got)
	}
}

func TestStoredResponseStaysOnItsModel(t *testing.T) {
	for name, keys := range map[string][]keyring.Key{"with keys": {keyFor("a", "chat")}, "without keys": nil} {
		e := newEngines(t, gateway.Policy{Routes: []names.Route{split("chat", 1, 0)}}, keys...)
		id := e.respond("a", "POST /v1/responses", `{"model":"chat"}`).ID
		e.setRoutes(split("chat", 0, 1))
		e.restart()
		for request, body := range map[string]string{"POST /v1/responses": `{"model":"chat","previous_response_id":"` + id + `"}`, "GET /v1/responses/" + id: ""} {
			if got := e.served("a", request, body); got != "v1" {
				t.Errorf("%s: %s: got %s, want v1", name, request, got)
			}
		}
		if got := e.served("a", "POST /v1/responses", `{"model":"chat"}`); got != "v2" {
			t.Errorf("%s: a new response got %s, want v2", name, got)
		}
	}
}

func TestExpiredKey(t *testing.T) {
	e := newEngines(t, gateway.Policy{}, keyring.Key{ID: "old", Expires: time.Unix(1e9, 0)}, keyring.Key{ID: "new", Expires: time.Now().Add(time.Hour)})
	if w := e.send("old", "GET /v1/models", ""); w.Code != http.StatusUnauthorized || !strings.Contains(w.Body.String(), "expired at 2001-09-09T01:46:40Z") {
		t.Errorf("an expired key got %d %s", w.Code, w.Body)
	}
	if _, ok := e.gateway.KeyID(e.tokens["old"]); ok || e.send("new", "GET /v1/models", "").Code != http.StatusOK {
		t.Error("KeyID accepts an expired key, or a key was refused before its expiry")
	}
}

func TestEngineSeesOnlyOriginsThatNobodyHasChecked(t *testing.T) {
	const app, other = "https://app.test", "https://other.test"
	policy := gateway.Policy{Origins: []string{app}}
	keyed, keyless := newEngines(t, policy, keyFor("a")), newEngines(t, policy)
	for _, c := range []struct {
		e            *engines
		origin, want string
	}{{keyed, other, ""}, {keyless, app, ""}, {keyless, other, other}} {
		if w := c.e.send("a", postChat, `{"model":"v1"}`, "Origin", c.origin); w.Code != http.StatusOK || c.e.lastOrigin != c.want {
			t.Errorf("from %s: got %d, and the engine saw %q; want %q", c.origin, w.Code, c.e.lastOrigin, c.want)
		}
	}
}

func TestCORS(t *testing.T) {
	const app, redirected = "https://app.test", "/v1/chat/completions?rhumb_origin=https%3A%2F%2Fapp.test"
	policy := gateway.Policy{Origins: []string{app}}
	keyed, keyless, off := newEngines(t, policy, keyFor("a")), newEngines(t, policy), newEngines(t, gateway.Policy{}, keyFor("a"))
	for _, tt := range []struct {
		e                    *engines
		key, request, origin string
		status               int
		allowed              string
	}{
		{keyed, "", "OPTIONS /v1/chat/completions", app, 204, app},
		{keyed, "", "OPTIONS /v1/chat/completions", "https://other.test", 403, ""},
		{keyed, "", "OPTIONS /v1/chat/completions", "null", 403, ""},
		{keyed, "", "OPTIONS " + redirected, "null", 204, "null"},
		{keyed, "", "OPTIONS " + redirected, "https://other.test", 403, ""},
		{keyless, "", "OPTIONS " + redirected, "null", 403, ""},
		{keyed, "a", postChat, app, 200, app},
		{keyed, "", postChat, app, 401, app},
		{keyed, "a", postChat, "https://other.test", 200, ""}, // the pod's own header is removed
		{off, "", "OPTIONS /v1/chat/completions", app, 403, ""},
		{off, "", "OPTIONS /v1/chat/completions", "null", 403, ""},
		{off, "", "OPTIONS /v1/chat/completions", "chrome-extension://abc", 403, ""},
		{off, "", "OPTIONS /v1/chat/completions", "http://localhost.other.test", 403, ""},
		{off, "", "OPTIONS /v1/chat/completions", "app://obsidian.md", 204, "app://obsidian.md"},
		{off, "a", postChat, "http://localhost:3000", 200, "http://localhost:3000"},
		{keyed, "", "OPTIONS /v1/chat/completions", "app://obsidian.md", 403, ""},
	} {
		w := tt.e.send(tt.key, tt.request, `{"model":"v1"}`, "Origin", tt.origin, "Access-Control-Request-Method", "POST", "Access-Control-Request-Headers", "authorization")
		h := w.Result().Header
		complete := h.Get("Access-Control-Allow-Headers") == "authorization" || strings.Contains(h.Get("Access-Control-Expose-Headers"), "X-Request-Id")
		if w.Code != tt.status || strings.Join(h["Access-Control-Allow-Origin"], ",") != tt.allowed || complete != (tt.allowed != "") {
			t.Errorf("%s from %s: got %d %v, want %d for %q", tt.request, tt.origin, w.Code, h, tt.status, tt.allowed)
		}
	}
}
