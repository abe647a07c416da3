package proxy

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/proxy/vigil"
	"github.com/rhumb-lb/rhumb/regions/rpc"
)

// verdict classifies a complete response. Neither 500 nor 501 counts against the pod: Triton
// returns 500 for many invalid requests, and 501 for the wrong kind of request for a model.
func (a *attempt) verdict() regions.End {
	switch {
	case a.sick && (a.x.req.Frontend != regions.OpenAI || a.producing && errors.As(a.bodyErr, new(*resume.PodError))):
		// OpenAI servers also report a request's own errors in mid-stream, such as a full
		// context. Only an error known to be the engine's cuts the stream.
		return regions.EndPodError
	case a.full:
		return regions.EndNotStarted
	case a.erred || a.status == http.StatusInternalServerError:
		return regions.EndFailed
	case a.status > http.StatusNotImplemented:
		return regions.EndPodError
	default:
		return regions.EndServed
	}
}

// soon separates a draining pod, which closes new connections immediately, from one that fails
// during a generation.
const soon = time.Second

// failed classifies a failure before the response began, reports the health observation, and
// returns the error for the client.
func (a *attempt) failed(err error) (regions.End, error) {
	took := a.x.proxy.opts.Now().Sub(a.begun)
	switch {
	case a.x.body.Failure() != nil: // first, because net/http treats a failed read as a disconnect
		return regions.EndClientGone, a.x.body.Failure()
	case errors.Is(a.x.cause(), errTotal):
		return a.overdue(took), errTotal
	case a.x.cause() != nil:
		return regions.EndClientGone, a.x.cause()
	case errors.As(err, new(*resume.PodError)):
		return regions.EndFailed, &lostError{a.place, err}
	case errors.Is(err, errSwitched):
		return regions.EndPodError, &lostError{a.place, err}
	case errors.Is(err, errDraining):
		a.sight(regions.SawClosed, took)
		return regions.EndNotStarted, &lostError{a.place, err}
	case errors.Is(err, errNoRoom), errors.Is(err, link.ErrNotBegun):
		return regions.EndNotStarted, &lostError{a.place, err}
	case errors.Is(err, errSilent): // no observation: some requests are just slow
		return regions.EndTimeout, &lostError{a.place, err}
	case errors.Is(err, vigil.ErrAbandoned): // the pod is already out of rotation
	case !a.linked && link.Scarce(err):
		return regions.EndNotStarted, fmt.Errorf("%w: %w", errOwnTrouble, err)
	case !a.linked && link.TimedOut(err):
		a.sight(regions.SawTimeout, took)
		err = fmt.Errorf("%w: %w", errNoConnection, err)
	case !a.linked:
		a.sight(regions.SawRefused, took)
	case a.mayBeRejected():
		a.aborted = true
		a.sight(regions.SawAborted, took)
		err = fmt.Errorf("%w: %w", errAborted, err)
	case !a.reused && a.first.Load() == 0 && took < soon:
		a.sight(regions.SawClosed, took)
	default:
		a.sight(regions.SawLost, took)
	}
	return regions.EndPodLost, &lostError{a.place, err}
}

// mayBeRejected reports whether a lost connection may be the engine's way to reject the
// request. The pod is then blamed only if a probe fails or another pod serves the
// request. A KServe port that closes without a status is draining or dead.
func (a *attempt) mayBeRejected() bool {
	switch {
	case a.place.Pod == nil, a.x.req.Frontend == regions.GRPC:
		return false
	case !a.answered.Load():
		return a.x.req.Frontend == regions.OpenAI && a.first.Load() == 0
	default:
		return isEventStream(a.res) && !a.producing || a.read == 0 || a.erred || a.status >= http.StatusBadRequest && a.status <= http.StatusNotImplemented
	}
}

// overdue classifies an attempt that hit the total timeout before responding. The pod is blamed
// only if it had the whole request for at least half of that time. Otherwise the queue, the
// client or another pod used it up.
func (a *attempt) overdue(took time.Duration) regions.End {
	if a.whole && 2*took >= a.x.limits.Total {
		return regions.EndTimeout
	}
	return regions.EndOverdue
}

// ended classifies an attempt whose response had begun.
func (a *attempt) ended() regions.End {
	var said *answer.CallError
	switch {
	case errors.Is(a.bodyErr, io.EOF):
		return a.verdict()
	case errors.Is(a.bodyErr, errStalled) && a.x.duplex() && !a.x.followed():
		return regions.EndClientGone // the pod may be waiting for the client
	case errors.Is(a.bodyErr, errStalled), errors.Is(a.bodyErr, errSilent):
		return regions.EndTimeout
	case errors.Is(a.bodyErr, vigil.ErrAbandoned):
		return regions.EndPodLost
	case errors.As(a.bodyErr, new(*resume.PodError)):
		return a.verdict()
	case errors.As(a.bodyErr, &said) && said.Code == rpc.Internal: // for example, a malformed message
		return regions.EndFailed
	case said != nil:
		return regions.EndPodError
	case errors.Is(a.x.cause(), errTotal):
		return regions.EndOverdue
	case a.bodyErr == nil, a.x.w.Failed() != nil, a.x.cause() != nil, a.x.body.Failure() != nil:
		return regions.EndClientGone
	case a.mayBeRejected():
		a.aborted = true
		a.sight(regions.SawAborted, a.x.proxy.opts.Now().Sub(a.begun))
		return regions.EndPodLost
	default:
		a.sight(regions.SawLost, a.x.proxy.opts.Now().Sub(a.begun))
		return regions.EndPodLost
	}
}
