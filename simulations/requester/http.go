package requester

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// API is an HTTP API that generates text.
type API string

// Triton's generate extension and OpenAI's completions, each unstreamed and streamed, and OpenAI's chat.
const (
	Generate          API = "generate"
	GenerateStream    API = "generate_stream"
	Completions       API = "completions"
	CompletionsStream API = "completions_stream"
	// ChatStream asks the engine to generate all the request's tokens, even if the model would stop before.
	ChatStream API = "chat_stream"
)

// encode returns the path and the body of a request.
func (api API) encode(q Request) (path, body string) {
	if q.Body != nil {
		return q.Path, string(q.Body)
	}
	if api == ChatStream {
		chat, _ := json.Marshal(map[string]any{ // these types always marshal
			"model": q.Model, "messages": []map[string]string{{"role": "user", "content": q.Prompt}},
			"max_tokens": q.Tokens, "ignore_eos": true, "stream": true,
		})
		return "/v1/chat/completions", string(chat)
	}
	if api == Completions || api == CompletionsStream {
		const format = `{"model":%q,"prompt":%q,"stream":%v,"max_tokens":%d}`
		return "/v1/completions", fmt.Sprintf(format, q.Model, q.Prompt, api == CompletionsStream, q.Tokens)
	}
	const format = `{"text_input":%q,"stream":%v,"exclude_input_in_output":true,"parameters":{"max_tokens":%d}}`
	return "/v2/models/" + q.Model + "/" + string(api), fmt.Sprintf(format, q.Prompt, api == GenerateStream, q.Tokens)
}

// NewHTTP returns a requester for a base URL.
func NewHTTP(base string, transport *http.Transport, api API) Requester {
	return &httpRequester{base: base, api: api, http: &http.Client{Transport: transport}}
}

// StatusError is a response with a status other than 200.
type StatusError struct {
	Code         int
	Reason, Body string
}

// Error implements error.
func (e *StatusError) Error() string {
	if e.Reason == "" {
		return fmt.Sprintf("%d %s: %s", e.Code, http.StatusText(e.Code), e.Body)
	}
	return fmt.Sprintf("%d %s (%s): %s", e.Code, http.StatusText(e.Code), e.Reason, e.Body)
}

type httpRequester struct {
	base string
	api  API
	http *http.Client
}

func (h *httpRequester) Close() { h.http.CloseIdleConnections() }

func (h *httpRequester) Generate(ctx context.Context, q Request) (Response, error) {
	var a Response
	path, body := h.api.encode(q)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, h.base+path, strings.NewReader(body))
	if err != nil {
		return a, err
	}
	for name, value := range q.Header {
		req.Header.Set(name, value)
	}
	res, err := h.http.Do(req)
	if err != nil {
		return a, err
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(res.Body, 1<<10))
		return a, &StatusError{Code: res.StatusCode, Reason: res.Header.Get(proxy.ReasonHeader), Body: string(text)}
	}
	if isStream := strings.HasPrefix(res.Header.Get("Content-Type"), "text/event-stream"); q.Body != nil && !isStream {
		_, err = io.Copy(io.Discard, res.Body) // it may hold tensors of any size
		return a, err
	}
	err = a.readBody(q, res.Body)
	a.Resumed = res.Trailer.Get(proxy.ResumedHeader)+res.Header.Get(proxy.ResumedHeader) != ""
	return a, err
}

// readBody reads a body of server-sent events or a single JSON object.
func (a *Response) readBody(q Request, body io.Reader) error {
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		data := strings.TrimPrefix(lines.Text(), "data: ")
		isComment := strings.HasPrefix(data, ":")
		if data == "" || data == "[DONE]" || isComment || strings.HasPrefix(data, "event:") {
			continue
		}
		var event struct {
			Text    string `json:"text_output"`
			Choices []struct {
				Text  string
				Delta struct{ Content string }
			}
			Error any // a string from Triton, an object from OpenAI
		}
		if err := json.Unmarshal([]byte(data), &event); err != nil {
			return fmt.Errorf("decode event %q: %w", data, err)
		}
		for _, choice := range event.Choices {
			event.Text += choice.Text + choice.Delta.Content
		}
		a.addText(q, event.Text)
		if event.Error != nil {
			return errors.New(data)
		}
	}
	return lines.Err()
}
