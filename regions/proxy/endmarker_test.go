package proxy_test

import (
	"bufio"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// flushRecorder records the part of the body that has been flushed.
type flushRecorder struct {
	*httptest.ResponseRecorder
	flushed string
}

func (r *flushRecorder) Flush() { r.flushed = r.Body.String() }

// The server sends what a handler has not flushed together with the last chunk.
func TestEndMarkerIsSentWithTheLastChunk(t *testing.T) {
	t.Parallel()
	for _, path := range []string{chatURL, "/v1/other"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			gate := make(chan struct{})
			close(gate)
			g := newVLLMRig(t, nil, gated(firstChunk, gate, writes(closingChunk+doneEvent)))
			var unflushed string
			for range 10 { // on a starved machine, the limit on the wait can pass
				w := &flushRecorder{ResponseRecorder: httptest.NewRecorder()}
				r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, strings.NewReader(`{"stream":true}`))
				g.proxy.Forward(w, r, &core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Streams: true}})
				if unflushed = strings.TrimPrefix(w.Body.String(), w.flushed); unflushed == doneEvent {
					return
				}
			}
			t.Errorf("left %q for the last chunk, want %q", unflushed, doneEvent)
		})
	}
}

func TestEndMarkerIsSentWhileThePodStaysOpen(t *testing.T) {
	t.Parallel()
	gate := make(chan struct{})
	g := newVLLMRig(t, nil, gated(firstChunk+closingChunk+doneEvent, gate, writes("")))
	lines := bufio.NewScanner(g.openAs(t, chatURL, core.Query{Request: core.Request{Frontend: core.OpenAI}}))
	for lines.Text() != strings.TrimSpace(doneEvent) {
		if !lines.Scan() {
			t.Fatalf("the stream ended without its marker: %v", lines.Err())
		}
	}
	select {
	case gate <- struct{}{}:
	case <-time.After(patience):
		t.Error("the marker came only after the pod's response had ended")
	}
}
