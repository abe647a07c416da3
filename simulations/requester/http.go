package requester

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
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
	ChatStream        API = "chat_stream"
)

// encode returns the path and the body of a request.
func (api API) encode(q Request) (path, body string) {
	if q.Body != nil {
		return q.Path, string(q.Body)
	}
	if api == ChatStream {
		fields := map[string]any{
			"model": q.Model, "messages": []map[string]string{{"role": "user", "content": q.Prompt}},
			"max_tokens": q.Tokens, "stream": true,
		}
		maps.Copy(fields, q.Fields)
		chat, _ := json.Marshal(fields) // these types always marshal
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

// ErrInStream means that a response with status 200 has reported an error.
var ErrInStream = errors.New("the response has an error")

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
	var counted int
	for lines.Scan() {
		data, isData := strings.CutPrefix(lines.Text(), "data:")
		data = strings.TrimSpace(data)
		if data == "" || data == "[DONE]" || !isData && isOtherField(data) {
			continue
		}
		var e event
		if err := json.Unmarshal([]byte(data), &e); err != nil {
			return fmt.Errorf("decode event %q: %w", data, err)
		}
		text, hasOutput := e.output()
		a.addOutput(q, text, hasOutput)
		counted = max(counted, e.Usage.Tokens)
		if e.Error != nil {
			return fmt.Errorf("%w: %s", ErrInStream, data)
		}
		for _, choice := range e.Choices {
			if choice.FinishReason == "length" && counted == 0 {
				a.Tokens = max(a.Tokens, q.Tokens)
			}
		}
	}
	a.Tokens = cmp.Or(counted, a.Tokens)
	return lines.Err()
}

// isOtherField reports whether a line of server-sent events is a comment, or a field other than data.
func isOtherField(line string) bool {
	name, _, _ := strings.Cut(line, ":")
	return name == "" || name == "event" || name == "id" || name == "retry"
}

// event is a part of a response in Triton's, OpenAI's or Anthropic's format.
type event struct {
	Text    string `json:"text_output"`
	Choices []struct {
		Text         string
		Delta        map[string]any
		FinishReason string `json:"finish_reason"`
	}
	Delta any // in the Responses and Messages APIs
	Usage struct {
		Tokens int `json:"completion_tokens"`
	}
	Error any // a string from Triton, an object from OpenAI
}

// output returns the text of the answer, and reports whether there is other output, such as reasoning or a tool call.
func (e *event) output() (text string, hasOther bool) {
	text = e.Text
	hasOther = isOutput(e.Delta)
	for _, choice := range e.Choices {
		content, _ := choice.Delta["content"].(string)
		text += choice.Text + content
		hasOther = hasOther || isOutput(choice.Delta)
	}
	return text, hasOther
}

// isOutput reports whether a delta holds anything that a model has generated. Engines have many names for that.
func isOutput(delta any) bool {
	switch delta := delta.(type) {
	case string:
		return delta != ""
	case []any:
		return slices.ContainsFunc(delta, isOutput)
	case map[string]any:
		for name, value := range delta {
			if name != "role" && name != "type" && name != "stop_reason" && isOutput(value) {
				return true
			}
		}
	}
	return false
}
