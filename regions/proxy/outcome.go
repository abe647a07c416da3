package proxy

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/proxy/watchdog"
)

// classifyResponse classifies a complete response. Neither 500 nor 501 counts against the pod: Triton
// returns 500 for many invalid requests, and 501 for the wrong kind of request for a model.
func (a *attempt) classifyResponse() core.End {
	switch {
	case a.cause == retry.Overflowed:
		return core.EndFailed
	case a.told == toldSick && a.engineFailed():
		return core.EndPodError
	case a.cause.Refusal():
		return core.EndNotStarted
	case a.told != toldNothing || a.status == http.StatusInternalServerError:
		return core.EndFailed
	case a.status > http.StatusNotImplemented:
		return core.EndPodError
	default:
		return core.EndServed
	}
}

// engineFailed reports whether an error in mid-stream counts against the pod. OpenAI servers also report errors there
// that the request has caused, such as a full context. For them, only a known engine failure or a failed health check counts.
func (a *attempt) engineFailed() bool {
	if a.x.req.Frontend != core.OpenAI {
		return true
	}
	podErr, ok := errors.AsType[*resume.PodError](a.bodyErr)
	return ok && a.producing.Load() && (podErr.Retryable || a.handler.podIsDead())
}

// classifyDiscarded classifies a response that is dropped in favor of another attempt.
func (a *attempt) classifyDiscarded() core.End {
	switch {
	case a.cause == retry.NoState, a.cause == retry.NotBegun, a.cause == retry.TooLong, a.cause == retry.Amended, a.kind == retry.Region:
		return core.EndNotStarted
	case a.fate == retry.Dead:
		return core.EndPodLost
	default:
		return a.classifyResponse()
	}
}

// quickClose is the threshold for classifying a closed connection. A close
// within this time suggests a draining pod, which closes new connections
// immediately; a later one suggests a failure during generation.
const quickClose = time.Second

// classifyFailure classifies a failure before the response began, sets its cause, reports the health observation, and
// returns the error for the client.
func (a *attempt) classifyFailure(err error) (core.End, error) {
	took := a.x.proxy.opts.Now().Sub(a.begun)
	switch {
	case a.x.body.Failure() != nil: // checked first, because net/http treats a failed read as a disconnect
		return core.EndClientGone, a.x.body.Failure()
	case errors.Is(a.x.cause(), errTotal):
		return a.classifyTimeout(took), errTotal
	case a.x.cause() != nil:
		return core.EndClientGone, a.x.cause()
	case errors.Is(err, errOvertaken):
		return core.EndClientGone, err
	case errors.As(err, new(*resume.PodError)):
		a.cause = retry.Told
		a.bodyErr = err
		return core.EndFailed, a.lost(err)
	case a.remoteWait.limit > 0 && errors.As(err, new(errorResponse)): // see queueRefusal
		return core.EndNotStarted, err
	case errors.Is(err, errSwitched):
		return core.EndPodError, a.lost(err)
	case errors.Is(err, errDraining):
		a.handler.observe(core.SawClosed, took)
		fallthrough
	case errors.Is(err, link.ErrNotBegun):
		a.cause = retry.NotBegun
		return core.EndNotStarted, a.lost(err)
	case errors.Is(err, errNoPortAnywhere):
		return core.EndFailed, noPortError(&a.x.req.Request) // EndNotStarted would mark the region as full
	case errors.Is(err, errUnfit):
		a.cause = retry.Unfit
		return core.EndNotStarted, a.lost(err)
	case errors.Is(err, errNoRoom):
		a.cause = retry.NoRoom
		return core.EndNotStarted, a.lost(err)
	case errors.Is(err, errFirstByteTimeout):
		// Report nothing about the pod's health, because some requests are just slow.
		return core.EndTimeout, a.lost(err)
	case errors.Is(err, watchdog.ErrAbandoned): // nothing to report: the pod is already out of rotation
		a.cause = retry.Stalled
	case a.wire.connection == noConn && link.Scarce(err):
		return core.EndNotStarted, fmt.Errorf("%w: %w", errLocalResources, err)
	case a.wire.connection == noConn && link.TimedOut(err):
		a.cause = retry.Unreached
		a.handler.observe(core.SawTimeout, took)
		err = fmt.Errorf("%w: %w", errNoConnection, err)
	case a.wire.connection == noConn:
		a.cause = retry.Lost
		a.handler.observe(core.SawRefused, took)
	case a.handler.mayBeRejected():
		a.cause = retry.Aborted
		a.handler.observe(core.SawAborted, took)
		err = fmt.Errorf("%w: %w", errAborted, err)
	case a.wire.connection == newConn && a.first.Load() == 0 && took < quickClose:
		a.cause = retry.Lost
		a.handler.observe(core.SawClosed, took)
	default:
		a.cause = retry.Lost
		a.handler.observe(core.SawLost, took)
	}
	return core.EndPodLost, a.lost(err)
}

// classifyTimeout classifies an attempt that hit the total timeout before
// responding. The pod is blamed only if it had the whole request for at least
// half of that time. Otherwise the queue, the client or another pod used up the
// time.
func (a *attempt) classifyTimeout(took time.Duration) core.End {
	if a.terms.whole && 2*took >= a.x.limits.Total {
		return core.EndTimeout
	}
	return core.EndOverdue
}

// classifyEnd classifies an attempt whose response had begun, and sets the cause of an interruption.
func (a *attempt) classifyEnd() core.End {
	podErr, _ := errors.AsType[*resume.PodError](a.bodyErr)
	switch callErr, _ := errors.AsType[*answer.CallError](a.bodyErr); {
	case errors.Is(a.bodyErr, io.EOF):
		return a.classifyResponse()
	case errors.Is(a.bodyErr, errStalled) && a.x.duplex() && !a.x.tracksRequests():
		return core.EndClientGone // the pod may be waiting for the client
	case errors.Is(a.bodyErr, errStalled), errors.Is(a.bodyErr, errFirstByteTimeout):
		return core.EndTimeout
	case errors.Is(a.bodyErr, watchdog.ErrAbandoned):
		a.cause = retry.Stalled
		return core.EndPodLost
	case a.hasOverflowed(podErr):
		a.cause = retry.Overflowed
		return core.EndFailed
	case podErr != nil:
		end := a.classifyResponse()
		switch {
		case end == core.EndPodError:
			a.cause = retry.Ailing
		case a.told == toldSick && a.producing.Load(): // the request's output may have caused it, which says nothing about the pod
			a.cause = retry.Broken
		default:
			a.cause = retry.Told
		}
		return end
	case callErr != nil && callErr.Code == rpc.Internal: // for example, a malformed message
		return core.EndFailed
	case callErr != nil:
		return core.EndPodError
	case errors.Is(a.x.cause(), errTotal):
		return core.EndOverdue
	case a.bodyErr == nil, errors.Is(a.bodyErr, errOvertaken), a.x.w.Failed() != nil, a.x.cause() != nil, a.x.body.Failure() != nil:
		return core.EndClientGone
	case a.handler.mayBeRejected(), a.handler.leftUnfinished():
		a.cause = retry.Aborted
		a.handler.observe(core.SawAborted, a.x.proxy.opts.Now().Sub(a.begun))
		return core.EndPodLost
	default:
		a.cause = retry.Lost
		a.handler.observe(core.SawLost, a.x.proxy.opts.Now().Sub(a.begun))
		return core.EndPodLost
	}
}
