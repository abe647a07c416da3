package openai

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// defaultMaxTokens is the token limit for requests that set none, as set by the
// frontend's --default-max-tokens.
const defaultMaxTokens = 16

// request is the body of chat/completions and completions.
type request struct {
	Model         string          `json:"model"`
	Messages      []message       `json:"messages"`
	Prompt        json.RawMessage `json:"prompt"`
	Stream        bool            `json:"stream"`
	StreamOptions *struct {
		IncludeUsage bool `json:"include_usage"`
	} `json:"stream_options"`
	MaxTokens           *int            `json:"max_tokens"`
	MaxCompletionTokens *int            `json:"max_completion_tokens"`
	Stop                json.RawMessage `json:"stop"`
	N                   *int            `json:"n"`
	BestOf              *int            `json:"best_of"`
	Echo                bool            `json:"echo"`
	Suffix              *string         `json:"suffix"`
	LogitBias           json.RawMessage `json:"logit_bias"`
}

// message is a chat message. Its content is a string or a list of parts.
type message struct {
	Role    string          `json:"role"`
	Content json.RawMessage `json:"content"`
}

func (m message) text() string {
	var whole string
	if json.Unmarshal(m.Content, &whole) == nil {
		return whole
	}
	var parts []struct {
		Text string `json:"text"`
	}
	_ = json.Unmarshal(m.Content, &parts) // other types yield no text
	var b strings.Builder
	for _, p := range parts {
		b.WriteString(p.Text)
	}
	return b.String()
}

// prompt renders messages with the simulated chat template.
func prompt(messages []message) string {
	var b strings.Builder
	for _, m := range messages {
		fmt.Fprintf(&b, "<|%s|> %s\n", m.Role, m.text())
	}
	return b.String() + "<|assistant|>"
}

// apiError is an error response.
type apiError struct {
	status int
	detail any
}

func badRequest(format string, args ...any) *apiError {
	return &apiError{http.StatusBadRequest, fmt.Sprintf(format, args...)}
}

// unprocessable returns a validation error in pydantic's format.
func unprocessable(kind, field, text string) *apiError {
	return &apiError{http.StatusUnprocessableEntity, []object{{"type": kind, "loc": []string{"body", field}, "msg": text}}}
}

func decode(body []byte, into any) *apiError {
	if err := json.Unmarshal(body, into); err != nil {
		if json.Valid(body) {
			return unprocessable("model_attributes_type", "", "Input should be of another type: "+err.Error())
		}
		return unprocessable("json_invalid", "0", "JSON decode error")
	}
	return nil
}

// decodeCompletion parses and validates a completion or chat completion request.
func (h *Handler) decodeCompletion(body []byte, chat bool) (*executor.Engine, request, executor.Request, *apiError) {
	var r request
	if p := decode(body, &r); p != nil {
		return nil, r, executor.Request{}, p
	}
	switch {
	case r.Model == "":
		return nil, r, executor.Request{}, unprocessable("missing", "model", "Field required")
	case chat && len(r.Messages) == 0:
		return nil, r, executor.Request{}, unprocessable("missing", "messages", "Field required")
	case !chat && len(r.Prompt) == 0:
		return nil, r, executor.Request{}, unprocessable("missing", "prompt", "Field required")
	}
	eng, p := h.admit(r)
	if p != nil {
		return nil, r, executor.Request{}, p
	}
	if chat {
		r.MaxTokens = cmp.Or(r.MaxCompletionTokens, r.MaxTokens)
		return eng, r, r.toCore(eng.Model(), prompt(r.Messages)), nil
	}
	var text string
	switch {
	case r.Suffix != nil:
		p = badRequest("suffix is not currently supported")
	case json.Unmarshal(r.Prompt, &text) != nil:
		p = badRequest("only single string input is supported")
	case text == "":
		p = badRequest("prompt must be non-empty")
	case r.BestOf != nil && eng.Model().Flavour == executor.VLLM:
		p = badRequest("best_of is no longer supported in vLLM backend, removed from vLLM V1 engine")
	}
	if p != nil {
		return nil, r, executor.Request{}, p
	}
	q := r.toCore(eng.Model(), text)
	q.Prepend = r.Echo
	return eng, r, q, nil
}

// admit looks up the model and rejects options that the frontend does not support.
func (h *Handler) admit(r request) (*executor.Engine, *apiError) {
	eng, err := h.lookup(r.Model)
	switch {
	case err != nil:
		return nil, badRequest("Unknown model: %s", r.Model)
	case r.N != nil && *r.N > 1:
		return nil, badRequest("Received n=%d, but only single choice (n=1) is currently supported", *r.N)
	case len(r.LogitBias) > 0 && string(r.LogitBias) != "null":
		return nil, badRequest("logit bias is not currently supported")
	case r.StreamOptions != nil && !r.Stream:
		return nil, badRequest("`stream_options` can only be used when `stream` is True")
	}
	return eng, nil
}

// toCore converts r to a backend request.
func (r request) toCore(m executor.Model, prompt string) executor.Request {
	q := executor.Request{
		Prompt: prompt, PromptTokens: executor.CountTokens(prompt), Stream: r.Stream, MaxTokens: cmp.Or(m.DefaultMaxTokens, defaultMaxTokens), Stop: executor.Stops(r.Stop),
	}
	if r.MaxTokens != nil {
		q.MaxTokens = *r.MaxTokens
	}
	return q
}
