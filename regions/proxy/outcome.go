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

// verdict is how an answer counts that the pod has given in full. 500 is Triton's answer
// to much that is wrong with a request, too, and 501 to the wrong kind of request for a
// model.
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

// soon is how quickly a pod that takes no more work closes a fresh connection:
// its listener does so at once, while a generation that is lost has run for
// longer.
const soon = time.Second

// failed classes a failure before the answer's head, reports what was seen of
// the pod and says it as the error that the client's answer is made from.
func (a *attempt) failed(err error) (regions.End, error) {
	took := a.x.proxy.opts.Now().Sub(a.begun)
	switch {
	case a.x.body.Failure() != nil: // first: the server takes a failed read for a departure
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
	case errors.Is(err, errSilent): // no sight: some requests are slow
		return regions.EndTimeout, &lostError{a.place, err}
	case errors.Is(err, vigil.ErrAbandoned): // its probes know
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

// overdue classes an attempt that took so long when the time for all of its request was
// up: that the pod did not begin to answer counts against it only if it had all of the
// request for most of this time. Else it is the line's, the client's or another pod's.
func (a *attempt) overdue(took time.Duration) regions.End {
	if a.whole && 2*took >= a.x.limits.Total {
		return regions.EndTimeout
	}
	return regions.EndOverdue
}

// ended classes the end of an attempt whose answer had begun.
func (a *attempt) ended() regions.End {
	var said *answer.CallError
	switch {
	case errors.Is(a.bodyErr, io.EOF):
		return a.verdict()
	case errors.Is(a.bodyErr, errStalled) && a.x.duplex() && !a.x.followed():
		return regions.EndClientGone // it may be the client's turn
	case errors.Is(a.bodyErr, errStalled), errors.Is(a.bodyErr, errSilent):
		return regions.EndTimeout
	case errors.Is(a.bodyErr, vigil.ErrAbandoned):
		return regions.EndPodLost
	case errors.As(a.bodyErr, new(*resume.PodError)):
		return a.verdict()
	case errors.As(a.bodyErr, &said) && said.Code == rpc.Internal: // such as to what is no message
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
