package tritontest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/socket"
)

// serveGenerate serves generate and generate_stream. Errors before inference are plain JSON
// responses. After that, the first backend response determines the status and the body is
// chunked.
func (p *process) serveGenerate(w http.ResponseWriter, r *http.Request, name, version string, streaming bool) {
	if !allowed(w, r, jsonType, http.MethodPost) {
		return
	}
	eng, err := p.core.Lookup(name, version)
	err = cmp.Or(err, p.core.Serving())
	if encoding := r.Header.Get("Content-Encoding"); err == nil && encoding != "" && encoding != "identity" {
		err = executor.Invalid("Unsupported content-encoding, only 'identity' is supported.")
	}
	if err != nil {
		replyError(w, jsonType, err)
		return
	}
	q, err := decodeGenerate(readBody(r), eng.Model())
	if err != nil {
		replyError(w, jsonType, err)
		return
	}
	out := &responder{
		w: w, control: http.NewResponseController(w), streaming: streaming,
		orca: func() string { return p.orca(r.Header.Get("Endpoint-Load-Metrics-Format")) },
	}
	p.run(r.Context(), socket.Of(r.Context()), eng, q, out)
}

// run serves a decoded request and aborts the connection if the response is incomplete.
func (p *process) run(ctx context.Context, c *socket.Conn, eng *executor.Engine, q executor.Request, out executor.Answer) {
	j := p.core.Begin(executor.HTTP, eng.Model(), q, out.Events())
	c.Carry(j)
	end := p.core.Generate(ctx, eng, j, q, out)
	if end == executor.Running {
		panic(http.ErrAbortHandler)
	}
	j.Ended(end)
}

// responder writes the responses of generate or generate_stream.
type responder struct {
	w         http.ResponseWriter
	control   *http.ResponseController
	streaming bool
	orca      func() string
	responses int
	held      []byte // buffered response of generate, which allows exactly one
}

func (o *responder) Events() bool { return o.streaming }

// start writes the status and headers.
func (o *responder) start(status int) {
	h := o.w.Header()
	if load := o.orca(); load != "" {
		h["endpoint-load-metrics"] = []string{load} // lower case, as Triton writes it
	}
	h.Set("Content-Type", jsonType)
	if o.streaming {
		h.Set("Content-Type", "text/event-stream; charset=utf-8")
	}
	o.w.WriteHeader(status)
}

// Send writes one response as one chunk. For the non-streaming generate endpoint, it buffers the
// response until Finish instead.
func (o *responder) Send(m Model, q executor.Request, s executor.Step) error {
	if o.responses++; o.responses == 1 {
		o.start(http.StatusOK)
	}
	if o.streaming {
		return o.chunk(response(m, q, s))
	}
	if o.held = response(m, q, s); q.Stream {
		return o.control.Flush()
	}
	return nil
}

// chunk writes and flushes one chunk.
func (o *responder) chunk(body []byte) error {
	if o.streaming {
		body = append(append([]byte("data: "), body...), "\n\n"...)
	}
	if _, err := o.w.Write(body); err != nil {
		return fmt.Errorf("write response: %w", err)
	}
	if err := o.control.Flush(); err != nil {
		return fmt.Errorf("flush response: %w", err)
	}
	return nil
}

// Finish ends the body. It ignores write errors because socket.Conn records them.
func (o *responder) Finish(err *executor.Error) End {
	switch {
	case err != nil && err.Early:
		replyError(o.w, jsonType, err)
		return Failed
	case err != nil:
		if o.responses == 0 {
			// The status is always 400, because Triton reads the error code after
			// freeing the error.
			o.start(http.StatusBadRequest)
		}
		_ = o.chunk([]byte(errorJSON(err.Text)))
		return Failed
	case o.streaming:
		return Completed
	case o.responses != 1:
		_ = o.chunk([]byte(errorJSON("generate expects model to produce exactly 1 response, " +
			"use generate stream for model that generates various number of responses")))
		return Failed
	}
	_ = o.chunk(o.held)
	return Completed
}

// response encodes a step as Triton does, with sorted keys and single-element arrays unwrapped.
func response(m Model, q executor.Request, s executor.Step) []byte {
	quoted := func(v string) string { return string(appendJSON(nil, v)) }
	out := map[string]string{
		"model_name":    quoted(m.Name),
		"model_version": quoted(strconv.Itoa(m.Version)),
	}
	if q.ID != "" {
		out["id"] = quoted(q.ID)
	}
	if m.Flavour == executor.TRTLLM {
		out["sequence_end"], out["sequence_id"], out["sequence_start"] = "false", "0", "false"
	}
	for _, o := range q.Shown(m, s) {
		out[o.Name] = string(elements(o))
		if o.Shape > 1 {
			out[o.Name] = "[" + out[o.Name] + "]"
		}
	}
	b := []byte{'{'}
	for i, k := range slices.Sorted(maps.Keys(out)) {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(appendJSON(b, k), ':'), out[k]...)
	}
	return append(b, '}')
}
