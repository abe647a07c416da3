package proxy_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/keepalive"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// readByLine returns the name and data of each event but pings. Like openai-go before 3.43, it ends an event at every
// blank line, even one without data.
func readByLine(stream string) (events []string) {
	var name, data string
	for line := range strings.Lines(stream) {
		switch field, value, _ := strings.Cut(strings.TrimSpace(line), ": "); field {
		case "event":
			name = value
		case "data":
			var compact bytes.Buffer
			if data = value; json.Compact(&compact, []byte(value)) == nil {
				data = compact.String()
			}
		case "":
			if line == "\n" && name != "ping" {
				events = append(events, name+" "+data)
			}
			name, data = "", ""
		}
	}
	return events
}

// readByBlankLine skips each event that begins with a colon, like vllm bench serve.
func readByBlankLine(stream string) (events []string) {
	for piece := range strings.SplitAfterSeq(stream, "\n\n") {
		if !strings.HasPrefix(piece, ":") {
			events = append(events, readByLine(piece)...)
		}
	}
	return events
}

// readAcrossSilence reads a stream, and opens its pod's gate at the first byte that follows an event containing last,
// or at the very first if last is empty.
func readAcrossSilence(t *testing.T, body io.Reader, last string, gate chan struct{}) string {
	t.Helper()
	var text strings.Builder
	for after := ""; after == ""; {
		if _, err := io.CopyN(&text, body, 1); err != nil {
			t.Fatalf("no keep-alive in %q: %v", &text, err)
		}
		if _, after, _ = strings.Cut(text.String(), last); last != "" {
			_, after, _ = strings.Cut(after, "\n\n")
		}
	}
	close(gate)
	if _, err := io.Copy(&text, body); rhumbtest.CheckEnd(text.String(), err) != nil {
		t.Fatalf("after %q: %v", &text, err)
	}
	return text.String()
}

// openAs sends a streaming request that the gateway has described as req.
func (g *rig) openAs(t *testing.T, path string, req core.Query) io.Reader {
	t.Helper()
	req.Model, req.Streams = llama, true
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { g.proxy.Forward(w, r, &req) }))
	t.Cleanup(server.Close)
	res, err := g.client.Do(newRequest(t, http.MethodPost, server.URL+path, strings.NewReader(`{"stream":true}`)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = res.Body.Close() })
	return res.Body
}

func TestKeepAlivesChangeNoEvent(t *testing.T) {
	t.Parallel()
	data := func(members string) string { return "data: {" + members + "}\n\n" }
	named := func(kind, members string) string { return "event: " + kind + "\n" + data(`"type":"`+kind+`"`+members) }
	for path, api := range map[string]struct {
		frontend    core.Frontend
		first, rest string
	}{
		chatURL:           {core.OpenAI, firstChunk, closingChunk + doneEvent},
		"/v1/completions": {core.OpenAI, data(`"choices":[{"text":"你好"}]`), data(`"choices":[{"text":"b","finish_reason":"stop"}]`) + doneEvent},
		"/v1/responses": {
			core.OpenAI,
			named("response.created", `,"response":{}`) + named("response.output_text.delta", `,"delta":"你好"`),
			named("response.completed", `,"response":{}`),
		},
		"/v1/messages": {
			core.OpenAI,
			named("message_start", `,"message":{}`) + named("content_block_delta", `,"index":0,"delta":{"type":"text_delta","text":"你好"}`),
			named("message_delta", `,"delta":{"stop_reason":"end_turn"}`) + named("message_stop", ""),
		},
		"/v1/audio/transcriptions":         {core.OpenAI, data(`"type":"transcript.text.delta","delta":"你好"`), data(`"type":"transcript.text.done"`)},
		"/v2/models/llama/generate_stream": {core.HTTP, data(`"text_output":"你好"`), data(`"text_output":"b"`)},
	} {
		for name, c := range map[string]struct {
			start, last, rest string
			own               time.Duration
		}{
			"before the first event": {"", "", api.first + api.rest, time.Millisecond},
			"between events":         {api.first, "你好", api.rest, time.Millisecond},
			"from a peer":            {keepalive.Line, "", api.first + keepalive.Line + keepalive.CopyDemand + api.rest, 0},
		} {
			t.Run(path+" "+name, func(t *testing.T) {
				t.Parallel()
				gate := make(chan struct{})
				g := newVLLMRig(t, func(o *options) { o.Limits.KeepAlive = c.own }, gated(c.start, gate, writes(c.rest)))
				text := readAcrossSilence(t, g.openAs(t, path, core.Query{Request: core.Request{Frontend: api.frontend}}), c.last, gate)
				for _, got := range [][]string{readByLine(text), readByBlankLine(text)} {
					// Triton's stream has no last event, so a keep-alive may precede its end.
					if got[len(got)-1] == ` {"text_output":""}` {
						got = got[:len(got)-1]
					}
					if !slices.Equal(got, readByLine(api.first+api.rest)) {
						t.Errorf("read %q from\n%s", got, text)
					}
				}
			})
		}
	}
}

func writes(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, text) }
}

func TestKeepAliveBeforeTheEndIsCompleted(t *testing.T) {
	t.Parallel()
	gate := make(chan struct{})
	g := newVLLMRig(t, func(o *options) { o.Limits.KeepAlive = time.Millisecond }, gated(`data: {"text_output":"你好"}`+"\n\n", gate, writes("")))
	text := readAcrossSilence(t, g.openAs(t, "/v2/models/llama/generate_stream", core.Query{Request: core.Request{Frontend: core.HTTP}}), "你好", gate)
	if !slices.Equal(readByLine(text), []string{` {"text_output":"你好"}`, ` {"text_output":""}`}) {
		t.Errorf("got %q", text)
	}
}

func TestKeepAlivesThatAreComments(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		from        core.RegionID
		own         time.Duration
		start, want string
	}{
		"to a peer":     {"there", time.Millisecond, "", keepalive.Line},
		"the pod's own": {"", 0, ": ping\n\n", keepalive.Comment},
	} {
		gate := make(chan struct{})
		g := newVLLMRig(t, func(o *options) { o.Limits.KeepAlive = c.own }, gated(c.start, gate, writes(firstChunk+closingChunk+doneEvent)))
		text := readAcrossSilence(t, g.openAs(t, chatURL, core.Query{Request: core.Request{Frontend: core.OpenAI, From: c.from}}), "", gate)
		if !strings.HasPrefix(text, c.want) || strings.ReplaceAll(text, c.want, "") != firstChunk+closingChunk+doneEvent {
			t.Errorf("%s: got %q", name, text)
		}
	}
}
