package gateway_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

func tenantEngines(t *testing.T, controls ...string) *engines {
	e := newEngines(t, gateway.Policy{Controls: controls},
		keyring.Key{ID: "any"}, keyring.Key{ID: "high", Class: core.ClassHigh},
		keyring.Key{ID: "listed", Models: []core.ModelName{"v1", "own"}})
	e.gateway = gateway.New(gateway.Options{Forward: e, Policy: e.policy, HashPrompts: true, Generates: func(core.ModelName) bool { return true }})
	return e
}

func TestControlsAreDropped(t *testing.T) {
	e, open := tenantEngines(t, "id_slot"), newEngines(t, gateway.Policy{})
	large := strings.Repeat("x ", 1<<20)
	for _, c := range []struct{ key, body, want string }{
		{"any", `{"rid":"1","model":"v1"}`, `{"model":"v1"}`},
		{"any", `{ "r\u0069d" : ["1"] , "priority":-5, "model":"v1", "api_base":"x" }`, `{ "model":"v1"}`},
		{"any", `{"model":"v1","rid":"1","prompt":"` + large + `"}`, `{"model":"v1","prompt":"` + large + `"}`},
		{"any", `{"model":"v1","nvext":{"dp_rank":1,"agent_hints":{"priority":9},"top_k":1}}`, `{"model":"v1","nvext":{"agent_hints":{},"top_k":1}}`},
		{"any", `{"model":"v1","extra_body":{"model":"v2","stream":true,"top_k":1}}`, `{"model":"v1","extra_body":{"top_k":1}}`},
		{"any", `{"model":"v1","extra_body":{"model":null,"max_tokens":null}}`, `{"model":"v1","extra_body":{}}`},
		{"any", `{"model":"v1","extra_body":"{\"model\":\"v2\"}"}`, `{"model":"v1"}`},
		{"high", `{"model":"v1","priority":-5,"rid":"1"}`, `{"model":"v1","priority":-5}`},
		{"any", `{"model":"v1","id_slot":1,"Top_K":1,"x":1,"x":2,"metadata":{"rid":1,"Model":2}}`, ""},
	} {
		if c.want == "" {
			c.want = c.body
		}
		if got := e.served(c.key, "POST /v1/completions", c.body); got != "v1" || e.last != "/v1/completions "+c.want {
			t.Errorf("%.100s: got %s, forwarded %.100s", c.body, got, e.last)
		}
		if open.served("", "POST /v1/completions", c.body); open.last != "/v1/completions "+c.body {
			t.Errorf("%.100s: without keys, forwarded %.100s", c.body, open.last)
		}
	}
	const inputs = `{"PROMPT":"a","request_id":"1","priority":2}`
	if e.served("listed", "POST /v2/models/v1/generate", inputs); !strings.HasSuffix(e.last, inputs) {
		t.Errorf("the inputs of a Triton model became %s", e.last)
	}
}

func TestUnambiguousBodyIsServed(t *testing.T) {
	e := tenantEngines(t)
	for _, size := range []int{1, 3 << 20} {
		tools := `"tools":["` + strings.Repeat("x", size) + `"]`
		got := e.served("listed", "POST /v1/completions", `{"Model":"v1",`+tools+`,"RID":"1",`+tools+`,"Max_Tokens":5}`)
		if got != "v1" || e.last != `/v1/completions {"model":"v1",`+tools+`,"max_tokens":5}` {
			t.Errorf("got %s, forwarded %.100s", got, e.last)
		}
	}
	if got := e.served("listed", "POST /v1/completions", `{"Model":"v2"}`); got != "403" {
		t.Errorf("a model that the key may not use: got %s", got)
	}
}

func TestEveryWayToNameAModelIsChecked(t *testing.T) {
	const chat, generate, infer = "/v1/chat/completions", "/v2/models/v1/generate", "/v2/models/v1/infer"
	e, schema := tenantEngines(t), strings.Repeat("x", 5000)
	for _, c := range []struct{ key, path, fields, want string }{
		{"listed", chat, `"Model":"v2"`, "400"},
		{"listed", chat, `"stream":false,"\u017ftream":true`, "400"},
		{"listed", chat, `"max_tokens":5,"max_to\u212aens":9000`, "400"},
		{"listed", chat, `"max_tokens":5,"max_tokens":null`, "400"},
		{"listed", chat, `"messages":[],"MESSAGES":[1]`, "400"},
		{"listed", chat, `"Lora_Path":"other"`, "403"},
		{"listed", chat, `"Extra_Body":{"Model":"v2"}`, "400"},
		{"listed", chat, `"n":100.` + strings.Repeat("0", 300), "400"},
		{"listed", chat, strings.Repeat(`"extra_body":{`, 5) + "}}}}}", "400"},
		{"listed", chat + "?model=v2", `"n":1`, "400"},
		{"listed", chat + "?model=v1&beta=true", `"n":1`, "v1"},
		{"listed", chat, `"extra_body":{"lora_path":"other"}`, "403"},
		{"listed", chat, `"lora":[{"id":0,"scale":1}]`, "403"},
		{"listed", chat, `"lora_request":{"lora_name":"own","lora_path":"/other"}`, "403"},
		{"listed", chat, `"lora":[ ],"lora_request":null`, "v1"},
		{"any", chat, `"lora":[{"id":0,"scale":1}]`, "v1"},
		{"listed", generate, `"lora_name":"other"`, "403"},
		{"listed", generate, `"parameters":{"lora_name":"other"}`, "403"},
		{"listed", generate, `"parameters":{"lora_name":"own"}`, "v1"},
		{"listed", generate, `"sampling_parameters":["{\"a\":\"` + schema + `\",\"lora_name\":\"other\"}"]`, "403"},
		{"listed", generate, `"sampling_parameters":"{\"a\":\"` + schema + `\",\"lora_name\":\"own\"}"`, "v1"},
		{"listed", generate, `"lora_task_id":3`, "403"},
		{"listed", generate, `"n":1.` + strings.Repeat("0", 300) + `,"lora_name":"other"`, "400"},
		{"listed", infer, `"inputs":[{"data":[null],"name":"lora\u005ftask_id"}]`, "403"},
		{"listed", infer, `"inputs":[{"name":"text_input","data":["lora_task_id"]}]`, "v1"},
	} {
		if got := e.served(c.key, "POST "+c.path, `{"model":"v1",`+c.fields+`}`); got != c.want {
			t.Errorf("key %s, %s with %.70s: got %s, want %s", c.key, c.path, c.fields, got, c.want)
		}
	}
	for names, want := range map[string]int{"Model": 400, "stream stream": 400, "lora_path": 403, "fallbacks[]": 403, "include[] include[] prompt": 200} {
		form := "--b\r\nContent-Disposition: form-data; name=model\r\n\r\nv1\r\n"
		for name := range strings.FieldsSeq(names) {
			form += "--b\r\nContent-Disposition: form-data; name=\"" + name + "\"\r\n\r\nv2\r\n"
		}
		if w := e.send("listed", "POST /v1/audio/transcriptions", form+"--b--\r\n", "Content-Type", "multipart/form-data; boundary=b"); w.Code != want {
			t.Errorf("a form with %s: got %d, want %d", names, w.Code, want)
		}
	}
}

