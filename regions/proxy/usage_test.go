package proxy_test

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// recordingRig is a rig with a gateway in front, whose records a test can read.
type recordingRig struct {
	*rig
	gateway *gateway.Gateway
	records chan usage.Record
}

// newRecordingRig starts a gateway and a proxy in front of pods that run the named engine.
func newRecordingRig(t *testing.T, name string, tune func(*options), pods ...string) *recordingRig {
	t.Helper()
	g := &recordingRig{records: make(chan usage.Record, 16)}
	g.rig = newRig(t, func(o *options) {
		o.AskUsage, o.Engine = true, func(core.PodID) string { return name }
		if tune != nil {
			tune(o)
		}
	}, pods...)
	g.setFingerprints(len(pods))
	o := gateway.DefaultOptions(gatewaytest.Through(g.proxy))
	o.Record = func(r *usage.Record) { g.records <- *r }
	o.HashPrompts = true
	o.Generates = func(core.ModelName) bool { return true }
	o.VerifySpill = func(*http.Request, time.Time) (core.SpilledIn, error) {
		return core.SpilledIn{From: "here", Model: llama}, nil
	}
	l := listen(t)
	g.gateway = gateway.New(o)
	t.Cleanup(g.gateway.Close)
	gatewaytest.Serve(t, gateway.NewServer(g.gateway, gateway.DefaultHeadLimits(), slog.New(slog.DiscardHandler)), l)
	g.url, g.addr = "http://"+l.Addr().String(), l.Addr().String()
	return g
}

func (g *recordingRig) next() usage.Record {
	g.tb.Helper()
	select {
	case r := <-g.records:
		return r
	case <-time.After(patience):
		g.tb.Fatal("no record was written")
		return usage.Record{}
	}
}

// want checks the outcome and the tokens of the next record, and returns it.
func (g *recordingRig) want(outcome usage.Outcome, tokens usage.Tokens) usage.Record {
	g.tb.Helper()
	r := g.next()
	if r.Outcome != outcome || r.Tokens != tokens {
		g.tb.Errorf("got %s (%s) with %+v, want %s with %+v", r.Outcome, r.Reason, r.Tokens, outcome, tokens)
	}
	return r
}

func exact(input, cached, output int64) usage.Tokens {
	return usage.Tokens{Input: input, Cached: cached, Output: output}
}

func estimated(input, output int64) usage.Tokens {
	return usage.Tokens{Input: input, Output: output, Estimated: true}
}

// eventsOf formats each JSON text as an event.
func eventsOf(data ...string) string { return "data: " + strings.Join(data, "\n\ndata: ") + "\n\n" }

// respondWith returns a pod that sends body, as an event stream if it looks like one.
func respondWith(body string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if strings.HasPrefix(body, "data:") {
			w.Header().Set("Content-Type", "text/event-stream")
		}
		_, _ = io.WriteString(w, body)
	}
}

// These are requests whose prompts have 12 bytes with their quotes, so the estimate is 3 tokens.
const (
	unaryRequest  = `{"model":"llama","prompt":"0123456789"}`
	streamRequest = `{"model":"llama","prompt":"0123456789","stream":true}`
	tritonRequest = `{"text_input":"0123456789"}`
)

const (
	tokenChunk  = `{"choices":[{"delta":{"content":" information"}}]}`
	finishChunk = `{"choices":[{"delta":{},"finish_reason":"stop"}]}`
)

