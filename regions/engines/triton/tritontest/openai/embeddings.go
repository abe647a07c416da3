package openai

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/socket"
)

const (
	// defaultDimensions is the embedding size if the request sets none. It is
	// small to keep embeddings readable.
	defaultDimensions = 16
	// maxDimensions is the largest accepted embedding size. It exceeds that of
	// real models.
	maxDimensions = 16384
)

type embedRequest struct {
	Model          string          `json:"model"`
	Input          json.RawMessage `json:"input"`
	Dimensions     int             `json:"dimensions"`
	EncodingFormat string          `json:"encoding_format"`
}

// embed serves /v1/embeddings with a vector that depends only on the model and
// the input.
func (h *Handler) embed(w http.ResponseWriter, r *http.Request, b []byte) {
	req := embedRequest{Dimensions: defaultDimensions, EncodingFormat: "float"}
	p := decode(b, &req)
	if p == nil {
		p = req.check()
	}
	if p != nil {
		reply(w, p.status, object{"detail": p.detail})
		return
	}
	eng, err := h.core.Lookup(req.Model, "")
	switch {
	case err != nil:
		reply(w, http.StatusBadRequest, detail("Unknown model: "+req.Model))
		return
	case eng.Model().Flavour == executor.TRTLLM:
		reply(w, http.StatusBadRequest, detail("TRT-LLM backend and Python backend do not support embedding requests"))
		return
	}
	input := req.text()
	q := executor.Request{Prompt: input, PromptTokens: executor.CountTokens(input), MaxTokens: 1}
	j := h.core.Begin(executor.OpenAI, eng.Model(), q, false)
	socket.Of(r.Context()).Carry(j)
	end := h.core.Generate(h.generationContext(r), eng, j, q, &embeddingWriter{w: w, request: req})
	j.Ended(end)
	if end == executor.Running {
		panic(http.ErrAbortHandler)
	}
}

func (r embedRequest) check() *apiError {
	switch {
	case r.Model == "":
		return unprocessable("missing", "model", "Field required")
	case len(r.Input) == 0 || r.text() == "":
		return unprocessable("missing", "input", "Field required")
	case r.Dimensions < 1 || r.Dimensions > maxDimensions:
		return unprocessable("value_error", "dimensions", "Input should be from 1 to 16384")
	case r.EncodingFormat != "float" && r.EncodingFormat != "base64":
		return unprocessable("literal_error", "encoding_format", "Input should be 'float' or 'base64'")
	}
	return nil
}

// text returns the input as a string. Token IDs are joined with spaces.
func (r embedRequest) text() string {
	var one string
	if json.Unmarshal(r.Input, &one) == nil {
		return one
	}
	var tokens []json.Number
	_ = json.Unmarshal(r.Input, &tokens) // other types are rejected as empty input
	words := make([]string, 0, len(tokens))
	for _, t := range tokens {
		words = append(words, t.String())
	}
	return strings.Join(words, " ")
}

// embeddingWriter writes an embeddings response.
type embeddingWriter struct {
	w       http.ResponseWriter
	request embedRequest
}

// Events returns false: embeddings are not streamed.
func (v *embeddingWriter) Events() bool { return false }

// Send writes the response.
func (v *embeddingWriter) Send(m executor.Model, q executor.Request, _ executor.Step) error {
	var embedding any = executor.Embedding(m, q.Prompt, v.request.Dimensions)
	if floats := embedding.([]float32); v.request.EncodingFormat == "base64" {
		raw, _ := binary.Append(nil, binary.LittleEndian, floats) // cannot fail for floats
		embedding = base64.StdEncoding.EncodeToString(raw)
	}
	reply(v.w, http.StatusOK, object{
		"object": "list", "model": m.Name,
		"data":  []object{{"object": "embedding", "embedding": embedding, "index": 0}},
		"usage": object{"prompt_tokens": q.PromptTokens, "total_tokens": q.PromptTokens},
	})
	return nil
}

// Finish writes err, if any, and returns the outcome.
func (v *embeddingWriter) Finish(err *executor.Error) executor.End {
	if err != nil {
		reply(v.w, http.StatusInternalServerError, detail(err.Text))
		return executor.Failed
	}
	return executor.Completed
}
