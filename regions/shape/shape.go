// Package shape writes an error in the form in which the clients of a frontend
// look for it.
package shape

import (
	"encoding/json"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/rpc"
)

// Error is an answer that is not a pod's.
type Error struct {
	Status int    // of HTTP
	Text   string // for the client
	// Param names what of the request is wrong, and Code what is wrong with it, in
	// OpenAI's words; empty if it has none.
	Param, Code string
}

// Write answers with an error: Triton's {"error": "text"} over HTTP, OpenAI's error
// object, or gRPC's status without a body. Fields that the header has already stay.
func (e Error) Write(w http.ResponseWriter, f regions.Frontend) {
	if f == regions.GRPC {
		rpc.Refuse(w, rpc.FromHTTP(e.Status), e.Text)
		return
	}
	var v any = map[string]string{"error": e.Text}
	if f == regions.OpenAI {
		if e.Code == "model_not_found" {
			e.Param = "model"
		}
		v = map[string]object{"error": {e.Text, kind(e.Status), word(e.Param), word(e.Code)}}
	}
	e.writeJSON(w, v)
}

// WriteFor is like Write, but uses Anthropic's error object if r is a request of
// Anthropic's API.
func (e Error) WriteFor(w http.ResponseWriter, f regions.Frontend, r *http.Request) {
	if f != regions.OpenAI || !IsAnthropic(r) {
		e.Write(w, f)
		return
	}
	e.writeJSON(w, map[string]any{"type": "error", "error": map[string]string{"type": anthropicKind(e.Status), "message": e.Text}})
}

// IsAnthropic reports whether r belongs to Anthropic's API. On paths that it
// shares with OpenAI's, such as /v1/models, the version header decides.
func IsAnthropic(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path+"/", "/v1/messages/") || r.Header.Get("Anthropic-Version") != ""
}

// FrontendOf returns the frontend whose error format the sender of r expects,
// whether or not the path exists.
func FrontendOf(r *http.Request) regions.Frontend {
	p := r.URL.Path
	switch {
	case rpc.IsCall(r):
		return regions.GRPC
	case tritonAlias.MatchString(p):
		return regions.HTTP
	case strings.HasPrefix(p, "/v1/"), p == "/v2/rerank", p == "/rerank", p == "/tokenize", p == "/detokenize":
		return regions.OpenAI
	default:
		return regions.HTTP
	}
}

// tritonAlias matches Triton's routes under /v1.
var tritonAlias = regexp.MustCompile(`^/v1/models/[^/]+/(versions/.*|ready|config|stats|infer|generate|generate_stream)$`)

// anthropicKind returns Anthropic's error type for a status.
func anthropicKind(status int) string {
	switch {
	case status == http.StatusNotFound:
		return "not_found_error"
	case status == http.StatusRequestEntityTooLarge:
		return "request_too_large"
	case status == http.StatusServiceUnavailable:
		return "overloaded_error"
	case status == http.StatusGatewayTimeout:
		return "timeout_error"
	case status >= http.StatusInternalServerError:
		return "api_error"
	default:
		return kind(status)
	}
}

func (e Error) writeJSON(w http.ResponseWriter, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		body = []byte(`{"error":"internal error"}`) // strings always marshal
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(e.Status)
	_, _ = w.Write(body) // the log has the status; who does not take it is gone
}

// object is OpenAI's error object. Param and Code are null without a word.
type object struct {
	Message string  `json:"message"`
	Type    string  `json:"type"`
	Param   *string `json:"param"`
	Code    *string `json:"code"`
}

func word(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// kind is OpenAI's type for a status, by which its libraries choose an exception
// where the status alone does not tell.
func kind(status int) string {
	switch {
	case status == http.StatusUnauthorized:
		return "authentication_error"
	case status == http.StatusForbidden:
		return "permission_error"
	case status == http.StatusTooManyRequests:
		return "rate_limit_error"
	case status >= http.StatusInternalServerError:
		return "server_error"
	default:
		return "invalid_request_error"
	}
}
