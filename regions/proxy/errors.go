package proxy

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admit"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/shape"
)

// statusClientGone is the customary status in logs of a client that left before
// its answer; nobody receives it.
const statusClientGone = 499

// Why a request ended without a pod's answer, or with a part of it.
var (
	errSilent       = errors.New("timed out waiting for the pod's first output")
	errStalled      = errors.New("timed out reading from the pod")
	errTotal        = errors.New("the request took too long")
	errNoConnection = errors.New("connection attempt timed out")
	errDismissed    = errors.New("the gateway is shutting down")
	errIdle         = errors.New("the stream was idle for too long; open a new one")
	errDraining     = errors.New("the pod is shutting down")
	errNoRoom       = errors.New("the peer region has no free capacity")
	errAborted      = errors.New("the pod dropped the request before any output")
	errDeadline     = errors.New("the client's deadline was exceeded")
	errNotJSON      = errors.New("the request body is not JSON")
	errClientGone   = errors.New("the client disconnected")
	errOwnTrouble   = errors.New("the gateway lacks the file descriptors, ports or memory to connect")
	errSwitched     = errors.New("unexpected 101 Switching Protocols response")
)

// fieldError is a request's header field that is not accepted.
type fieldError struct {
	status int
	text   string
}

// Error is what the client is told.
func (e *fieldError) Error() string { return e.text }

// refusedError is a request that no place could be had for.
type refusedError struct {
	refusal pool.Refusal
	model   regions.ModelName
	guest   bool // another region sent it, which can ask elsewhere
}

// Error is what the client is told.
func (e *refusedError) Error() string {
	if e.refusal == pool.UnknownModel {
		// Triton's words.
		return fmt.Sprintf("Request for unknown model: '%s' is not found", e.model)
	}
	if e.refusal == pool.PinnedOut {
		return fmt.Sprintf("the pod that holds this request's state for model '%s' is unavailable; start a new sequence or conversation", e.model)
	}
	return fmt.Sprintf("no pod can take a request for model '%s' at the moment, try again", e.model)
}

// noPortError is a request for an API that none of the model's pods serves.
type noPortError struct {
	model    regions.ModelName
	frontend regions.Frontend
}

// Error returns the cause and the remedy.
func (e *noPortError) Error() string {
	api, other := "KServe", "the OpenAI API under /v1"
	switch e.frontend {
	case regions.OpenAI:
		api, other = "OpenAI", "the KServe API under /v2"
	case regions.GRPC:
		api, other = "gRPC", "HTTP"
	case regions.HTTP:
	}
	return fmt.Sprintf("no pod of model '%s' serves the %s API: use %s, or add the pods' %s port to agent.discovery", e.model, api, other, e.frontend)
}

// waitedError is a request that could not or not longer wait for a place.
type waitedError struct {
	err   *admit.RefusedError
	none  bool // there was no pod at all, rather than busy ones
	model regions.ModelName
}

// Error is what the client is told.
func (e *waitedError) Error() string {
	if e.none {
		return (&refusedError{model: e.model, refusal: pool.NoPod}).Error()
	}
	return fmt.Sprintf("all pods of model '%s' are busy, try again", e.model)
}

// lostError is a pod or region that could not be reached or was lost.
type lostError struct {
	place place.Place
	err   error
}

// Error names the place, for the log.
func (e *lostError) Error() string { return fmt.Sprintf("%s: %v", e.place.String(), e.err) }

// Unwrap gives the reason.
func (e *lostError) Unwrap() error { return e.err }

// fault is an answer that the proxy gives itself.
type fault struct {
	status int
	reason string // one word for programs, in ReasonHeader
	text   string
	retry  time.Duration // when it is worth trying again; 0 if not
	client bool          // the client's doing
	hangUp bool          // what is left of the request is not to be read
	fresh  bool          // provably nothing of the request was begun
}

