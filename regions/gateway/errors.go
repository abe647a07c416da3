package gateway

import (
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/rpc"
	"github.com/rhumb-lb/rhumb/regions/shape"
)

// refusal is an answer to a request that is not served.
type refusal struct {
	status int
	text   string
	reason string // for Rhumb-Reason; may be empty
	allow  string // the method of a 405
	hangUp bool   // the connection is closed after it; over HTTP/2 only its stream ends
	retry  int    // seconds after which a 429 or 503 may come again
	fresh  bool   // another region's gateway can ask elsewhere: nothing was begun
	accept string // the encodings of messages that are taken instead
	// In OpenAI's words, what of the request is wrong, and how.
	param, code string
}

// Error is what the client is told.
func (e *refusal) Error() string { return e.text }

func badRequest(text string) error {
	return &refusal{status: http.StatusBadRequest, text: text, hangUp: true}
}

// notFound has Triton's words for a path that it does not know.
func notFound() error { return &refusal{status: http.StatusNotFound, text: "Not Found"} }

// tooMany refuses for a while. Retry-After has whole seconds (RFC 9110 section
// 10.2.3): rounded up, so that who heeds it is admitted.
func tooMany(wait time.Duration) error {
	return &refusal{
		status: http.StatusTooManyRequests, text: "too many requests for this API key",
		retry: int((wait + time.Second - 1) / time.Second),
	}
}

// forbidden is the same for models that exist and that do not.
func forbidden() error {
	return &refusal{status: http.StatusForbidden, text: "this API key is not allowed to use this model"}
}

// misdirected tells a client that is bound to other regions to go there (RFC 9110 section
// 15.5.20): its answer from DNS may be an old one, or another host's.
func misdirected(to []regions.ID) error {
	names := make([]string, len(to))
	for i, r := range to {
		names[i] = string(r)
	}
	return &refusal{status: http.StatusMisdirectedRequest, text: "requests of this API key are served in " + strings.Join(names, ", ") + " only"}
}

// reply answers a refused request in the form that its client knows.
func reply(w *visit, r *http.Request, err error) {
	no := &refusal{status: http.StatusInternalServerError, text: "internal error"}
	errors.As(err, &no)
	if no.allow != "" {
		w.Header().Set("Allow", no.allow)
	}
	if no.reason != "" {
		w.Header().Set(proxy.ReasonHeader, no.reason)
		no.code = strings.ReplaceAll(no.reason, "-", "_")
	}
	if no.fresh {
		w.Header().Set(notStartedHeader, "1")
	}
	if no.accept != "" {
		w.Header().Set(rpc.AcceptEncodingHeader, no.accept)
	}
	switch no.status {
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", "Bearer")
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		w.Header().Set("Retry-After", strconv.Itoa(no.retry))
	}
	if no.hangUp && r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close")
	}
	form := shape.FrontendOf(r)
	if w.route.frontend == regions.OpenAI {
		form = regions.OpenAI // also for extra paths
	}
	shape.Error{Status: no.status, Text: no.text, Param: no.param, Code: no.code}.WriteFor(w, form, r)
}

// noModel has OpenAI's words for a model that is not there.
func noModel(m regions.ModelName) error {
	return &refusal{
		status: http.StatusNotFound, text: "The model '" + string(m) + "' does not exist",
		param: "model", code: "model_not_found",
	}
}
