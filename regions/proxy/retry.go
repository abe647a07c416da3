package proxy

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/watchdog"
)

// This file gathers the facts for retry.Policy.Next, and carries out its decisions.

// sendWithRetries is the retry loop. It sends body to one destination after another until a response
// begins, which for a stream means its first event.
func (x *exchange) sendWithRetries(body answer.Payload) (*http.Response, error) {
	for {
		x.requireOfferedWeights()
		x.addToFairShare() // until the attempt is released
		to, err := x.choose()
		if err != nil {
			x.removeFromFairShare()
			return nil, err
		}
		if x.releaseIfUnfit(to) {
			x.removeFromFairShare()
			continue
		}
		a := newAttempt(x, to, body)
		x.current = a
		x.trackRunning(x.holder(to))
		res, err := a.begin()
		if err != nil {
			var end core.End
			end, err = a.classifyFailure(err)
			a.settle(end)
		}
		if a.copies.latest != nil && (err != nil || a.classifyResponse() != core.EndServed || !a.outrunCopy()) {
			if c, adopted := a.yieldToCopy(err); adopted {
				x.countRetry()
				a = x.current
				res = c.res
				err = nil
			}
		}
		stage := retry.Answered
		if err == nil {
			a.cause = a.readCause(res)
		} else {
			stage = a.reached()
		}
		step := x.decide(a, stage, a.streamState())
		switch {
		case step.Do == retry.Deliver && err != nil:
			return nil, a.explain(err)
		case step.Do == retry.Deliver:
			x.accept(a, res)
			return res, nil
		case err == nil:
			_ = res.Body.Close()
			a.settle(a.classifyDiscarded())
		}
		if step.After > 0 {
			x.sleepUntil(x.proxy.opts.Now().Add(step.After)) // the queue notices if the client has left
		}
	}
}

// releaseIfUnfit releases a claimed destination that is unfit for an attempt, and reports whether it did.
func (x *exchange) releaseIfUnfit(to place.Place) bool {
	switch {
	case to.Pod != nil && x.policy.IsCrashSuspect() && x.isDead(to.Pod):
		to.Done(x.proxy.opts.Now(), core.Outcome{End: core.EndClientGone})
		x.search.Avoid(to.PodID(), false)
	case to.Pod != nil && x.copyOf.needsCheck() && !x.responds(to.Pod):
		to.Done(x.proxy.opts.Now(), core.Outcome{End: core.EndClientGone})
		x.sleepUntil(x.proxy.opts.Now().Add(pool.CanariesEvery)) // the check may not have waited
	case x.skipsSuspect(to):
		to.Done(x.proxy.opts.Now(), core.Outcome{End: core.EndNotStarted})
		x.search.Avoid(to.PodID(), true)
	default:
		return false
	}
	return true
}

// accept makes an attempt's response the client's.
func (x *exchange) accept(a *attempt, res *http.Response) {
	if !a.awaitsToken() {
		a.resolveSuspicion()
	}
	x.rememberOwner(x.holder(a.place), res)
	a.relaying = true
}

// decide asks the policy what follows an attempt. It runs the health check that the policy may ask for, and keeps any
// destination that has been claimed for the next attempt.
func (x *exchange) decide(a *attempt, stage retry.Stage, stream retry.Stream) retry.Step {
	result := a.result(stage)
	step := x.policy.Next(x.proxy.opts.Now(), result, a.facts(stream))
	if step.Do == retry.Check {
		a.checkHealth()
		step = x.policy.Next(x.proxy.opts.Now(), result, a.facts(stream))
	}
	for step.Do == retry.Wait {
		if !x.sleepUntil(x.proxy.opts.Now().Add(step.After)) {
			return retry.Step{Do: retry.Deliver}
		}
		step = x.policy.Next(x.proxy.opts.Now(), result, a.facts(stream))
	}
	if step.Do == retry.Elsewhere {
		var err error
		if step.To, err = x.chooseRegion(false); err != nil {
			step.Do = retry.Deliver
		}
	}
	if step.Do == retry.Deliver {
		return step
	}
	if step.Distrust {
		a.handler.observe(core.SawAborted, x.proxy.opts.Now().Sub(a.begun))
		x.proxy.local.Pool.SuspectModel(x.req.Model)
	}
	switch {
	case a.cause == retry.NoState:
		x.searchOn()
	case a.cause != retry.NoRoom && a.cause != retry.Unfit && step.Do != retry.Resume:
		x.countRetry()
	}
	x.claimed = step.To
	if x.fleet == nil {
		x.countSpill(step.To)
	}
	return step
}

