package proxy

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/shape"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// statusClientGone is the conventional log status for a client that disconnected before the
// response.
const statusClientGone = 499

// shouldRetryHeader can keep the OpenAI and Anthropic SDKs from retrying, as they otherwise do after every 5xx.
const shouldRetryHeader = "X-Should-Retry"

// Causes of a missing or incomplete response.
var (
	errFirstByteTimeout = errors.New("timed out waiting for the pod's first output")
	errStalled          = errors.New("timed out reading from the pod")
	errTotal            = errors.New("the request took too long")
	errNoConnection     = errors.New("connection attempt timed out")
	errShuttingDown     = errors.New("the gateway is shutting down")
	errIdle             = errors.New("the stream was idle for too long; open a new one")
	errDraining         = errors.New("the pod is shutting down")
	errNoRoom           = errors.New("the peer region has no free capacity")
	errUnfit            = fmt.Errorf("%w for this kind of request", errNoRoom)
	errPodDied          = errors.New("the pod died before any output")
	errAborted          = errors.New("the pod dropped the request before any output")
	errLocalResources   = errors.New("the gateway lacks the file descriptors, ports or memory to connect")
	errIncomplete       = errors.New("the stream has ended with an error event")
	errSwitched         = errors.New("unexpected 101 Switching Protocols response")

	errDeadline   error = errorResponse{status: http.StatusGatewayTimeout, reason: "deadline", text: "Deadline Exceeded: the client's own timeout has passed", client: true}
	errNotJSON    error = errorResponse{status: http.StatusBadRequest, reason: "bad-body", text: "the request body is not JSON", client: true}
	errClientGone error = errorResponse{status: statusClientGone, reason: "client-gone", text: "the client disconnected", client: true, closeConn: true}
)

// headerError reports an unacceptable request header.
func headerError(status int, text string) errorResponse {
	return errorResponse{status: status, reason: "bad-field", text: text, client: true, closeConn: true}
}

// noPodText is the format of the message for a model that has no pod available.
const noPodText = "no pod can take a request for model '%s' at the moment, try again"

// refusedError reports that no pod or peer region can take a request.
func refusedError(refusal pool.Refusal, model core.ModelName) errorResponse {
	switch refusal {
	case pool.UnknownModel:
		// The message is the same as Triton's.
		text := fmt.Sprintf("Request for unknown model: '%s' is not found", model)
		return errorResponse{status: http.StatusNotFound, reason: "unknown-model", text: text}
	case pool.PinnedOut:
		text := fmt.Sprintf("the pod that holds this request's state for model '%s' is unavailable; start a new sequence or conversation", model)
		return errorResponse{status: http.StatusServiceUnavailable, reason: refusal.String(), text: text, notStarted: true}
	default:
		return errorResponse{status: http.StatusServiceUnavailable, reason: "no-pod", text: fmt.Sprintf(noPodText, model), retry: retryAfter(), notStarted: true}
	}
}

// noPortError reports a request for an API that none of the model's pods serves.
func noPortError(req *core.Request) errorResponse {
	model := req.Model
	frontend := req.Frontend
	api := "KServe"
	other := "the OpenAI API under /v1"
	switch frontend {
	case core.OpenAI:
		api = "OpenAI"
		other = "the KServe API under /v2"
	case core.GRPC:
		api = "gRPC"
		other = "HTTP"
	case core.HTTP:
	}
	text := fmt.Sprintf("no pod of model '%s' serves the %s API: use %s, or add the pods' %s port to agent.discovery", model, api, other, frontend)
	if req.Engine != "" {
		text = fmt.Sprintf("no pod of model '%s' runs %s, whose own API is not translated: use the OpenAI API under /v1", model, req.Engine)
	}
	return errorResponse{status: http.StatusNotImplemented, reason: pool.NoPort.String(), text: text, notStarted: true}
}

// queueError reports a rejection by the queue. podless means that no pod was available, as opposed to all being busy.
func queueError(err *admit.RefusedError, podless bool, model core.ModelName) errorResponse {
	if podless {
		return errorResponse{status: http.StatusServiceUnavailable, reason: "no-pod", text: fmt.Sprintf(noPodText, model), retry: err.RetryAfter}
	}
	text := fmt.Sprintf("all pods of model '%s' are busy, try again", model)
	return errorResponse{status: http.StatusTooManyRequests, reason: err.Reason.String(), text: text, retry: err.RetryAfter}
}

// lost adds the attempt's pod or region to its error, for logs.
func (a *attempt) lost(err error) error { return fmt.Errorf("%s: %w", a.place, err) }

// errorResponse is an error response generated by the proxy.
type errorResponse struct {
	status     int
	reason     string // value of ReasonHeader
	text       string
	retry      time.Duration // Retry-After; 0 omits it
	client     bool          // caused by the client
	closeConn  bool          // close the connection without reading the rest
	notStarted bool          // the request certainly did not start
}

// Error returns the message for the client.
func (f errorResponse) Error() string { return f.text }

