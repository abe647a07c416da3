package proxy

import (
	"net/http"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/suspect"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// This file gathers the facts for package suspect, which judges the errors that no retry explains.

// maxSkipped is the most pods that one request skips.
const maxSkipped = 4

func (x *exchange) requestOn(pod core.PodID, begun time.Time) suspect.Request {
	return suspect.Request{BackendID: core.BackendID{Pod: pod, Model: x.req.Model}, By: sender.Of(&x.req.Request), Begun: begun}
}

// skipsSuspect reports whether the request should give up the destination that it has claimed for another pod.
func (x *exchange) skipsSuspect(to place.Place) bool {
	p := x.proxy
	isFirst := x.current == nil && x.copyOf == nil
	if !p.suspects.Any() || to.Pod == nil || x.req.NoSlot || pool.Pinned(x.req) || !isFirst || len(x.req.Tried) >= maxSkipped {
		return false
	}
	return p.suspects.Skips(x.requestOn(to.PodID(), p.opts.Now())) && x.hasUntriedPod(to)
}

// hasUntriedPod reports whether a pod could serve the request that it has not been to, apart from its current one.
func (x *exchange) hasUntriedPod(current place.Place) bool {
	return x.hasPodBesides(append(slices.Clip(x.req.Tried), current.PodID()))
}

func (x *exchange) hasPodBesides(these []core.PodID) bool {
	return slices.ContainsFunc(x.proxy.local.Pool.Eligible(x.req), func(pod core.PodID) bool { return !slices.Contains(these, pod) })
}

// compareWithPeers records how the attempt has ended.
func (a *podAttempt) compareWithPeers(now time.Time, end core.End) {
	switch x := a.x; {
	case x.req.NoSlot:
	case a.hasUnexplainedError(end):
		x.proxy.suspects.Erred(now, x.requestOn(a.place.PodID(), a.begun), attemptPool{a})
	case x.proxy.suspects.Any() && end == core.EndServed && a.hasOutput():
		x.proxy.suspects.Served(now, x.requestOn(a.place.PodID(), a.begun))
	}
}

// hasUnexplainedError reports whether the attempt has ended with an error that may be the pod's, and is never retried.
func (a *podAttempt) hasUnexplainedError(end core.End) bool {
	switch x := a.x; {
	case x.duplex(), a.res == nil:
		return false
	case end == core.EndFailed:
		return !x.req.Replayable || x.route.NoReplay
	case x.unaryCall():
		code, answered := rpc.Answered(a.trailers())
		return answered && code == rpc.Unknown
	default: // trtllm-serve has this status for any exception
		return a.status == http.StatusBadRequest && x.proxy.opts.Engine(a.place.PodID()) == engine.TRTLLM
	}
}

// attemptPool implements [suspect.Pool].
type attemptPool struct{ a *podAttempt }

func (p attemptPool) HasOther(than []core.PodID) bool { return p.a.x.hasPodBesides(than) }

func (p attemptPool) Eject(now time.Time, senders, errors, contrasts int) bool {
	return p.a.place.Pod.EjectBroken(now, senders, errors, contrasts)
}
