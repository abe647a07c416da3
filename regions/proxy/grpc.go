package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
)

// checkGRPCResponse inspects a trailers-only gRPC response. It returns
// errDraining if the pod is shutting down and the request can be resent. Such a
// pod has not started the request.
func (a *podAttempt) checkGRPCResponse(res *http.Response) error {
	shortenStatus(res.Header)
	code, ok := rpc.Answered(res.Header)
	if !ok {
		return nil
	}
	message := statusMessage(res.Header)
	a.status = codeStatus(code)
	if isBusy(message) {
		a.cause = retry.Busy
	}
	if code == rpc.Unavailable && strings.Contains(message, "shutting down") {
		if a.rerun() != retry.Never {
			return errDraining
		}
		a.observe(core.SawClosed, a.x.proxy.opts.Now().Sub(a.begun))
	}
	return nil
}

// callEnded sets the trailers when a gRPC response ends. An interrupted call gets an explicit
// status, since a bare stream reset would not explain the failure.
func (a *attempt) callEnded(err error) error {
	x := a.x
	if errors.Is(err, io.EOF) {
		if code, ok := rpc.Answered(a.res.Trailer); ok {
			a.status = codeStatus(code)
			a.grpc.clientRes.Trailer = a.callTrailer(nil)
		}
		return err
	}
	if cause := x.cause(); x.w.Failed() != nil || errors.Is(cause, errClientGone) {
		return err // the client has disconnected
	}
	a.grpc.clientRes.Trailer = a.callTrailer(err)
	x.proxy.log.Warn("gRPC call interrupted", "model", x.req.Model, "at", a.place.String(), "err", err)
	return io.EOF
}

// scanErrors counts in-band errors in a gRPC stream that is relayed unparsed.
func (a *attempt) scanErrors(p []byte) {
	x := a.x
	if !x.duplex() || x.stream != nil {
		return
	}
	errs := a.grpc.errorScanner.Hear(p)
	x.proxy.metrics.countInBandErrors(x.req.Model, len(errs))
	if len(errs) > 0 {
		a.note(toldError)
		a.keepFirstError(errs[0])
	}
}

// trailers returns the response's trailers, or its headers if it is trailers-only.
func (a *attempt) trailers() http.Header {
	if _, alone := rpc.Answered(a.res.Header); alone {
		return a.res.Header
	}
	return a.res.Trailer
}

// trailer returns the response's HTTP trailers, or nil if there is no response.
func (a *attempt) trailer() http.Header {
	if a.res == nil {
		return nil
	}
	return a.res.Trailer
}

// callTrailer returns the gRPC trailers for the client: the pod's own, or a status that describes
// the interruption. lost is the error that interrupted the call, or nil.
func (a *attempt) callTrailer(lost error) http.Header {
	code, hasStatus := rpc.Answered(a.trailer())
	ended, theirs := errors.AsType[*answer.CallError](lost)
	own := lost != nil && !theirs
	switch {
	case theirs && !hasStatus: // a trailers-only response
		h := rpc.Trailer(ended.Code, "")
		h.Set(rpc.MessageHeader, a.res.Header.Get(rpc.MessageHeader))
		return h
	case own:
		switch code = rpc.Unavailable; {
		case errors.As(lost, new(peek.BodyError)):
			return rpc.Trailer(rpc.InvalidArgument, interruptionMessage(lost))
		case errors.Is(lost, errStalled), errors.Is(lost, errFirstByteTimeout), errors.Is(lost, errIdle), a.x.cause() != nil:
			code = rpc.DeadlineExceeded
		}
		return rpc.Trailer(code, "stream_interrupted: "+interruptionMessage(lost)+a.x.killsNote())
	case !hasStatus, a.grpc.halfClosed && code != rpc.OK: // the proxy closed the stream after its last response
		return rpc.Trailer(rpc.OK, "")
	default:
		h := a.trailer().Clone()
		shortenStatus(h)
		maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.HasPrefix(name, "Rhumb-") })
		return h
	}
}

