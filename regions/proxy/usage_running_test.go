package proxy_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// countingEngine streams five events of eight tokens for each choice, as vLLM or llama.cpp does, and reports
// 100 tokens for each prompt. With the header Test-Pod, it then waits for the client to leave.
func countingEngine(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q := struct {
			N       int
			Prompt  any
			Timings bool `json:"timings_per_token"`
			Options struct {
				Usage   bool `json:"include_usage"`
				Running bool `json:"continuous_usage_stats"`
			} `json:"stream_options"`
		}{N: 1}
		_ = json.NewDecoder(r.Body).Decode(&q)
		_, _ = io.Copy(io.Discard, r.Body)
		list, _ := q.Prompt.([]any)
		prompts, llama := max(1, len(list)), name == engine.LlamaCPP
		send := func(choice, step int, text, finish string) {
			counts := ""
			switch {
			case llama && (q.Timings || finish != "null"):
				counts = fmt.Sprintf(`,"timings":{"prompt_n":100,"prompt_ms":%d.5,"predicted_n":%d}`, step, 8*step)
			case !llama && q.Options.Running:
				counts = fmt.Sprintf(`,"usage":{"prompt_tokens":100,"completion_tokens":%d}`, 8*step)
			}
			fmt.Fprintf(w, "data: {\"choices\":[{\"index\":%d,\"text\":%q,\"finish_reason\":%s}]%s}\n\n", choice, text, finish, counts)
		}
		w.Header().Set("Content-Type", "text/event-stream")
		for step := 1; step <= 5; step++ {
			for choice := range prompts * q.N {
				send(choice, step, fmt.Sprint("text", step), "null")
			}
		}
		if r.Header.Get("Test-Pod") != "" {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
			return
		}
		for choice := range prompts * q.N {
			send(choice, 5, "", `"length"`)
		}
		if q.Options.Usage {
			fmt.Fprintf(w, "data: {\"choices\":[],\"usage\":{\"prompt_tokens\":%d,\"completion_tokens\":%d}}\n\n", 100*prompts, 40*prompts*q.N)
		}
		_, _ = io.WriteString(w, "data: [DONE]\n\n")
	}
}

func TestRunningCountsAreExactAndInvisible(t *testing.T) {
	for _, name := range []string{engine.VLLM, engine.LlamaCPP} {
		pod := startPod(t, countingEngine(name))
		local, peer := newRecordingRig(t, name, nil, pod), newRecordingRig(t, name, nil, pod)
		origin := newRecordingRig(t, "", withSpiller(&fakeSpiller{urls: []string{peer.url}, knows: true}))
		for fields, want := range map[string]usage.Tokens{
			`"prompt":"a","stream":true`:                 exact(100, 0, 40),
			`"prompt":"a","stream":"true"`:               exact(100, 0, 40),
			`"prompt":"a","stream":1,"n":3`:              exact(100, 0, 120),
			`"prompt":["a","b"],"stream":true,"n":2`:     exact(200, 0, 160),
			`"prompt":"a","stream":true,"unknown":"key"`: exact(100, 0, 40),
			`"prompt":"a","stream":true,"timings_per_token":true,"stream_options":{"include_usage":true,"continuous_usage_stats":true}`: exact(100, 0, 40),
		} {
			for place, g := range map[string]*recordingRig{"local": local, "spilled": origin} {
				t.Run(name+" "+place+" "+fields, func(t *testing.T) {
					request := `{"model":"llama",` + fields + `}`
					send := func(url, mode string) *http.Response {
						req := newRequest(t, http.MethodPost, url+"/v1/completions", strings.NewReader(request))
						req.Header.Set("Test-Pod", mode)
						res, err := g.client.Do(req)
						if err != nil {
							t.Fatal(err)
						}
						t.Cleanup(func() { _ = res.Body.Close() })
						return res
					}
					check := func(outcome usage.Outcome) {
						if r := g.next(); r.Outcome != outcome || r.Tokens != want {
							t.Errorf("got %s with %+v, want %s with %+v", r.Outcome, r.Tokens, outcome, want)
						}
						if g == origin {
							peer.next()
						}
					}
					direct, _ := io.ReadAll(send("http://"+pod, "").Body)
					if got, _ := io.ReadAll(send(g.url, "").Body); string(got) != string(direct) {
						t.Errorf("the client got\n%s\nbut the pod sends\n%s", got, direct)
					}
					check(usage.Served)

					last := strings.LastIndex(string(direct), "text5")
					res := send(g.url, "waits")
					if _, err := io.ReadFull(res.Body, make([]byte, last)); err != nil {
						t.Fatal(err)
					}
					_ = res.Body.Close()
					check(usage.Abandoned)
				})
			}
		}
	}
}

func TestClientThatAsksForUsageGetsItOnce(t *testing.T) {
	g := newRecordingRig(t, engine.VLLM, nil, startPod(t, countingEngine(engine.VLLM)))
	_, got, _ := g.post("/v1/completions", `{"stream_options":{"include_usage":true},`+streamRequest[1:])
	if strings.Count(got, `"usage"`) != 1 || !strings.Contains(got, `"choices":[],"usage":{`) {
		t.Errorf("the client got %s", got)
	}
	g.want(usage.Served, exact(100, 0, 40))
}

