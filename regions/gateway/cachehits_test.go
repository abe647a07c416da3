package gateway

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/formats/rewrite"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// hideCacheHits edits a response that arrives in pieces of the given size.
func hideCacheHits(t *testing.T, response string, size int) string {
	var out strings.Builder
	editor := rewrite.JSON{To: &out, Edits: cacheHitEdits}
	for rest := []byte(response); len(rest) > 0; rest = rest[min(size, len(rest)):] {
		if _, err := editor.Write(rest[:min(size, len(rest))]); err != nil {
			t.Fatal(err)
		}
	}
	return out.String()
}

func TestCacheHitAndMissLookAlike(t *testing.T) {
	for name, tt := range map[string]struct{ hit, miss, want string }{
		"chat": {
			`{"usage": {"prompt_tokens":9,"prompt_tokens_details":{"cached_tokens":8},"prompt_cache_miss_tokens":1},"id":"x"}`,
			`{"usage": {"prompt_tokens":9,"prompt_tokens_details":null},"id":"x"}`,
			`{"usage": {"prompt_tokens":9,"prompt_tokens_details":{"cached_tokens":0}},"id":"x"}`,
		},
		"details that come with a hit": {
			`{"usage":{"prompt_tokens_details":{"audio_tokens":0,"cached_tokens":8,"created_cache_tokens":1,"x":null},"prompt_tokens":9}}`,
			`{"usage":{"prompt_tokens":9}}`,
			`{"usage":{"prompt_tokens":9,"prompt_tokens_details":{"cached_tokens":0}}}`,
		},
		"other details": {
			`{"usage":{"prompt_tokens":9,"prompt_tokens_details":{"image_tokens":5,"cached_tokens":8}}}`,
			`{"usage":{"prompt_tokens":9,"prompt_tokens_details":{"image_tokens":5}}}`,
			`{"usage":{"prompt_tokens":9,"prompt_tokens_details":{"cached_tokens":0,"image_tokens":5}}}`,
		},
		"responses of vLLM": {
			`{"usage":{"input_tokens":9,"input_tokens_details":{"cache_write_tokens":1,"cached_tokens":8,"cached_tokens_per_turn":[8]}}}`,
			`{"usage":{"input_tokens":9,"input_tokens_details":{"cache_write_tokens":9,"cached_tokens":0,"cached_tokens_per_turn":[0]}}}`,
			`{"usage":{"input_tokens":9,"input_tokens_details":{"cache_write_tokens":0,"cached_tokens":0,"cached_tokens_per_turn":[]}}}`,
		},
		"SGLang and Dynamo": {
			`{"meta_info":{"cached_tokens":8,"cached_tokens_details":{"device":8}},"nvext":{"timing":{"ttft_ms":1,"kv_hit_rate":0.9}}}`,
			`{"meta_info":{"cached_tokens":0,"cached_tokens_details":null},"nvext":{"timing":{"ttft_ms":1,"kv_hit_rate":0.0}}}`,
			`{"meta_info":{"cached_tokens":0,"cached_tokens_details":null},"nvext":{"timing":{"ttft_ms":1,"kv_hit_rate":0}}}`,
		},
		"responses": {
			"event: e\ndata: {\"response\":{\"usage\":{\"input_tokens\":9,\"input_tokens_details\":{\"cached_tokens\":8}}}}\n\n",
			"event: e\ndata: {\"response\":{\"usage\":{\"input_tokens\":9,\"input_tokens_details\":{\"cached_tokens\":0}}}}\n\n",
			"event: e\ndata: {\"response\":{\"usage\":{\"input_tokens\":9,\"input_tokens_details\":{\"cached_tokens\":0}}}}\n\n",
		},
		"messages": {
			`{"message":{"usage":{"cache_read_input_tokens":7,"cache_creation_input_tokens":1,"input_tokens":1}}}`,
			`{"message":{"usage":{"input_tokens":9}}}`,
			`{"message":{"usage":{"input_tokens":9,"cache_creation_input_tokens":0,"cache_read_input_tokens":0}}}`,
		},
		"llama.cpp": {
			`{"usage":null,"timings":{"cache_n":8,"prompt_n":1,"prompt_per_second":2,"predicted_n":3},"prompt_progress":{"cache":8}}`,
			`{"usage":null,"timings":{"cache_n":0,"prompt_n":9,"prompt_per_second":18,"predicted_n":3},"prompt_progress":{"cache":0}}`,
			`{"usage":null,"timings":{"cache_n":0,"prompt_n":9,"prompt_per_second":0,"predicted_n":3},"prompt_progress":null}`,
		},
		"ollama": {
			"{\"prompt_eval_count\":900,\"prompt_eval_cached_count\":800}\n",
			"{\"prompt_eval_count\":900,\"prompt_eval_cached_count\":0}\n",
			"{\"prompt_eval_count\":900,\"prompt_eval_cached_count\":0}\n",
		},
	} {
		checkHiddenInStream(t, tt.hit, tt.want)
		checkHiddenInStream(t, tt.miss, tt.want)
		for _, size := range []int{1, 7, 1000} {
			if hit, miss := hideCacheHits(t, tt.hit, size), hideCacheHits(t, tt.miss, size); hit != tt.want || miss != tt.want {
				t.Errorf("%s in pieces of %d: a hit reads\n%s, a miss\n%s, want\n%s", name, size, hit, miss, tt.want)
			}
		}
	}
}

