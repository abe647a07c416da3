package proxy

import (
	"bytes"
	"io"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// readCause classifies a response that the client has none of yet. Its body stays readable.
func (a *attempt) readCause(res *http.Response) retry.Cause {
	switch {
	case a.readsEvents(): // the response's first events are part of the stream's state, so only a resumption can go on from them
		return retry.Final
	case a.x.lacksState(res):
		return retry.NoState
	default:
		return a.handler.causeOf(res)
	}
}

// engineCause classifies a response that an engine has generated, and that is no refusal.
func (a *attempt) engineCause(res *http.Response) retry.Cause {
	if a.hidesFailure(res) {
		a.note(toldError)
	}
	a.cause = retry.Final
	switch end := a.classifyResponse(); {
	case isAiling(a.status):
		return retry.Ailing
	case end == core.EndServed:
		return retry.Final
	case end == core.EndFailed && a.x.req.Frontend != core.GRPC && a.status >= http.StatusBadRequest:
		return retry.Erred
	default:
		return retry.Broken
	}
}

// gatewayCause classifies an error that another region's gateway has generated.
func gatewayCause(h http.Header) retry.Cause {
	switch reason := h.Get(ReasonHeader); {
	case h.Get(killsHeader) == "0": // healthy pods have dropped a request that spilled over
		return retry.Aborted
	case reason == "no-pod", reason == "no-link", reason == "connect-timeout":
		return retry.Unserved
	case reason == "pod-lost" && parseKills(h.Get(killsHeader)) > 0: // without that count, two pods may have died
		return retry.Unserved
	case reason == "pod-error":
		return retry.Erred
	default:
		return retry.Final
	}
}

// needsLargerContext reports whether the request is too long for its pod, and perhaps not for another.
func (a *attempt) needsLargerContext(res *http.Response) bool {
	if !engine.MayMeanTooLong(res.StatusCode) || !a.x.search.HasLargerContext(a.place) {
		return false
	}
	text, _ := peekError(res) // a part may be enough
	return engine.SaysTooLong(text)
}

// hasOverflowed reports whether podErr, which may be nil, says that the requests on the attempt's pod have outgrown their
// shared context together. It tells the pool if so.
func (a *attempt) hasOverflowed(podErr *resume.PodError) bool {
	if podErr == nil || a.place.Pod == nil {
		return false
	}
	opts := &a.x.proxy.opts
	message := engine.Traits(opts.Engine(a.place.PodID())).Overflow
	return message != "" && podErr.Text == message && a.place.Pod.RecordOverflow(opts.Now())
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

// maxBusy bounds how many bytes of an error response are inspected.
const maxBusy = 4 << 10

// peekError returns the start of an error response's body, which stays readable.
func peekError(res *http.Response) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(res.Body, maxBusy))
	res.Body = &gatheredBody{io.MultiReader(bytes.NewReader(text), res.Body), res.Body}
	return text, err
}

// asErrorResponse turns a stream that began with an error event into the response that the event's code stands for.
func (a *attempt) asErrorResponse(res *http.Response, podErr *resume.PodError) *http.Response {
	a.reading.Store(readingBody)
	a.status = podErr.Code
	a.bodyErr = io.EOF
	a.streamed = false
	a.told = toldNothing
	return withJSONBytes(res, podErr.Code, []byte(podErr.JSON))
}

// asRefusedCall turns a gRPC stream that began with an engine's refusal into a response with only a status.
func (a *attempt) asRefusedCall(res *http.Response, podErr *resume.PodError) *http.Response {
	a.reading.Store(readingBody)
	a.status = http.StatusServiceUnavailable
	a.bodyErr = io.EOF
	a.cause = retry.Busy
	a.told = toldNothing
	own := *res
	own.Header = rpc.Trailer(rpc.Unavailable, podErr.Text)
	own.Trailer = nil
	own.Header.Set("Content-Type", rpc.ContentType)
	shortenStatus(own.Header)
	own.Body = &gatheredBody{http.NoBody, res.Body}
	own.ContentLength = 0
	return &own
}