func TestTokensOfEachAPI(t *testing.T) {
	for _, c := range []struct {
		name, path, request, response string
		want                          usage.Tokens
	}{
		{"chat", "/v1/chat/completions", unaryRequest, `{"usage":{"prompt_tokens":9,"completion_tokens":4,"prompt_tokens_details":{"cached_tokens":5}}}`, exact(9, 5, 4)},
		{"chat without counts", "/v1/chat/completions", unaryRequest, `{"choices":[{"message":{"content":"12345678"}}]}`, estimated(3, 2)},
		{"chat with an image", "/v1/chat/completions", `{"model":"llama","prompt":"data:image/png;base64,` + strings.Repeat("A", 1<<20) + `"}`, `{}`, estimated(1030, 0)},
		{"embeddings", "/v1/embeddings", unaryRequest, `{"data":[{"embedding":[0.5,-1e3]}],"usage":{"prompt_tokens":7,"total_tokens":7}}`, exact(7, 0, 0)},
		{"rerank", "/v1/rerank", unaryRequest, `{"usage":{"total_tokens":8},"results":[{"document":{"text":"not generated"}}]}`, exact(8, 0, 0)},
		{"tokenize", "/tokenize", unaryRequest, `{"usage":{"prompt_tokens":7}}`, usage.Tokens{}},
		{"speech", "/v1/audio/speech", unaryRequest, "RIFF\x00\x00\x00\x00WAVEfmt", usage.Tokens{Input: 3, Estimated: true}},
		{"messages", "/v1/messages", unaryRequest, `{"content":[{"input":{"usage":{"output_tokens":1}}}],"usage":{"input_tokens":2,"cache_read_input_tokens":5,"cache_creation_input_tokens":1,"output_tokens":6}}`, exact(8, 5, 6)},
		{"streamed messages", "/v1/messages", streamRequest, eventsOf(
			`{"type":"message_start","message":{"usage":{"input_tokens":2,"cache_read_input_tokens":5,"output_tokens":1}}}`, `{"type":"content_block_delta"}`,
			`{"type":"message_delta","usage":{"input_tokens":0,"output_tokens":6}}`, `{"type":"message_stop"}`), exact(7, 5, 6)},
		{"streamed responses", "/v1/responses", streamRequest, eventsOf(`{"type":"response.output_text.delta"}`,
			`{"type":"response.completed","response":{"usage":{"input_tokens":9,"input_tokens_details":{"cached_tokens":4},"output_tokens":3}}}`), exact(9, 4, 3)},
		{"oversized final event", "/v1/responses", streamRequest, eventsOf(
			`{"type":"response.completed","response":{"instructions":"` + strings.Repeat("x", 3<<19) + `","usage":{"input_tokens":9,"output_tokens":3}}}`), exact(9, 0, 3)},
		{"llama.cpp timings", "/v1/chat/completions", streamRequest, eventsOf(tokenChunk,
			`{"choices":[{"delta":{},"finish_reason":"stop"}],"timings":{"cache_n":20,"prompt_n":4,"prompt_ms":1.5,"predicted_n":2}}`, "[DONE]"), exact(24, 20, 2)},
		{"stream without counts", "/v1/chat/completions", streamRequest, eventsOf(tokenChunk, `{"choices":[{"delta":{"reasoning_content":"hm"}}]}`, finishChunk, "[DONE]"), estimated(3, 2)},
		{"generate", "/v2/models/llama/generate", tritonRequest, `{"text_output":"hi","num_input_tokens":5,"num_output_tokens":2}`, exact(5, 0, 2)},
		{"generate_stream without counts", "/v2/models/llama/generate_stream", tritonRequest, eventsOf(`{"text_output":"a"}`, `{"text_output":"b"}`, `{"text_output":""}`), estimated(3, 2)},
		{"tensors", "/v2/models/llama/infer", `{"inputs":[]}`, `{"outputs":[{"data":["label"]}]}`, usage.Tokens{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newRecordingRig(t, engine.Generic, nil, startPod(t, respondWith(c.response)))
			res, got, err := g.post(c.path, c.request)
			if err != nil || got != c.response {
				t.Fatalf("the client got %.200q, %v", got, err)
			}
			if r := g.want(usage.Served, c.want); r.Pod != "a" || r.ID != res.Header.Get(usage.IDHeader) || r.ID == "" {
				t.Errorf("got pod %q and ID %q; the response has ID %q", r.Pod, r.ID, res.Header.Get(usage.IDHeader))
			}
		})
	}
}

