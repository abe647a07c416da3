package proxy_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

const (
	firstChunk   = `data: {"id":"id1","choices":[{"delta":{"content":"你好"},"finish_reason":null}]}` + "\n\n"
	closingChunk = `data: {"id":"id1","choices":[{"delta":{},"finish_reason":"stop"}]}` + "\n\n"
	doneEvent    = "data: [DONE]\n\n"
)

func events(text string) http.HandlerFunc {
	return recording{http.StatusOK, "text/event-stream", text}.serve
}

func runs(name string) func(*options) {
	return func(o *options) { o.Engine = func(core.PodID) string { return name } }
}

func TestStreamWithoutFinishReason(t *testing.T) {
	t.Parallel()
	const (
		invalid = `data: {"error":{"message":"too long","code":400}}` + "\n\n"
		several = `data: {"choices":[{"index":0,"delta":{},"finish_reason":"stop"},{"index":1,"delta":{},"finish_reason":"stop"}]}` + "\n\n"
	)
	unchanged := func(sent string) func(string) bool { return func(got string) bool { return got == sent } }
	interrupted := func(got string) bool {
		return strings.Contains(got, "stream_interrupted") && !strings.Contains(got, "[DONE]")
	}
	for name, c := range map[string]struct {
		engine, sent string
		want         func(string) bool
	}{
		"is resumed":                      {engine.VLLM, firstChunk + doneEvent, isWholeChat},
		"is retried before any output":    {engine.LlamaCPPPython, doneEvent, isWholeChat},
		"ends with an error":              {engine.LlamaCPPPython, firstChunk + doneEvent, interrupted},
		"ends with an error after EOF":    {engine.Generic, firstChunk, interrupted},
		"is whole from an unknown server": {engine.Generic, firstChunk + doneEvent, unchanged(firstChunk + doneEvent)},
		"keeps the engine's error":        {engine.SGLang, firstChunk + invalid + doneEvent, unchanged(firstChunk + invalid)},
		"may have one in an odd chunk":    {engine.SGLang, firstChunk + several + doneEvent, unchanged(firstChunk + several + doneEvent)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pod := firstThen(1, events(c.sent), healthyChat(t))
			if status, text := newVLLMRig(t, runs(c.engine), pod, pod).chat(chatURL, streamChat); status != http.StatusOK || !c.want(text) {
				t.Errorf("got %d\n%s", status, text)
			}
		})
	}
}

func TestFailedResponsesOfSGLang(t *testing.T) {
	t.Parallel()
	event := func(kind, members string) string {
		return "event: response." + kind + "\ndata: " + `{"type":"response.` + kind + `",` + members + "}\n\n"
	}
	failure := func(message string) string {
		return `{"id":"resp_1","status":"failed","error":{"code":"server_error","message":"` + message + `"}}`
	}
	object := func(status int, body string) http.HandlerFunc {
		return recording{status, "application/json", body}.serve
	}
	invalid := func(message string) http.HandlerFunc {
		return object(http.StatusBadRequest, `{"error":{"message":"`+message+`","type":"invalid_request_error","code":400}}`)
	}
	const whole = `{"id":"resp_1","status":"completed","error":null,"output":[]}`
	created := event("created", `"response":{"id":"resp_1"}`)
	failed := func(message string) http.HandlerFunc {
		return events(created + event("failed", `"response":`+failure(message)))
	}
	for name, c := range map[string]struct {
		streams bool
		first   http.HandlerFunc
		status  int
		want    string
	}{
		"full queue, streamed":  {true, failed("The request queue is full."), http.StatusOK, "completed"},
		"abort, streamed":       {true, failed("Aborted"), http.StatusOK, "completed"},
		"other error, streamed": {true, failed("The input is too long"), http.StatusOK, "too long"},
		"full queue":            {false, invalid("503: The request queue is full."), http.StatusOK, "completed"},
		"abort":                 {false, object(http.StatusOK, failure("Aborted")), http.StatusOK, "completed"},
		"other error":           {false, invalid("The input is too long"), http.StatusBadRequest, "too long"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			request, next := `{"input":"hi"}`, object(http.StatusOK, whole)
			if c.streams {
				request, next = `{"input":"hi","stream":true}`, events(created+event("completed", `"response":`+whole))
			}
			pod := firstThen(1, c.first, next)
			status, text := newVLLMRig(t, runs(engine.SGLang), pod, pod).chat("/v1/responses", request)
			if status != c.status || !strings.Contains(text, c.want) || strings.Count(text, "event: response.created") > 1 {
				t.Errorf("got %d\n%s", status, text)
			}
		})
	}
}