func TestEngineReadsOnlyTheJSONBody(t *testing.T) {
	g, got := newLimitedGateway(t, quota.Limits{}), ""
	g.pod = func(_ http.ResponseWriter, r *http.Request) {
		got = r.Header.Get("Content-Type") + " " + r.URL.RawQuery
	}
	r := postOf("/v1/completions?Model=large&stream=true&api-version=1", `"prompt":"&model=large&"`)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if g.send(r); got != "application/json api-version=1" {
		t.Errorf("the pod got %q", got)
	}
}

func TestTokenizingIsUnderTheKeysLimits(t *testing.T) {
	for _, path := range []string{"/tokenize", "/detokenize", "/v1/messages/count_tokens", "/v1/responses/input_tokens"} {
		g := newLimitedGateway(t, quota.Limits{RequestsPerMinute: 1})
		expectResponse(t, g.send(postOf(path, `"prompt":"a"`)), 200)
		expectResponse(t, g.send(postOf(path, `"prompt":"a"`)), 429)
		expectResponse(t, g.send(httptest.NewRequest(http.MethodGet, "/v2/models/llama/ready", nil)), 200)
	}
}

// A conversation's next turn must match the whole of the previous one, although its tools follow its messages.
func TestSizeAndHashesCoverAllText(t *testing.T) {
	e, text := tenantEngines(t), `"`+strings.Repeat("ab c", 5000)+`"`
	for _, field := range []string{"tools", "documents", "system", "instructions"} {
		e.reqs = nil
		for _, messages := range []string{`"hi"`, `"hi",` + text} {
			e.served("any", "POST /v1/chat/completions", `{"model":"v1","messages":[`+messages+`],"`+field+`":`+text+`}`)
		}
		first, next := e.reqs[0], e.reqs[1]
		hashed := len(first.Blocks)
		if first.PromptBytes != len(text+`["hi"]`) || prefix.Bytes(hashed+1) <= first.PromptBytes || !slices.Equal(first.Blocks, next.Blocks[:hashed]) {
			t.Errorf("%s: %d bytes, of which %d are hashed", field, first.PromptBytes, prefix.Bytes(hashed))
		}
	}
}

// ollamaPod ignores max_completion_tokens.
type ollamaPod struct{ gateway.Forwarder }

func (ollamaPod) Names() *names.Table {
	return names.Of("", listing.Model{Name: "llama", NeedsMaxTokens: engine.Named(engine.Ollama).NeedsMaxTokens})
}

func TestLimitThatTheEngineIgnoresIsNoLimit(t *testing.T) {
	for field, want := range map[string]int{"max_tokens": 30, "max_completion_tokens": 4} {
		keys, tokens := ring(t, keyring.Key{ID: "team", Limits: quota.Limits{TokensPerMinute: 10_000}})
		g, running := &limitedGateway{token: tokens[0]}, 0
		send := func() { g.send(postOf("/v1/chat/completions", `"`+field+`":5`)) }
		pod := ollamaPod{limitedPod(func(http.ResponseWriter, *http.Request) {
			if running++; running < 30 {
				send()
			}
		})}
		g.Gateway = gateway.New(gateway.Options{Forward: pod, Policy: gateway.Policy{Keys: keys}})
		if send(); running != want {
			t.Errorf("%s: %d ran at once, want %d", field, running, want)
		}
	}
}

func TestRequestNamesItsChoicesAndMedia(t *testing.T) {
	e := tenantEngines(t)
	e.served("any", "POST /v1/completions", `{"model":"v1","prompt":["a","b"],"n":4}`)
	e.served("any", "POST /v1/chat/completions", `{"model":"v1","messages":[{"content":[{"image_url":{"url":"http://a.test/b"}}]}]}`)
	if several, image := e.reqs[0], e.reqs[1]; several.ExtraChoices != 7 || several.HasMedia || image.ExtraChoices != 0 || !image.HasMedia {
		t.Errorf("the requests are %+v and %+v", several.Request, image.Request)
	}
}