func TestEstimatesCoverTheWholeRequest(t *testing.T) {
	text := `"` + strings.Repeat("ab c", 100)[2:] + `"` // 100 tokens
	const oneChoice = `"usage":{"prompt_tokens":7,"completion_tokens":10},"timings":{"prompt_n":7,"predicted_n":10}}`
	for _, c := range []struct {
		name, path, fields, response string
		want                         usage.Tokens
	}{
		{"tools", "/v1/chat/completions", `"tools":[` + text + `],"messages":` + text, `{}`, estimated(201, 0)},
		{"instructions", "/v1/responses", `"input":` + text + `,"instructions":` + text, `{}`, estimated(200, 0)},
		{"system", "/v1/messages", `"prompt":"","system":` + text + `,"messages":` + text, `{}`, estimated(201, 0)},
		{"documents", "/v1/rerank", `"query":` + text + `,"documents":[` + text + `]`, `{}`, estimated(201, 0)},
		{
			"long events", "/v1/responses", `"stream":true,"input":` + text,
			eventsOf(`{"type":"response.output_text.delta","delta":`+text+`}`, `{"type":"response.output_text.delta","delta":`+text+`}`, `{"type":"response.completed"}`),
			estimated(100, 199),
		},
		{
			"tool calls", "/v1/chat/completions", `"stream":true,"messages":` + text,
			eventsOf(`{"choices":[{"delta":{"tool_calls":[{"function":{"arguments":`+text+`}}]}}]}`, finishChunk, "[DONE]"), estimated(100, 100),
		},
		{"stream that was not asked for", "/v1/chat/completions", `"messages":` + text, eventsOf(tokenChunk, tokenChunk, "[DONE]"), estimated(100, 2)},
		{
			"llama.cpp's samples", "/v1/completions", `"n":3,"prompt":` + text,
			`{"choices":[{"text":"abcd","finish_reason":"length"},{"text":"abcdefgh","finish_reason":"length"},{"text":"ab","finish_reason":"stop"}],` + oneChoice,
			estimated(7, 25),
		},
		{"llama.cpp's prompts", "/v1/completions", `"prompt":[` + text + `,` + text + `]`, `{"choices":[{"text":"ab"},{"text":"abcd"}],` + oneChoice, estimated(201, 30)},
		{"total of all samples", "/v1/completions", `"n":2,"prompt":"a"`, `{"choices":[{"text":"ab"},{"text":"ab"}],"usage":{"prompt_tokens":7,"completion_tokens":10}}`, exact(7, 0, 10)},
		{
			"total in the last choice", "/v1/completions", `"stream":true,"n":2,"prompt":"a"`,
			eventsOf(`{"choices":[{"index":0,"text":"a"}]}`, `{"choices":[{"index":1,"text":"b"}],"usage":{"prompt_tokens":7,"completion_tokens":2}}`, "[DONE]"), exact(7, 0, 2),
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newRecordingRig(t, engine.Generic, nil, startPod(t, respondWith(c.response)))
			_, _, _ = g.post(c.path, `{"model":"llama",`+c.fields+`}`)
			g.want(usage.Served, c.want)
		})
	}
}

func TestFingerprintSurvivesAskingForUsage(t *testing.T) {
	const (
		fingerprint = `,"system_fingerprint":"vllm-1"}`
		usageChunk  = `{"choices":[],"usage":{"prompt_tokens":3,"completion_tokens":1}`
	)
	stamped := strings.TrimSuffix(finishChunk, "}") + fingerprint
	for name, c := range map[string]struct{ pod, want string }{
		"in the usage chunk": {eventsOf(tokenChunk, finishChunk, usageChunk+fingerprint, "[DONE]"), eventsOf(tokenChunk, stamped, "[DONE]")},
		"in every chunk":     {eventsOf(tokenChunk, stamped, usageChunk+fingerprint, "[DONE]"), eventsOf(tokenChunk, stamped, "[DONE]")},
		"none":               {eventsOf(tokenChunk, finishChunk, usageChunk+"}", "[DONE]"), eventsOf(tokenChunk, finishChunk, "[DONE]")},
		"no usage chunk":     {eventsOf(tokenChunk, finishChunk, "[DONE]"), eventsOf(tokenChunk, finishChunk, "[DONE]")},
		"cut after the last": {eventsOf(tokenChunk, finishChunk), eventsOf(tokenChunk, finishChunk, "[DONE]")},
	} {
		g := newRecordingRig(t, engine.VLLM, nil, startPod(t, func(w http.ResponseWriter, r *http.Request) {
			if respondWith(c.pod)(w, r); !strings.Contains(c.pod, "[DONE]") {
				_ = http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler)
			}
		}))
		if _, got, err := g.post("/v1/chat/completions", `{"model":"llama","messages":[{"role":"user","content":"a"}],"stream":true}`); got != c.want {
			t.Errorf("%s: got %q (%v), want %q", name, got, err, c.want)
		}
	}
}
