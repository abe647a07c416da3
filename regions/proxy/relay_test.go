package proxy_test

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// postOpenAI forwards a request to the OpenAI port and returns the response body.
func (g *rig) postOpenAI(path, body string, streams bool) string {
	g.tb.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.proxy.Forward(w, r, &core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Replayable: true, Streams: streams}})
	}))
	defer server.Close()
	_, text, err := g.do(newRequest(g.tb, http.MethodPost, server.URL+path, strings.NewReader(body), "Accept-Encoding", "gzip, br"))
	if err != nil {
		g.tb.Fatal(err)
	}
	return text
}

func TestStreamEndings(t *testing.T) {
	event := func(kind string, size int) string {
		return fmt.Sprintf("event: %s\r\ndata: {\"x\":\"%s\",\"type\":%[1]q}\r\n\r\n", kind, strings.Repeat("x", size))
	}
	const named, unnamed, done = "event: error\ndata: {", `data: {"error":{`, "data: [DONE]\n\n"
	response := event("response.created", 0) + `data: {"type":"response.output_text.delta","delta":"a"}` + "\n\n"
	message := event("message_start", 0) + `data: {"type":"content_block_delta","delta":{"type":"text_delta","text":"a"}}` + "\n\n"
	for _, c := range []struct {
		name, path, first, last, failure string
		open                             bool // any clean end is complete
	}{
		{"responses", "/v1/responses", ": hi\n\n" + response, event("response.incomplete", 0), named, false},
		{"large event", "/v1/responses", response, event("response.completed", 1<<20), named, false},
		{"messages", "/v1/messages", message, event("message_stop", 0), named, false},
		{"engine error", "/v1/messages", message, event("error", 0), named, false},
		{"audio", "/v1/audio/speech", event("speech.audio.delta", 0), event("speech.audio.done", 0), unnamed, false},
		{"extra", "/infill", "data: text\n\n", done, unnamed, true},
		{"chat", "/v1/chat/completions", `data: {"choices":[{"delta":{"role":"assistant"}}]}` + "\n\n" + `data: {"choices":[{"delta":{"content":"a"}}]}` + "\n\n", done, unnamed, false},
		{"chat error", "/v1/chat/completions", `data: {"choices":[{"delta":{"content":"a"}}]}` + "\n\n", unnamed + "}}\n\n", unnamed, false},
	} {
		for i := range 4 {
			whole, abort := i&1 != 0, i&2 != 0
			t.Run(fmt.Sprintf("%s/whole=%t/abort=%t", c.name, whole, abort), func(t *testing.T) {
				sent := c.first + c.last[:9]
				if whole {
					sent = c.first + c.last
				}
				g := newRig(t, nil, eventsPod(t, new(atomic.Int32), func(int32) ([]string, bool) { return []string{sent}, abort }))
				got := g.postOpenAI(c.path, `{"stream":true}`, c.name != "audio")
				if whole || c.open && !abort {
					if got != sent {
						t.Errorf("stream changed: %.400q", got)
					}
				} else if !strings.HasPrefix(got, c.first+c.failure) || !strings.Contains(got, `"error":{`) || !strings.Contains(got, "stream_interrupted") {
					t.Errorf("no error event: %q", got)
				}
			})
		}
	}
}

func TestCompressedStreamIsFollowed(t *testing.T) {
	const event = `data: {"choices":[{"text":"a"}]}` + "\n\n"
	g := newRig(t, nil, startPod(t, func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Accept-Encoding"); got != "identity" {
			t.Errorf("Accept-Encoding: %s", got)
		}
		w.Header().Set("Content-Type", "text/event-stream")
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		_, _ = io.WriteString(z, event)
		_ = z.Flush()
	}))
	if got := g.postOpenAI("/v1/completions", `{"stream":true}`, true); !strings.HasPrefix(got, event+`data: {"error"`) {
		t.Errorf("got %q", got)
	}
}
