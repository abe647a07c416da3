package inventory

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

func TestSeparateContextsAreSeenAndForgottenAtARestart(t *testing.T) {
	server := routes{
		"/v1/models": listOf("llamacpp"), "/health": "200 ", "/props": `200 {"total_slots":4}`, "/metrics": "501 ",
		"/slots": `200 [{"n_ctx":8000,"n_prompt_tokens":6000},{"n_ctx":8000,"n_prompt_tokens":5000}]`,
	}
	n := network{openaiPort: server}
	f := inspected(t, n, core.Pod{OpenAI: openaiPort})
	want := func(when string, sharing engine.Sharing) {
		t.Helper()
		if got := f.Catalog(nil, nil, &Catalog{}).Sharing[core.BackendID{Pod: "p", Model: "m"}]; got != sharing {
			t.Errorf("%s: got %v, want %v", when, got, sharing)
		}
	}
	_, _ = f.Metrics(t.Context(), openaiPort)
	want("while idle, when a request would wake the engine", engine.ProbablyShared)
	f.requests = 1
	_, _ = f.Metrics(t.Context(), openaiPort)
	want("while busy", engine.SeenSeparate)
	delete(n, openaiPort)
	f.round(t)
	want("after a restart", engine.ProbablyShared)
}

func TestOldTritonIsKnownToFinishStreams(t *testing.T) {
	for version, finishes := range map[string]bool{"2.60.0": true, "2.73.0": false} {
		f := inspected(t, network{
			httpPort:   {"/v2": `200 {"version":"` + version + `"}`, anyPath: "200 "},
			openaiPort: {"/v1/models": listOf("Triton Inference Server"), "/health/ready": "200 "},
		}, core.Pod{HTTP: httpPort, OpenAI: openaiPort})
		if got := f.Server("p").FinishesStreams; got != finishes {
			t.Errorf("%s: got %v", version, got)
		}
	}
}
