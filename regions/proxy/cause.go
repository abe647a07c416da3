package proxy

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/retry"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/engine"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/rpc"
)

// readCause classifies a response that the client has none of yet. Its body stays readable.
func (a *attempt) readCause(res *http.Response) retry.Cause {
	switch {
	case a.readsEvents(): // its first events are part of the stream's state, so only a resumption can go on from them
		return retry.Final
	case a.x.lacksState(res):
		return retry.NoState
	case a.kind == retry.Provider: // the gateway chooses among providers
		return retry.Final
	case a.kind == retry.Region:
		return a.regionCause(res)
	case a.kind == retry.Peer && res.Header.Get(ReasonHeader) != "":
		return gatewayCause(res.Header)
	case a.kind.Local() && a.hasUnloadedModel(res) && a.x.hasAlternative(a.dest):
		a.observe(regions.SawAborted, a.x.proxy.opts.Now().Sub(a.begun))
		return retry.NotBegun
	case a.needsLargerContext(res):
		return retry.TooLong
	case a.kind.Local():
		if cause := a.refusal(res); cause != retry.Final {
			return cause
		}
	}
	if a.hidesFailure(res) {
		a.note(toldError)
	}
	a.cause = retry.Final
	switch end := a.classifyResponse(); {
	case isAiling(a.status):
		return retry.Ailing
	case end == regions.EndServed:
		return retry.Final
	case end == regions.EndFailed && a.x.req.Frontend != regions.GRPC && a.status >= http.StatusBadRequest:
		return retry.Erred
	default:
		return retry.Broken
	}
}

// regionCause classifies a region's response to a client's proxy.
func (a *attempt) regionCause(res *http.Response) retry.Cause {
	switch h, reason := res.Header, res.Header.Get(ReasonHeader); {
	case h.Get(NotStartedHeader) != "", res.StatusCode == http.StatusMisdirectedRequest:
		return retry.NoRoom
	case reason == "queue-timeout" && a.x.in.Header[maxWaitHeader] != nil: // the client's own limit has passed
		return retry.Final
	case strings.HasPrefix(reason, "queue-"):
		return retry.Crowded
	case reason != "":
		return gatewayCause(h)
	case isAiling(res.StatusCode): // its pods fail, or its load balancer has found no gateway
		return retry.Ailing
	case res.StatusCode == http.StatusInternalServerError, a.hidesFailure(res):
		return retry.Erred
	default:
		return retry.Final
	}
}

// gatewayCause classifies an error that another region's gateway has generated.
func gatewayCause(h http.Header) retry.Cause {
	switch reason := h.Get(ReasonHeader); {
	case h.Get(killsHeader) == "0": // healthy pods have dropped a request that spilled over
		return retry.Aborted
	case reason == "no-pod", reason == "connect-timeout":
		return retry.Unserved
	case reason == "pod-lost" && parseKills(h.Get(killsHeader)) > 0: // without that count, two pods may have died
		return retry.Unserved
	case reason == "pod-error":
		return retry.Erred
	default:
		return retry.Final
	}
}

// The statuses and endings of Triton's errors for a model that is not loaded.
var (
	unloadedStatuses = []int{http.StatusBadRequest, http.StatusNotFound, http.StatusServiceUnavailable}
	unloadedStates   = regexp.MustCompile(`^(has no available versions|version \d+ is not at ready state|is not found)$`)
)

// hasUnloadedModel reports whether Triton has rejected the request because its model is not loaded, so that nothing ran.
// The whole message must match: one about a step of an ensemble may follow steps that did run.
func (a *attempt) hasUnloadedModel(res *http.Response) bool {
	var message string
	switch {
	case a.x.unaryCall():
		message = statusMessage(res.Header)
	case a.x.req.Frontend == regions.HTTP && slices.Contains(unloadedStatuses, res.StatusCode):
		text, _ := peekError(res) // a partial body does not parse
		if podErr := resume.ParsePodError(text); podErr != nil {
			message = podErr.Text
		}
	}
	if message == "" {
		return false
	}
	name := cmp.Or(a.ownName(), string(a.x.req.Model))
	state, ok := strings.CutPrefix(message, "Request for unknown model: '"+name+"' ")
	return ok && unloadedStates.MatchString(state)
}

// needsLargerContext reports whether the request is too long for its pod, and perhaps not for another.
func (a *attempt) needsLargerContext(res *http.Response) bool {
	if !engine.MayMeanTooLong(res.StatusCode) || !a.x.search.HasLargerContext(a.dest) {
		return false
	}
	text, _ := peekError(res) // a part may be enough
	return engine.SaysTooLong(text)
}

// hasAlternative reports whether the request could go anywhere but to its current pod.
func (x *exchange) hasAlternative(current place.Place) bool {
	maySpill := !x.req.Aside && !pool.Pinned(x.req) && x.search.CanSpill(x.proxy.opts.Now())
	return maySpill || x.hasUntriedPod(current)
}

