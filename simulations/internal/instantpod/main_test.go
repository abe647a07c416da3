package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestStreamLength checks the number of tokens, by which the benchmark divides a stream's cost.
func TestStreamLength(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		for _, path := range []string{"/v1/chat/completions", "/v2/models/llama/generate_stream"} {
			w := httptest.NewRecorder()
			serve(w, httptest.NewRequest(http.MethodPost, path, strings.NewReader(`{"prompt":"Send 100 tokens, 25 ms apart","stream":true}`)))
			if got := strings.Count(w.Body.String(), `" word"`); got != 100 {
				t.Errorf("%s: %d tokens, want 100", path, got)
			}
		}
	})
}