// usageEngine streams one word and handles stream_options as OpenAI does. If rejects is not 0, it
// responds to that option with this status instead.
func usageEngine(rejects int, requests *atomic.Int32) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		body, _ := io.ReadAll(r.Body)
		switch asked := strings.Contains(string(body), `"include_usage":true`); {
		case asked && rejects != 0, strings.Contains(string(body), "invalid"):
			http.Error(w, "rejected: "+string(body), cmp.Or(rejects, http.StatusBadRequest))
		case asked:
			respondWith(eventsOf(strings.TrimSuffix(tokenChunk, "}")+`, "usage": null}`, `{"usage":null,`+finishChunk[1:],
				`{"choices":[],"usage":{"prompt_tokens":9,"completion_tokens":2,"prompt_tokens_details":{"cached_tokens":4}}}`, "[DONE]"))(w, r)
		default:
			respondWith(plainStream)(w, r)
		}
	}
}

var plainStream = eventsOf(tokenChunk, finishChunk, "[DONE]")

func TestAskingForUsageIsInvisible(t *testing.T) {
	g := newRecordingRig(t, engine.Generic, nil, startPod(t, usageEngine(0, new(atomic.Int32))))
	for _, options := range []string{"", `"stream_options":null,`, `"stream_options":{"include_usage":false},`, `"user":"` + strings.Repeat("}", 5000) + `",`} {
		if _, got, _ := g.post("/v1/chat/completions", "{"+options+streamRequest[1:]+"\n"); got != plainStream {
			t.Errorf("with %.50s the client got %q, want %q", options, got, plainStream)
		}
		g.want(usage.Served, exact(9, 4, 2))
	}
	if _, got, _ := g.post("/v1/chat/completions", `{"stream_options":{"include_usage":true},`+streamRequest[1:]); strings.Count(got, `"usage"`) != 3 {
		t.Errorf("a client that asked for usage got %q", got)
	}
	g.want(usage.Served, exact(9, 4, 2))

	const invalid = `{"model":"llama","prompt":"invalid","stream":true}`
	if _, got, _ := g.post("/v1/chat/completions", invalid); got != "rejected: "+invalid+"\n" {
		t.Errorf("an invalid request got %q, want the error for the unchanged request", got)
	}
	g.want(usage.Failed, usage.Tokens{})
	_, _, _ = g.post("/v1/chat/completions", streamRequest)
	g.want(usage.Served, exact(9, 4, 2)) // the error was not mistaken for a rejection of the option
}

func TestOtherFormsOfUsageAreInvisible(t *testing.T) {
	const (
		text   = `{"choices":[{"text":"word"}]}`
		finish = `{"choices":[{"text":"","finish_reason":"stop"}]}`
		zeros  = `,"usage":{"prompt_tokens":0,"completion_tokens":0,"total_tokens":0}}`
		counts = `,"usage":{"prompt_tokens":9,"completion_tokens":2}}`
	)
	with := func(chunk, usage string) string { return strings.TrimSuffix(chunk, "}") + usage }
	completion := eventsOf(text, text, finish, "[DONE]")
	for name, c := range map[string]struct{ path, sent, want string }{
		"Ollama": {
			"/v1/completions",
			eventsOf(with(text, zeros), with(text, zeros), with(finish, zeros), `{"choices":[]`+counts, "[DONE]"), completion,
		},
		"LiteLLM's completion": {
			"/v1/completions", eventsOf(text, text, finish, `{"choices":[{"index":0,"text":null}]`+counts, "[DONE]"), completion,
		},
		"LiteLLM's chat": {
			"/v1/chat/completions", eventsOf(tokenChunk, finishChunk, `{"choices":[{"index":0,"delta":{}}]`+counts, "[DONE]"), plainStream,
		},
		"counts beside the finish reason": {
			"/v1/completions", eventsOf(text, with(finish, counts), "[DONE]"), eventsOf(text, with(finish, counts), "[DONE]"),
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newRecordingRig(t, engine.Generic, nil, startPod(t, respondWith(c.sent)))
			if _, got, _ := g.post(c.path, streamRequest); got != c.want {
				t.Errorf("the client got %q, want %q", got, c.want)
			}
			g.want(usage.Served, exact(9, 0, 2))
		})
	}
}