// slots returns the functions that claim and release a slot for each additional
// concurrent request on a gRPC stream.
func (a *podAttempt) slots() answer.Slots {
	return answer.Slots{Take: func() bool { return a.place.Pod.AddSlot(a.x.proxy.opts.Now()) }, Give: a.place.Pod.ReleaseSlot}
}

// halfCloseTimeout is how long a pod may take to end a stream with no outstanding requests. A healthy
// pod needs one round trip.
const halfCloseTimeout = time.Second

// releaseIfIdle releases the pod of a gRPC stream with no outstanding requests, and reports whether the
// stream is idle. Others can then use the slot, and the next request is load-balanced again.
func (s *stream) releaseIfIdle() bool {
	if s.calls == nil || s.idle {
		return s.idle
	}
	rests, whole := s.calls.Rest()
	if !rests {
		return false
	}
	a := s.x.current
	parted := make(chan struct{})
	a.bodyErr = io.EOF
	s.idle = true
	s.podClosed = parted
	a.grpc.halfClosed = whole
	a.settle(a.classifyEnd())
	go func() { // in the background, so that the next request is not delayed
		defer close(parted)
		late := time.AfterFunc(halfCloseTimeout, func() { a.stop(nil) })
		defer late.Stop()
		_, _ = io.Copy(io.Discard, a.body)
		_ = a.body.Close()
		a.stop(nil)
	}()
	return true
}

// routeNextRequest waits for the next request of an idle stream and routes it like a new one. If no pod
// takes it, that request fails and the stream stays open.
func (s *stream) routeNextRequest() {
	x := s.x
	if err := s.await(); err != nil {
		s.end = err
		if cause := cmp.Or(x.cause(), err); !errors.Is(err, io.EOF) && !errors.Is(cause, errClientGone) {
			s.lost = cause
			s.end = io.EOF
			x.account.IdledOut = errors.Is(cause, errIdle)
		}
		return
	}
	s.begun.Store(false)
	x.begun = x.proxy.opts.Now()
	x.policy.Renew()
	if s.calls.Leaves() {
		x.policy.Avoid(x.begun, x.current.result(retry.Sent), retry.Facts{})
	}
	res, err := x.sendWithRetries(s)
	switch {
	case err == nil && x.current.readsEvents():
		s.idle = false
	case err == nil:
		_ = res.Body.Close()
		x.current.settle(x.current.classifyResponse())
		if code, _ := rpc.Answered(res.Header); !s.calls.Whole() {
			s.lost = &answer.CallError{Code: code}
			s.end = io.EOF
			return
		}
		s.refuse(cmp.Or(res.Header.Get(rpc.MessageHeader), "the pod rejected the request"))
	case x.cause() == nil && x.body.Failure() == nil:
		s.refuse(responseForError(err).text)
	default:
		s.idle = false
		s.cut = err
	}
}

// await waits for the client's next request, the idle timeout or shutdown.
func (s *stream) await() error {
	ctx, stop := context.WithCancelCause(s.x.ctx)
	defer stop(nil)
	idle := time.AfterFunc(s.x.limits.Idle, func() { stop(errIdle) })
	defer idle.Stop()
	defer context.AfterFunc(s.x.proxy.dismissed, func() { stop(errShuttingDown) })()
	return s.calls.Await(ctx)
}

// refuse fails the pending requests of an idle stream. If the requests could
// not be parsed, their IDs are unknown, so refuse ends the whole stream
// instead.
func (s *stream) refuse(why string) {
	if s.calls.Whole() {
		s.out = s.calls.Refuse(why)
		s.reportProgress()
		return
	}
	s.endWithError(unservedError(why), errNoDestination)
}

// unservedError explains why no pod took a request.
type unservedError string

// Error returns the message for the client.
func (e unservedError) Error() string { return string(e) }

// codeStatus maps a gRPC code to the HTTP status with the same effect on pod health.
func codeStatus(code rpc.Code) int {
	switch code {
	case rpc.Unavailable:
		return http.StatusServiceUnavailable
	case rpc.Internal:
		return http.StatusInternalServerError
	default:
		return http.StatusOK
	}
}
