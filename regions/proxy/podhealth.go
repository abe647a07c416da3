package proxy

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// This file has the [evidence] of a pod.

func (a *podAttempt) condition(now time.Time) evict.Destination {
	at := a.place.Pod.Condition(now)
	if a.router != nil {
		at.Kind = evict.Router
	}
	if at.Health == evict.Unanswering && !at.Redundant {
		at.Redundant = a.x.proxy.local.Places.CanMove(now, core.Query{Request: core.Request{Model: a.x.req.Model}}, false, false)
	}
	return at
}

func (a *podAttempt) engineName() (name string, known bool) {
	return a.x.proxy.opts.Engine(a.place.PodID()), true
}

func (a *podAttempt) findFate() retry.Fate {
	switch {
	case a.x.isDead(a.place.Pod):
		for _, earlier := range a.x.policy.FailedOn() { // an earlier pod may have been dying when it was checked
			a.x.isDead(earlier)
		}
		return retry.Dead
	case a.podIsPaused():
		return retry.Paused
	default:
		return retry.Alive
	}
}

func (*podAttempt) reportedKills() int { return 0 }

// observe reports a passive health observation.
func (a *podAttempt) observe(s core.ObservationKind, took time.Duration) {
	a.x.proxy.opts.Observe(core.Observation{Pod: a.place.PodID(), Model: a.x.req.Model, Kind: s, Took: took})
}

// podIsDead reports whether the attempt's pod is down.
func (a *podAttempt) podIsDead() bool {
	a.checkHealth()
	return a.place.Pod.PodWentDown()
}

// podIsPaused reports whether the attempt's pod may yet go on with its requests.
func (a *podAttempt) podIsPaused() bool {
	return a.place.Pod.Verdict(a.x.proxy.opts.Now()).Kind == verdict.Paused
}

// mayBeRejected reports whether the engine may have closed the connection to reject the request. If so,
// the failure counts against the pod only if a probe fails or the same request succeeds on another pod.
// A close before the response status can be a rejection only on OpenAI-compatible servers. On Triton's
// KServe HTTP port, it means that the pod is draining or dead.
func (a *podAttempt) mayBeRejected() bool {
	switch {
	case a.x.req.Frontend == core.GRPC:
		return false
	case !a.answered():
		return a.x.req.Frontend == core.OpenAI && a.first.Load() == 0
	default:
		beforeToken := isEventStream(a.res) && !a.producing.Load()
		rejects := a.status >= http.StatusBadRequest && a.status <= http.StatusNotImplemented
		return beforeToken || rejects || a.read == 0 || a.told != toldNothing
	}
}

// leftUnfinished reports whether the pod has ended a stream in good order but without its final event, as its engine
// does for some prompts.
func (a *podAttempt) leftUnfinished() bool {
	if !a.producing.Load() || !errors.Is(a.bodyErr, resume.ErrCut) {
		return false
	}
	return engine.Traits(a.x.proxy.opts.Engine(a.place.PodID())).LeavesUnfinished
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

// isDead reports whether a lease's pod is down. It waits for a health check unless the pod is known to be down.
func (x *exchange) isDead(lease *pool.Lease) bool {
	if !lease.PodWentDown() {
		x.check(lease)
	}
	return lease.PodWentDown()
}

// responds reports whether a lease's pod ends a health check in time, and has passed it or delivers output.
func (x *exchange) responds(lease *pool.Lease) bool {
	return x.check(lease) && !lease.Condition(x.proxy.opts.Now()).MissedCheck
}