// faultOf maps everything that can go wrong before an answer's first byte to
// what the client is told. It is the one place where statuses are chosen.
func faultOf(err error) fault {
	if f, ok := clientFault(err); ok {
		return f
	}
	var refused *refusedError
	var waited *waitedError
	var told *resume.PodError
	switch {
	case errors.As(err, &told):
		return fault{status: told.Status(), reason: "pod-error", text: told.Text, retry: retryAfter()}
	case errors.As(err, &refused) && refused.refusal == pool.UnknownModel:
		return fault{status: http.StatusNotFound, reason: "unknown-model", text: refused.Error()}
	case errors.As(err, new(*noPortError)):
		return fault{status: http.StatusNotImplemented, reason: pool.NoPort.String(), text: err.Error(), fresh: true}
	case errors.As(err, &refused) && refused.refusal == pool.PinnedOut:
		return fault{status: http.StatusServiceUnavailable, reason: pool.PinnedOut.String(), text: refused.Error(), fresh: true}
	case errors.As(err, &refused):
		return fault{status: http.StatusServiceUnavailable, reason: "no-pod", text: refused.Error(), retry: retryAfter(), fresh: true}
	case errors.As(err, &waited) && waited.none:
		return fault{status: http.StatusServiceUnavailable, reason: "no-pod", text: waited.Error(), retry: waited.err.RetryAfter}
	case errors.As(err, &waited):
		return fault{status: http.StatusTooManyRequests, reason: waited.err.Reason.String(), text: waited.Error(), retry: waited.err.RetryAfter}
	case errors.Is(err, errOwnTrouble):
		return fault{status: http.StatusServiceUnavailable, reason: "no-connections", text: "the gateway is out of connections, try again", retry: retryAfter(), fresh: true}
	case errors.Is(err, errNoConnection):
		return fault{status: http.StatusServiceUnavailable, reason: "connect-timeout", text: "timed out connecting to pods, try again", retry: retryAfter()}
	case errors.Is(err, errDraining), errors.Is(err, link.ErrNotBegun):
		return fault{status: http.StatusServiceUnavailable, reason: "no-pod", text: "no pod could take the request, try again", retry: retryAfter(), fresh: true}
	case errors.Is(err, errTotal):
		return fault{status: http.StatusGatewayTimeout, reason: "total-timeout", text: "the request took too long"}
	case errors.Is(err, resume.ErrAnswer):
		return fault{status: http.StatusBadGateway, reason: "answer-too-large", text: "the response is too large to buffer; use generate_stream"}
	case errors.Is(err, errStalled):
		return fault{status: http.StatusGatewayTimeout, reason: "token-timeout", text: "no token from the pod for too long; the request may have run"}
	case errors.Is(err, errSilent):
		return fault{status: http.StatusGatewayTimeout, reason: "first-byte-timeout", text: "the pod did not respond within the first-byte timeout"}
	case errors.Is(err, errAborted):
		return fault{status: http.StatusBadGateway, reason: "pod-lost", text: errAborted.Error() + ": it failed, or it rejected the request, such as a prompt longer than the model's context"}
	default:
		return fault{status: http.StatusBadGateway, reason: "pod-lost", text: "the connection to the pod was lost before it responded; the request may have run"}
	}
}

// clientFault maps what is the client's doing.
func clientFault(err error) (fault, bool) {
	f := fault{client: true, hangUp: true}
	var field *fieldError
	switch {
	case errors.Is(err, errNotJSON):
		f.status, f.reason, f.text, f.hangUp = http.StatusBadRequest, "bad-body", errNotJSON.Error(), false
	case errors.Is(err, errDeadline):
		f.status, f.reason, f.text, f.hangUp = http.StatusGatewayTimeout, "deadline", errDeadline.Error(), false
	case errors.As(err, &field):
		f.status, f.reason, f.text = field.status, "bad-field", field.text
	case errors.Is(err, errClientGone):
		f.status, f.reason, f.text = statusClientGone, "client-gone", "the client disconnected"
	default:
		f.status, f.reason, f.text = client.Describe(err)
	}
	return f, f.status != 0
}

// retryAfter is 1 to 3 seconds: a pod that crashed is out of rotation within
// one, and clients that were refused together should not come back together.
func retryAfter() time.Duration { return time.Second + rand.N(2*time.Second) }

// write answers in the form of the frontend. Over HTTP/2 there is nothing to hang up:
// what is left of a request ends with its stream, and the others go on.
func (f fault) write(w http.ResponseWriter, r *http.Request, x *exchange) {
	h := w.Header()
	h.Set(RegionHeader, string(x.proxy.opts.Region))
	h.Set(ReasonHeader, f.reason)
	if f.fresh {
		h.Set(NotStartedHeader, "1")
	}
	if f.status == http.StatusNotImplemented {
		h.Set("X-Should-Retry", "false") // the OpenAI and Anthropic SDKs retry every 5xx otherwise
	}
	if f.retry > 0 {
		// Whole seconds (RFC 9110 section 10.2.3), rounded up.
		h.Set("Retry-After", strconv.Itoa(int((f.retry+time.Second-1)/time.Second)))
	}
	if f.hangUp && r.ProtoMajor == 1 {
		h.Set("Connection", "close")
	}
	shape.Error{Status: f.status, Text: f.text, Code: f.code()}.WriteFor(w, x.req.Frontend, r)
}

// code is OpenAI's word for what is wrong.
func (f fault) code() string {
	if f.status == http.StatusNotFound {
		return "model_not_found"
	}
	return strings.ReplaceAll(f.reason, "-", "_")
}