// The events are those of LiteLLM 1.108, without their IDs and times.
func TestLiteLLMCompletionKeepsItsZeroCounts(t *testing.T) {
	const (
		text   = `{"object":"text_completion","choices":[{"index":0,"text":" the"}]`
		finish = `{"object":"text_completion","choices":[{"finish_reason":"length","index":0}]`
		counts = `{"object":"text_completion","choices":[{"index":0}],"usage":{"completion_tokens":4,"prompt_tokens":9}}`
		zeros  = `,"usage":{"completion_tokens":0,"prompt_tokens":0,"total_tokens":0}}`
		asking = `{"model":"llama","stream":true,"prompt":"Hi","stream_options":{"include_usage":true}}`
	)
	asked := eventsOf(text+"}", text+"}", text+"}", text+"}", finish+"}", counts, "[DONE]")
	unasked := eventsOf(text+zeros, text+zeros, text+zeros, text+zeros, finish+zeros, "[DONE]")
	chat := eventsOf(tokenChunk, finishChunk, `{"choices":[{"index":0,"delta":{}}],"usage":{"completion_tokens":4,"prompt_tokens":9}}`, "[DONE]")
	for name, c := range map[string]struct{ path, request, sent, want string }{
		"completion":           {"/v1/completions", `{"model":"llama","stream":true,"prompt":"Hi"}`, asked, unasked},
		"completion that asks": {"/v1/completions", asking, asked, asked},
		"chat":                 {"/v1/chat/completions", streamRequest, chat, plainStream},
	} {
		t.Run(name, func(t *testing.T) {
			g := newRecordingRig(t, engine.LiteLLM, nil, startPod(t, respondWith(c.sent)))
			if _, got, _ := g.post(c.path, c.request); got != c.want {
				t.Errorf("the client got %q, want %q", got, c.want)
			}
			g.want(usage.Served, exact(9, 0, 4))
		})
	}
}

func TestEngineThatRejectsUsageOption(t *testing.T) {
	for _, c := range []struct {
		engine           string
		status, requests int
	}{{engine.Generic, 422, 3}, {engine.Triton, 400, 3}, {engine.LlamaCPP, 400, 2}} {
		var requests atomic.Int32
		g := newRecordingRig(t, c.engine, nil, startPod(t, usageEngine(c.status, &requests)))
		for range 2 {
			if _, got, _ := g.post("/v1/chat/completions", streamRequest); got != plainStream {
				t.Errorf("%s: the client got %q, want %q", c.engine, got, plainStream)
			}
			g.want(usage.Served, estimated(3, 3))
		}
		if int(requests.Load()) != c.requests {
			t.Errorf("%s got %d requests, want %d", c.engine, requests.Load(), c.requests)
		}
	}
}

func TestSpilledRequestCountsOnce(t *testing.T) {
	peer := newRecordingRig(t, engine.Generic, nil, startPod(t, usageEngine(0, new(atomic.Int32))))
	origin := newRecordingRig(t, "", withSpiller(&fakeSpiller{urls: []string{peer.url}, knows: true}))
	res, got, _ := origin.post("/v1/chat/completions", streamRequest)
	if got != plainStream || len(res.Header[usage.IDHeader]) != 1 {
		t.Errorf("the client got %q with IDs %q", got, res.Header[usage.IDHeader])
	}
	here, there := origin.want(usage.Served, exact(9, 4, 2)), peer.want(usage.Served, usage.Tokens{})
	if here.ID != there.ID || here.SpilledTo != "there" || there.SpilledFrom != "here" || there.Pod != "a" {
		t.Errorf("got records %+v and %+v", here, there)
	}
}