// result describes the attempt, which has got as far as stage.
func (a *attempt) result(stage retry.Stage) retry.Result {
	r := retry.Result{Dest: a.place, At: a.kind, Stage: stage, Cause: a.cause, Begun: a.begun, Reused: a.wire.connection == keptConn}
	if a.cause != retry.Final {
		r.Flowed = a.flowed
		r.Kills = a.handler.reportedKills()
	}
	return r
}

// reached returns how far an attempt got that has no response in hand.
func (a *attempt) reached() retry.Stage {
	switch {
	case a.cause == retry.NoRoom, a.cause == retry.Unfit, a.cause == retry.NotBegun: // any response was a refusal, and is gone
		return retry.Sent
	case a.x.outputSent(a):
		return retry.Shown
	case a.nothingWritten():
		return retry.Unsent
	default:
		return retry.Sent
	}
}

func (a *attempt) facts(stream retry.Stream) retry.Facts {
	held := time.Duration(a.hold.Load()) == watchdog.Forever && !a.answered()
	f := retry.Facts{Rerun: a.rerun(), Fate: a.fate, Stream: stream, Replayable: a.terms.replayable, Whole: a.terms.whole, Held: held}
	if x := a.x; x.fleet != nil && a.cause != retry.Final {
		f.LastRegion = !slices.ContainsFunc(x.fleet.Regions(), func(id core.RegionID) bool {
			return id != a.place.Region.Region() && !slices.Contains(x.req.ExcludedRegions, id)
		})
	}
	return f
}

func (a *attempt) streamState() retry.Stream {
	if a.resuming {
		return retry.Continuing
	}
	return retry.NotResuming
}

// rerun returns when the request may be sent again.
func (a *attempt) rerun() retry.Rerun {
	switch x := a.x; {
	case a.terms.repeatable:
		return retry.Always
	case !a.sent.Whole() && !x.body.Intact():
		return retry.Never
	case x.route.NoReplay:
		return retry.IfUnsent
	case x.req.Frontend == core.OpenAI, x.isForTextModel() && !pool.Pinned(x.req): // elsewhere, a step that has run may have had effects
		return retry.IfRefused
	default:
		return retry.IfUnsent
	}
}

// checkHealth finds out what has become of the attempt's destination. It checks only once.
func (a *attempt) checkHealth() {
	if a.fate == retry.Unchecked {
		a.fate = a.handler.findFate()
	}
}

// explain returns the client's error for an attempt that is not retried. A dead pod has not rejected the request.
func (a *attempt) explain(err error) error {
	if errors.Is(err, errAborted) && a.handler.podIsDead() {
		return a.lost(errPodDied)
	}
	return err
}

// resolveSuspicion counts an earlier error against the suspect pod if this attempt has succeeded, and clears the
// suspicion in any case.
func (a *attempt) resolveSuspicion() {
	if x := a.x; a.status < http.StatusBadRequest && a.classifyResponse() == core.EndServed {
		x.policy.Served(x.proxy.opts.Now(), a.place)
	} else {
		x.policy.ClearSuspicion()
	}
}

// outputSent reports whether the client may have received part of the attempt's response.
func (x *exchange) outputSent(a *attempt) bool {
	if a.readsEvents() {
		return x.stream.begun.Load() && x.stream.object == nil
	}
	return a.first.Load() != 0
}

func (x *exchange) countRetry() {
	x.account.Retries++
	x.proxy.metrics.replays.WithLabelValues(string(x.req.Model)).Inc()
}