// responseForError maps any error before the first response byte to a status and message for the client.
func responseForError(err error) errorResponse {
	if status, reason, text := client.Describe(err); status != 0 {
		return errorResponse{status: status, reason: reason, text: text, client: true, closeConn: true}
	}
	var ready errorResponse
	var podErr *resume.PodError
	var unfit *resume.RefusalError
	switch {
	case errors.As(err, &ready):
		return ready
	case errors.As(err, &unfit) && errors.Is(err, errHandover):
		return errorResponse{status: http.StatusUnprocessableEntity, reason: notResumableReason, text: string(unfit.Reason)}
	case errors.As(err, &podErr):
		return errorResponse{status: podErr.Status(), reason: "pod-error", text: podErr.Text, retry: retryAfter()}
	case errors.Is(err, errNoRoom):
		return errorResponse{status: http.StatusServiceUnavailable, reason: "no-pod", text: "no region could take the request, try again", retry: retryAfter()}
	case errors.Is(err, errLocalResources):
		return errorResponse{status: http.StatusServiceUnavailable, reason: "no-connections", text: "the gateway is out of connections, try again", retry: retryAfter(), notStarted: true}
	case errors.Is(err, errNoConnection):
		return errorResponse{status: http.StatusServiceUnavailable, reason: "connect-timeout", text: "timed out connecting to pods, try again", retry: retryAfter()}
	case errors.Is(err, errDraining), errors.Is(err, link.ErrNotBegun):
		return errorResponse{status: http.StatusServiceUnavailable, reason: "no-pod", text: "no pod could take the request, try again", retry: retryAfter(), notStarted: true}
	case errors.Is(err, errTotal):
		return errorResponse{status: http.StatusGatewayTimeout, reason: "total-timeout", text: "the request took too long"}
	case errors.Is(err, resume.ErrAnswer):
		return errorResponse{status: http.StatusBadGateway, reason: "answer-too-large", text: "the response is too large to buffer; use generate_stream"}
	case errors.Is(err, errStalled):
		return errorResponse{status: http.StatusGatewayTimeout, reason: "token-timeout", text: "no token from the pod for too long; the request may have run"}
	case errors.Is(err, errFirstByteTimeout):
		return errorResponse{status: http.StatusGatewayTimeout, reason: "first-byte-timeout", text: "the pod did not respond within the first-byte timeout"}
	case errors.Is(err, errAborted):
		return errorResponse{status: http.StatusBadGateway, reason: "pod-lost", text: errAborted.Error() + ": it failed, or it rejected the request, such as a prompt longer than the model's context"}
	default:
		return errorResponse{status: http.StatusBadGateway, reason: "pod-lost", text: "the connection to the pod was lost before it responded; the request may have run"}
	}
}

// retryAfter returns 1 to 3 seconds. A crashed pod leaves rotation within a second, and the jitter
// keeps clients from retrying in step.
func retryAfter() time.Duration { return time.Second + rand.N(2*time.Second) }

// write sends the error in the client's format. An HTTP/2 connection stays open, because ending
// the stream discards the rest of the request.
func (f errorResponse) write(w http.ResponseWriter, r *http.Request, x *exchange) {
	h := w.Header()
	if x.fleet == nil {
		h.Set(RegionHeader, string(x.proxy.opts.Region))
	}
	h.Set(ReasonHeader, f.reason)
	if f.notStarted {
		h.Set(NotStartedHeader, "1")
	}
	if x.forwardedWait.over {
		h.Set(NotStartedHeader, refusedByQueue)
	}
	if f.status == http.StatusUnauthorized {
		h.Set("WWW-Authenticate", "Bearer")
	}
	if f.status == http.StatusNotImplemented {
		h.Set(shouldRetryHeader, "false")
	}
	if f.retry > 0 {
		// Whole seconds (RFC 9110 section 10.2.3), rounded up.
		h.Set("Retry-After", strconv.Itoa(int((f.retry+time.Second-1)/time.Second)))
	}
	if f.closeConn && r.ProtoMajor == 1 {
		h.Set("Connection", "close")
	}
	lacksModel := f.reason == pool.UnknownModel.String()
	if len(x.req.AllowedRegions) > 0 && lacksModel {
		f.text += fmt.Sprintf(" (this API key may be served only in the regions %v; GET /v1/models lists their models)", x.req.AllowedRegions)
	}
	if mayBeTheCause := f.retry > 0 || lacksModel; x.req.Residency != "" && mayBeTheCause {
		f.text += " (the request may be served only in " + x.req.Residency.Describe() + ")"
	}
	shape.Error{Status: f.status, Text: f.text, Code: f.code()}.WriteFor(w, x.req.Frontend, r)
}

// code returns the code for OpenAI's error object.
func (f errorResponse) code() string {
	if f.status == http.StatusNotFound {
		return "model_not_found"
	}
	return strings.ReplaceAll(f.reason, "-", "_")
}