func TestResumedAndRetriedChatsCountOnce(t *testing.T) {
	for _, c := range []struct {
		cuts             map[int32]int
		retries, resumes int
	}{{nil, 0, 0}, {map[int32]int{1: 1}, 1, 0}, {map[int32]int{1: 4}, 0, 1}, {map[int32]int{1: 4, 4: 2}, 0, 2}} {
		h := chatEngine{cuts: c.cuts}.handler(t, new(atomic.Int32))
		g := newRecordingRig(t, engine.VLLM, withResume(t), startPod(t, h), startPod(t, h), startPod(t, h))
		if _, got, _ := g.post("/v1/chat/completions", `{"model":"llama","stream":true,"max_tokens":16,`+chatMessages+`}`); strings.Contains(got, "usage") {
			t.Errorf("cuts %v: the client got usage that it did not ask for: %s", c.cuts, got)
		}
		if r := g.want(usage.Served, exact(2, 0, 16)); r.Retries != c.retries || r.Resumes != c.resumes {
			t.Errorf("cuts %v: got %d retries and %d resumes, want %d and %d", c.cuts, r.Retries, r.Resumes, c.retries, c.resumes)
		}
	}
}

func TestResumedTritonRequestCountsOnce(t *testing.T) {
	for _, path := range []string{"generate", "generate_stream"} {
		var requests atomic.Int32
		h := func(w http.ResponseWriter, r *http.Request) {
			const event = `{"text_output":"%s","finish_reason":"%s","num_input_tokens":%d,"num_output_tokens":2}`
			if requests.Add(1) == 1 { // the second event's tokens have no text, so the next pod generates them again
				respondWith(eventsOf(fmt.Sprintf(event, "a", "None", 5), fmt.Sprintf(event, "", "None", 5)))(w, r)
				_ = http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler)
			}
			respondWith(eventsOf(fmt.Sprintf(event, "b", "None", 7), fmt.Sprintf(event, "c", "length", 7)))(w, r)
		}
		g := newRecordingRig(t, "", withResume(t), startPod(t, h), startPod(t, h))
		_, _, _ = g.post("/v2/models/llama/"+path, fmt.Sprintf(`{"text_input":"go","max_tokens":6,"stream":%t}`, path != "generate"))
		g.want(usage.Served, exact(5, 0, 6))
	}
}

func TestUnfinishedRequests(t *testing.T) {
	// The pod sends three words, and then breaks the stream or waits for the client to leave.
	started := make(chan struct{}, 1)
	now := time.Now() // so that no unseen output is estimated
	stopClock := func(o *options) { o.Now = func() time.Time { return now } }
	g := newRecordingRig(t, engine.Generic, stopClock, startPod(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.Header.Get("Test-Pod") != "silent" {
			respondWith(eventsOf(tokenChunk, tokenChunk, tokenChunk))(w, r)
			_ = http.NewResponseController(w).Flush()
		}
		if r.Header.Get("Test-Pod") == "break" {
			panic(http.ErrAbortHandler)
		}
		started <- struct{}{}
		<-r.Context().Done()
	}))

	res, err := g.client.Do(newRequest(t, http.MethodPost, g.url+"/v1/chat/completions", strings.NewReader(streamRequest)))
	if err != nil {
		t.Fatal(err)
	}
	for lines, n := bufio.NewScanner(res.Body), 0; n < 6 && lines.Scan(); {
		n++
	}
	<-started
	_ = res.Body.Close()
	g.want(usage.Abandoned, estimated(3, 3))

	conn := g.dial()
	fmt.Fprintf(conn, "POST /v1/completions HTTP/1.1\r\nHost: x\r\nTest-Pod: silent\r\nContent-Length: %d\r\n\r\n%s", len(unaryRequest), unaryRequest)
	<-started
	_ = conn.Close()
	g.want(usage.Abandoned, estimated(3, 0))

	_, _, _ = g.post("/v1/chat/completions", streamRequest, "Test-Pod", "break")
	if r := g.want(usage.Interrupted, estimated(3, 3)); r.Reason != "pod-lost" || r.Status != http.StatusOK || r.Pod != "a" {
		t.Errorf("got %+v for a broken stream", r)
	}

	_, _, _ = g.post("/v1/completions", `{"model":"absent"}`)
	if r := g.want(usage.Refused, usage.Tokens{}); r.Reason != "unknown-model" {
		t.Errorf("got reason %q for an unknown model", r.Reason)
	}
}

