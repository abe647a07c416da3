package proxy

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/engine"
	"github.com/rhumb-lb/rhumb/regions/internal/verdict"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// observe reports a passive health observation. It does nothing for a peer region.
func (a *attempt) observe(s regions.Sight, took time.Duration) {
	if a.dest.Pod != nil {
		a.x.proxy.opts.Observe(regions.Observation{Pod: a.dest.PodID(), Model: a.x.req.Model, Sight: s, Took: took})
	}
}

// podIsDead reports whether the attempt's pod is down.
func (a *attempt) podIsDead() bool {
	if !a.kind.Local() {
		return false
	}
	a.checkHealth()
	return a.dest.Pod.Lost()
}

// podIsPaused reports whether the attempt's pod may yet go on with its requests.
func (a *attempt) podIsPaused() bool {
	return a.kind.Local() && a.dest.Pod.Verdict(a.x.proxy.opts.Now()).Kind == verdict.Paused
}

// mayBeRejected reports whether the engine may have closed the connection to reject the request. If so,
// the failure counts against the pod only if a probe fails or the same request succeeds on another pod.
// A close before the response status can be a rejection only on OpenAI-compatible servers. On Triton's
// KServe HTTP port, it means that the pod is draining or dead.
func (a *attempt) mayBeRejected() bool {
	switch {
	case a.dest.Pod == nil, a.x.req.Frontend == regions.GRPC:
		return false
	case !a.answered():
		return a.x.req.Frontend == regions.OpenAI && a.first.Load() == 0
	default:
		beforeToken := isEventStream(a.res) && !a.producing.Load()
		rejects := a.status >= http.StatusBadRequest && a.status <= http.StatusNotImplemented
		return beforeToken || rejects || a.read == 0 || a.told != toldNothing
	}
}

// leftUnfinished reports whether the pod has ended a stream in good order but without its final event, as its engine
// does for some prompts.
func (a *attempt) leftUnfinished() bool {
	if a.dest.Pod == nil || !a.producing.Load() || !errors.Is(a.bodyErr, resume.ErrCut) {
		return false
	}
	return engine.Named(a.x.proxy.opts.Engine(a.dest.PodID())).LeavesUnfinished
}

// checkWait bounds how long a failed request waits for a health check of a nearby pod.
const checkWait = time.Second

// check runs a health check of a lease's pod, and reports whether it ended in time.
func (x *exchange) check(lease *pool.Lease) bool {
	pod := lease.Pod().ID
	ctx, cancel := context.WithTimeout(x.ctx, x.proxy.opts.CheckWait(pod, checkWait))
	defer cancel()
	x.proxy.opts.Check(ctx, pod)
	return ctx.Err() == nil
}

// isDead reports whether a lease's pod is down. It waits for a health check unless that is known.
func (x *exchange) isDead(lease *pool.Lease) bool {
	if !lease.Lost() {
		x.check(lease)
	}
	return lease.Lost()
}

// responds reports whether a lease's pod ends a health check in time, and has passed it or delivers output.
func (x *exchange) responds(lease *pool.Lease) bool {
	return x.check(lease) && !lease.Condition(x.proxy.opts.Now()).MissedCheck
}