// hidesFailure reports whether a response blames the client for an engine's failure. Triton returns 400 for any
// generation that fails before its first response.
func (a *attempt) hidesFailure(res *http.Response) bool {
	if res.StatusCode != http.StatusBadRequest || !a.x.generates() {
		return false
	}
	text, _ := peekError(res) // a part may be enough
	return resume.NewPodError(string(text)).Retryable
}

func isAiling(status int) bool {
	return status >= http.StatusBadGateway && status <= http.StatusGatewayTimeout
}

// Triton's messages for requests that never left its queue. They are needed where its status says nothing: over gRPC,
// and from generate. The second is caused by the request's own timeout, so it says nothing about the pod's capacity.
const (
	queueFullMessage    = "Exceeds maximum queue size"
	queueTimeoutMessage = "Request timeout expired"
)

// isBusy reports whether an error message is a rejection by the queue of Triton or of its backend.
func isBusy(message string) bool {
	return strings.Contains(message, queueFullMessage) || strings.Contains(message, queueTimeoutMessage) || engine.SaysFull(message)
}

// maxBusy bounds how many bytes of an error response are inspected.
const maxBusy = 4 << 10

// refusal returns how a pod's response says that it had no room, or retry.Final if it does not. It also notes a router's
// 404 that may be its own failure.
func (a *attempt) refusal(res *http.Response) retry.Cause {
	x := a.x
	if a.cause == retry.Busy { // see checkGRPCResponse
		message := statusMessage(res.Header)
		byScheduler := a.status == http.StatusServiceUnavailable && strings.Contains(message, queueFullMessage)
		if byScheduler || engine.SaysFull(message) {
			return retry.QueueFull
		}
		return retry.Busy
	}
	if res.StatusCode == http.StatusNotFound && a.kind == retry.Router && !x.req.Aside && a.router().ForgetsModels {
		a.note(toldError) // its last worker may just have left
	}
	if res.StatusCode == http.StatusBadRequest && x.in.URL.Path == responsesPath {
		a.restoreStatus(res)
	}
	full := engine.MeansFull(res.StatusCode)
	mayHideRefusal := res.StatusCode == http.StatusBadRequest || res.StatusCode == http.StatusInternalServerError
	if !full && !mayHideRefusal {
		return retry.Final
	}
	start, _ := peekError(res)                              // a part may be enough
	needsWords := !full || x.req.Frontend != regions.OpenAI // an OpenAI server's own status says enough
	switch text := string(start); {
	case needsWords && !x.req.Aside && engine.BodySaysFull(start):
		return retry.QueueFull
	case res.StatusCode == http.StatusBadRequest && x.generates() && isBusy(text):
		return retry.BusyTold
	case !full:
		return retry.Final
	case x.req.Aside, strings.Contains(text, queueTimeoutMessage):
		return retry.Busy
	case isBusy(text):
		return retry.QueueFull
	case a.status == http.StatusServiceUnavailable && a.rerun() < retry.IfRefused && a.dest.Pod.Alone(x.proxy.opts.Now()):
		// An idle pod has cost a client its request, and would go on doing so if that did not count against it.
		return retry.Final
	default:
		return retry.Full
	}
}

// peekError returns the start of an error response's body, which stays readable.
func peekError(res *http.Response) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(res.Body, maxBusy))
	res.Body = &gatheredBody{io.MultiReader(bytes.NewReader(text), res.Body), res.Body}
	return text, err
}

// restoreStatus corrects the status of a response in which SGLang reports its full queue as an invalid request.
func (a *attempt) restoreStatus(res *http.Response) {
	text, _ := peekError(res) // a partial body does not parse
	if podErr := resume.ParsePodError(text); podErr != nil && podErr.Code == http.StatusServiceUnavailable {
		a.status, res.StatusCode = podErr.Code, podErr.Code
	}
}

// asErrorResponse turns a stream that began with an error event into the response that the event's code stands for.
func (a *attempt) asErrorResponse(res *http.Response, podErr *resume.PodError) *http.Response {
	a.reading.Store(readingBody)
	a.status, a.bodyErr = podErr.Code, io.EOF
	a.streamed, a.told = false, toldNothing
	return withJSONBytes(res, podErr.Code, []byte(podErr.JSON))
}

// asRefusedCall turns a gRPC stream that began with an engine's refusal into a response with only a status.
func (a *attempt) asRefusedCall(res *http.Response, podErr *resume.PodError) *http.Response {
	a.reading.Store(readingBody)
	a.status, a.bodyErr = http.StatusServiceUnavailable, io.EOF
	a.cause, a.told = retry.Busy, toldNothing
	own := *res
	own.Header, own.Trailer = rpc.Trailer(rpc.Unavailable, podErr.Text), nil
	own.Header.Set("Content-Type", rpc.ContentType)
	shortenStatus(own.Header)
	own.Body, own.ContentLength = &gatheredBody{http.NoBody, res.Body}, 0
	return &own
}
