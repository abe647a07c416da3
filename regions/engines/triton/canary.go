package triton

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// queueErrors are the messages with which Triton's scheduler rejects a request
// before running it. They do not indicate an unhealthy backend.
var queueErrors = []string{"Exceeds maximum queue size", "Request timeout expired"}

// Canary sends a synthetic inference probe that generates one token from text,
// and returns the result and duration. It detects a server that reports ready
// while its backend has failed. Every result except [core.SawReady] comes
// with an error:
//
//   - [core.SawNotReady]: status 5xx, or 200 with an error in the body.
//   - [core.SawRefused], [core.SawClosed], [core.SawTimeout]: as for
//     [Client.ModelReady].
//   - zero: inconclusive. Besides the causes in [Client.ModelReady], the model
//     has no text input, the status was 4xx or 501, or Triton's queue rejected
//     the request. A dead backend also yields 400, which a caller that knows
//     the request to be valid can treat as a failure.
//
// The model's inputs determine the request format. A max_tokens input indicates a TensorRT-LLM
// ensemble, and sampling_param_max_tokens indicates TensorRT-LLM's LLM API. A model with neither is
// treated as vLLM.
func (c *Client) Canary(ctx context.Context, at netip.AddrPort, model core.ModelName, text string) (core.ObservationKind, time.Duration, error) {
	began := time.Now()
	observed, err := c.canary(ctx, at, "/v2/models/"+url.PathEscape(string(model)), text)
	took := time.Since(began)
	if err != nil {
		return observed, took, fmt.Errorf("canary probe of pod %s, model %q: %w", core.PlainAddr(at), string(model), err)
	}
	return observed, took, nil
}

func (c *Client) canary(ctx context.Context, at netip.AddrPort, path, text string) (core.ObservationKind, error) {
	meta, err := c.metadata(ctx, at, path)
	if err != nil {
		// An error status from the metadata request is inconclusive; the readiness
		// probe detects a model that is not loaded.
		return classifyError(err), err
	}
	payload, err := canaryBody(meta, text)
	if err != nil {
		return 0, err
	}
	got, err := c.exchange(ctx, at, call{method: http.MethodPost, path: path + "/generate", body: payload})
	if err != nil {
		return classifyError(err), err
	}
	return classifyCanary(got)
}

// classifyCanary converts a canary response to a health observation.
func classifyCanary(got response) (core.ObservationKind, error) {
	var decoded struct {
		Error *string `json:"error"`
	}
	isJSON := json.Unmarshal(got.body, &decoded) == nil
	switch {
	case got.status == http.StatusOK && (got.truncated || isJSON && decoded.Error == nil):
		return core.SawReady, nil // an oversized response still proves generation
	case got.status == http.StatusOK && isJSON:
		return core.SawNotReady, fmt.Errorf("server returned the error %.200q", *decoded.Error)
	case got.status == http.StatusOK:
		return core.SawNotReady, errors.New("response is not valid JSON")
	case got.status < http.StatusInternalServerError, got.status == http.StatusNotImplemented:
		return 0, got.statusError()
	}
	if engine.BodySaysFull(got.body) {
		return 0, got.statusError()
	}
	for _, words := range queueErrors {
		if decoded.Error != nil && strings.Contains(*decoded.Error, words) {
			return 0, got.statusError()
		}
	}
	return core.SawNotReady, got.statusError()
}

// canaryBody builds the request in the format that the model expects.
func canaryBody(meta *metadata, text string) (string, error) {
	if !meta.hasInput("text_input") {
		return "", errors.New("the model has no text_input, which the probe needs; turn the canary off")
	}
	payload := map[string]any{"text_input": text}
	switch {
	case meta.hasInput("max_tokens"):
		payload["max_tokens"] = 1
		// Older TensorRT-LLM ensembles require these inputs, even if they are
		// empty.
		for _, input := range []string{"bad_words", "stop_words"} {
			if meta.hasInput(input) {
				payload[input] = ""
			}
		}
	case meta.hasInput("sampling_param_max_tokens"):
		payload["sampling_param_max_tokens"] = 1
	default:
		payload["parameters"] = map[string]any{"stream": false, "temperature": 0, "max_tokens": 1}
	}
	body, err := json.Marshal(payload)
	return string(body), err
}