func TestHidingCacheHitsKeepsGeneratedText(t *testing.T) {
	const response = `{"choices":[{"message":{"content":"\"usage\":{\"cache\":1}","usage":{"cache":1}}}],"content":[{"input":{"timings":{"cache_n":1}}}]}`
	if got := hideCacheHits(t, response, 5); got != response {
		t.Errorf("got %s", got)
	}
}

func FuzzCacheHitEditsKeepJSONValid(f *testing.F) {
	f.Add(`{"usage":{"input_tokens":1,"a":[{}]},"timings":-1e3 ,"prompt_progress":"}","prompt_eval_cached_count":[1]}`, uint8(3))
	f.Fuzz(func(t *testing.T, response string, size uint8) {
		got := hideCacheHits(t, response, int(size)+1)
		if whole := hideCacheHits(t, response, len(response)+1); got != whole || json.Valid([]byte(response)) && !json.Valid([]byte(got)) {
			t.Errorf("got %q in pieces, and %q at once", got, whole)
		}
	})
}

func newStreamHider(to http.ResponseWriter) *hitHider {
	to.Header().Set("Content-Type", "text/event-stream")
	return &hitHider{ResponseWriter: to, account: new(meter.Account)}
}

const tokenEvent = `data: {"id":"chatcmpl-8f3b2c1d9e7a4f60b5c4d3e2f1a09876","object":"chat.completion.chunk","created":1767225600,"model":"llama",` +
	`"choices":[{"index":0,"delta":{"content":" word"},"logprobs":null,"finish_reason":null,"token_ids":null}],"usage":null}` + "\n\n"

// checkHiddenInStream sends an event between those of tokens, cut in two at each byte.
func checkHiddenInStream(t *testing.T, event, want string) {
	t.Helper()
	event += "\n\n"
	for cut := range len(event) {
		got := httptest.NewRecorder()
		w := newStreamHider(got)
		for _, part := range []string{tokenEvent, event[:cut], event[cut:], tokenEvent} {
			_, _ = w.Write([]byte(part))
		}
		if got.Body.String() != tokenEvent+want+"\n\n"+tokenEvent {
			t.Fatalf("%q, cut at %d, became %s", event, cut, got.Body)
		}
	}
}

func TestEveryCountHasAMark(t *testing.T) {
	for _, e := range cacheHitEdits {
		if e.Key != "usage" && !mayHaveCounts([]byte(e.Key)) { // a usage is found by its members
			t.Errorf("an event with only %q would pass unedited", e.Key)
		}
	}
}

// countingWrites is a response that counts the calls of Write.
type countingWrites struct {
	http.ResponseWriter
	calls int
}

func (w *countingWrites) Write(p []byte) (int, error) {
	w.calls++
	return len(p), nil
}

func TestEventOfATokenBypassesTheEditor(t *testing.T) {
	to := &countingWrites{ResponseWriter: httptest.NewRecorder()}
	if _, _ = newStreamHider(to).Write([]byte(tokenEvent)); to.calls != 1 { // the editor writes the value of "usage" apart
		t.Errorf("the event took %d writes", to.calls)
	}
}

func BenchmarkHitHiderOnAToken(b *testing.B) {
	w, event := newStreamHider(&countingWrites{ResponseWriter: httptest.NewRecorder()}), []byte(tokenEvent)
	b.ReportAllocs()
	for b.Loop() {
		_, _ = w.Write(event)
	}
}
