package openai

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/socket"
)

// Response types. The field order matches Triton's schemas.
type (
	usage struct {
		PromptTokens     int `json:"prompt_tokens"`
		TotalTokens      int `json:"total_tokens"`
		CompletionTokens int `json:"completion_tokens"`
	}
	body struct {
		ID                string  `json:"id"`
		Choices           []any   `json:"choices"`
		Created           int64   `json:"created"`
		Model             string  `json:"model"`
		SystemFingerprint *string `json:"system_fingerprint"`
		Object            string  `json:"object"`
		Usage             *usage  `json:"usage"`
	}
	completionChoice struct {
		FinishReason *string `json:"finish_reason"`
		Index        int     `json:"index"`
		Logprobs     *string `json:"logprobs"`
		Text         string  `json:"text"`
	}
	deltaChoice struct {
		Delta        delta   `json:"delta"`
		Logprobs     *string `json:"logprobs"`
		FinishReason *string `json:"finish_reason"`
		Index        int     `json:"index"`
	}
	delta struct {
		Content      string  `json:"content"`
		FunctionCall *string `json:"function_call"`
		Role         *string `json:"role"`
	}
	messageChoice struct {
		FinishReason *string         `json:"finish_reason"`
		Index        int             `json:"index"`
		Message      responseMessage `json:"message"`
		Logprobs     *string         `json:"logprobs"`
	}
	responseMessage struct {
		Content      string  `json:"content"`
		ToolCalls    *string `json:"tool_calls"`
		Role         string  `json:"role"`
		FunctionCall *string `json:"function_call"`
	}
)

// Triton's finish reason is always "stop".
var finish, assistant = "stop", "assistant"

const chatPath = "/v1/chat/completions"

// complete serves a completion or chat completion, and aborts the connection if the response is incomplete.
func (h *Handler) complete(w http.ResponseWriter, r *http.Request, b []byte) {
	chat := r.URL.Path == chatPath
	eng, req, q, p := h.decodeCompletion(b, chat)
	if p != nil {
		reply(w, p.status, object{"detail": p.detail})
		return
	}
	out := &writer{
		w: w, control: http.NewResponseController(w), chat: chat, streaming: q.Stream,
		includeUsage: req.StreamOptions != nil && req.StreamOptions.IncludeUsage,
		body:         body{ID: "cmpl-" + uuid(), Created: time.Now().Unix(), Model: req.Model, Object: "text_completion"},
	}
	ctx, cancel := context.WithCancel(h.generationContext(r))
	defer cancel()
	if q.Stream {
		defer context.AfterFunc(r.Context(), cancel)()
	}
	if chat {
		out.body.Object = "chat.completion"
		if q.Stream {
			out.body.Object = "chat.completion.chunk"
		}
	}
	j := h.core.Begin(executor.OpenAI, eng.Model(), q, q.Stream)
	socket.Of(r.Context()).Carry(j)
	out.broken = out.begin() != nil
	end := h.core.Generate(ctx, eng, j, q, out)
	j.Ended(end)
	if end == executor.Running || out.broken {
		panic(http.ErrAbortHandler)
	}
}

func uuid() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// writer writes a chat or completion response.
type writer struct {
	w            http.ResponseWriter
	control      *http.ResponseController
	body         body
	chat         bool
	streaming    bool
	includeUsage bool // send a final chunk with token usage
	used         usage
	counted      bool // the backend reports token counts
	ended        bool // the finish reason has been sent
	broken       bool // abort the stream without a terminator
}

// Events reports whether the response is streamed.
func (o *writer) Events() bool { return o.streaming }

// begin sends a stream's headers and, for a chat, the role chunk. Both precede any work by the
// model.
func (o *writer) begin() error {
	if !o.streaming {
		return nil
	}
	o.w.Header().Set("Content-Type", "text/event-stream; charset=utf-8")
	o.w.WriteHeader(http.StatusOK)
	if o.chat {
		return o.chunk(deltaChoice{Delta: delta{Role: &assistant}}, nil)
	}
	return o.control.Flush()
}

// chunk sends one event. A nil choice yields an empty choices list.
func (o *writer) chunk(choice any, u *usage) error {
	b := o.body
	b.Usage, b.Choices = u, []any{}
	if choice != nil {
		b.Choices = append(b.Choices, choice)
	}
	return o.event(string(compact(b)))
}

func (o *writer) event(data string) error {
	if _, err := fmt.Fprintf(o.w, "data: %s\n\n", data); err != nil {
		return fmt.Errorf("write event: %w", err)
	}
	if err := o.control.Flush(); err != nil {
		return fmt.Errorf("flush event: %w", err)
	}
	return nil
}

// Send writes one stream event or the whole non-streaming response. With vLLM, the last token's
// event carries the finish reason.
func (o *writer) Send(m executor.Model, q executor.Request, s executor.Step) error {
	o.used.PromptTokens = q.PromptTokens
	o.used.CompletionTokens += s.Tokens
	o.used.TotalTokens = o.used.PromptTokens + o.used.CompletionTokens
	o.counted = m.Flavour == executor.VLLM
	if o.streaming {
		o.ended = s.Last() && m.Flavour == executor.VLLM
		o.broken = o.broken || o.piece(s.Text, o.ended) != nil
		return nil
	}
	b := o.body
	if o.counted {
		b.Usage = &o.used
	}
	if o.chat {
		b.Choices = []any{messageChoice{FinishReason: &finish, Message: responseMessage{Content: q.Text(s), Role: assistant}}}
	} else {
		b.Choices = []any{completionChoice{FinishReason: &finish, Text: q.Text(s)}}
	}
	reply(o.w, http.StatusOK, b)
	return nil
}

func (o *writer) piece(text string, last bool) error {
	var reason *string
	if last {
		reason = &finish
	}
	if o.chat {
		return o.chunk(deltaChoice{Delta: delta{Content: text}, FinishReason: reason}, nil)
	}
	return o.chunk(completionChoice{FinishReason: reason, Text: text}, nil)
}

// Finish ends the response. A failed stream is aborted without an error message.
func (o *writer) Finish(err *executor.Error) executor.End {
	switch {
	case err != nil && o.streaming:
		o.broken = true
		return executor.Failed
	case err != nil:
		reply(o.w, http.StatusInternalServerError, detail(err.Text))
		return executor.Failed
	case !o.streaming:
		return executor.Completed
	}
	var failed error
	if !o.ended {
		failed = o.piece("", true)
	}
	if o.includeUsage && o.counted && failed == nil {
		failed = o.chunk(nil, &o.used)
	}
	if failed == nil {
		failed = o.event("[DONE]")
	}
	o.broken = o.broken || failed != nil
	return executor.Completed
}