func TestGRPCStreamReportsEachInference(t *testing.T) {
	_, addrs := callPods(t, 1)
	g := newRecordingRig(t, "", withResume(t), addrs...)
	c := g.openGRPCStream(t)
	for _, tokens := range []int64{3, 5} {
		if err := c.Send(generateRequest("r", "one two", tokens)); err != nil {
			t.Fatal(err)
		}
		if _, err := readResponses(c, "r"); err != nil {
			t.Fatal(err)
		}
		g.want(usage.Open, exact(2, 0, tokens))
	}
	_ = c.CloseSend()
	if r := g.want(usage.Served, usage.Tokens{}); r.GRPCStatus != "OK" {
		t.Errorf("got gRPC status %q, want OK", r.GRPCStatus)
	}
}

func TestUnaryGRPCCallOfTextModel(t *testing.T) {
	profile, err := resume.NewProfile("trtllm")
	if err != nil {
		t.Fatal(err)
	}
	pod := startH2(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		const message = "\x2a\x0d\x0a\x0btext_output" + "\x32\x0c\x08\x00\x00\x0012345678" // outputs, raw_output_contents
		w.Header().Set("Content-Type", "application/grpc")
		_, _ = io.WriteString(w, "\x00\x00\x00\x00\x1d"+message)
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
	})
	g := newRecordingRig(t, "", func(o *options) { o.Routes = map[core.ModelName]proxy.Route{llama: {Profile: profile}} }, pod)
	if _, err := g.grpcClient(t).ModelInfer(t.Context(), generation("r", 2)); err != nil {
		t.Fatal(err)
	}
	if r := g.next(); r.Output != 2 || r.Input == 0 || !r.Estimated {
		t.Errorf("got %+v, want an estimate with 2 output tokens", r.Tokens)
	}
}

func TestUnparsedGRPCRequestIsEstimated(t *testing.T) {
	_, addrs := callPods(t, 1)
	g := newRecordingRig(t, "", func(o *options) {
		withResume(t)(o)
		o.Limits.Buffer = 1 << 10
	}, addrs...)
	c := g.openGRPCStream(t)
	if err := c.Send(generateRequest("r", strings.Repeat("x", 4000), 5)); err != nil {
		t.Fatal(err)
	}
	if _, err := readResponses(c, "r"); err != nil {
		t.Fatal(err)
	}
	_ = c.CloseSend()
	if r := g.next(); r.Output != 5 || r.Input < 1000 || r.Input > 1100 || !r.Estimated {
		t.Errorf("got %+v, want an estimate of about 1,000 input tokens and 5 output tokens", r.Tokens)
	}
}

func TestUnreachablePodDidNotRunTheRequest(t *testing.T) {
	g := newRecordingRig(t, "", func(o *options) { o.Limits.Misses = 0 }, refusingAddr(t))
	if _, got, _ := g.post("/v1/completions", unaryRequest); !strings.Contains(got, "the request did not run") {
		t.Errorf("the client got %s", got)
	}
	g.want(usage.Refused, usage.Tokens{})
}
