package proxy

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy/budget"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// launch is the retry loop. It sends body to one destination after another until a response
// begins, which for a stream means its first event.
func (x *exchange) launch(body payload) (*http.Response, error) {
	var next place.Place // destination already claimed for the next attempt
	for {
		to := next
		if next = (place.Place{}); to.None() {
			var err error
			if to, err = x.choose(); err != nil {
				return nil, err
			}
		}
		a := newAttempt(x, to, body)
		x.current = a
		x.trackRunning(to.PodID())
		res, err := a.send(x.out)
		if err == nil && x.stream != nil && x.stream.takes(res) {
			res, err = x.stream.open(res)
		}
		switch {
		case err == nil && x.lacksState(res):
			_ = res.Body.Close()
			a.settle(regions.EndNotStarted)
			x.pinNext()
			continue
		case err == nil && x.busy(a, res):
			_ = res.Body.Close()
			a.settle(regions.EndNotStarted)
			x.avoid(a)
			continue
		case err == nil:
			if to, asked := x.secondOpinion(a); asked {
				_ = res.Body.Close()
				a.settle(a.verdict())
				next = to
				continue
			}
			if !a.awaitsToken() {
				x.clear(a)
			}
			x.rememberOwner(to.PodID(), res)
			return res, nil
		}
		end, err := a.failed(err)
		a.settle(end)
		if !x.retries(a, end, err) {
			return nil, err
		}
		x.proxy.log.Debug("retrying request", "model", x.req.Model, "after", err)
		x.avoid(a)
	}
}

// avoid excludes the attempt's destination from the next choice.
func (x *exchange) avoid(a *attempt) {
	switch { // a region's lease records its other failures
	case a.aborted, a.place.Pod != nil && a.erred && x.req.From != "":
		// The request may be at fault. With nowhere else to go it is retried on this pod at
		// once, so that it ends with its own error instead of a wait or "no room".
		x.search.Avoid(a.place.PodID(), !x.search.CanSpill(x.proxy.opts.Now()))
	case a.place.Pod != nil:
		x.search.Avoid(a.place.PodID(), a.reused)
	case a.noPort:
		x.search.Exclude(a.place.Region.Region())
	}
}

// retries reports whether to retry after an attempt failed before its response began, and
// charges the retry budget.
func (x *exchange) retries(a *attempt, end regions.End, err error) bool {
	was := x.attemptWas(a, end, err)
	if was.How == budget.Told || a.aborted {
		x.doubt(a)
	}
	if was.How == budget.Unreached && x.search.Expired(a.begun) { // one failover may outlast a short deadline
		return false
	}
	again := x.tries.Again(x.proxy.opts.Now(), was)
	if again && was.How != budget.NoRoom {
		x.count()
	}
	return again
}

// attemptWas summarizes a failed attempt for the retry policy.
func (x *exchange) attemptWas(a *attempt, end regions.End, err error) budget.Attempt {
	was := budget.Attempt{Resendable: a.resendable(), Repeatable: a.repeatable, Shown: x.shown(a), Doubted: x.doubted != nil, Paid: a.paid.Load()}
	switch {
	case errors.Is(err, errNoRoom):
		was.How = budget.NoRoom
	case errors.Is(err, link.ErrNotBegun):
		was.How = budget.NotBegun
	case errors.Is(err, errDraining):
		was.How = budget.Draining
	case errors.As(err, new(*resume.PodError)):
		was.How = budget.Told
	case end != regions.EndPodLost:
		was.How = budget.Ended
	case a.aborted && !a.nothingWritten():
		was.How = budget.Aborted
	case !a.nothingWritten():
		was.How = budget.Lost
	case errors.Is(err, errNoConnection):
		was.How = budget.Unreached
	default:
		was.How = budget.Unwritten
	}
	return was
}

// secondOpinion claims another pod to retry an error response, at most once and without
// queueing. The result shows whether the first pod or the request was at fault.
func (x *exchange) secondOpinion(a *attempt) (to place.Place, asked bool) {
	was := budget.Attempt{Repeatable: a.repeatable && a.place.Pod != nil, Doubted: x.asked || x.doubted != nil}
	switch {
	case a.status == http.StatusBadGateway, a.status == http.StatusServiceUnavailable, a.status == http.StatusGatewayTimeout:
		was.How = budget.Ailing
	case x.req.Frontend == regions.GRPC, a.status < http.StatusBadRequest, a.verdict() != regions.EndFailed:
		return place.Place{}, false
	default:
		was.How = budget.Failed
	}
	now := x.proxy.opts.Now()
	if !x.tries.Again(now, was) {
		return place.Place{}, false
	}
	if to, x.asked = x.search.Another(now, a.place.PodID()); x.asked {
		x.doubt(a)
		x.count()
	}
	return to, x.asked
}

// doubt marks the attempt's pod as suspect. It is blamed if another pod serves the request.
func (x *exchange) doubt(a *attempt) {
	if x.doubted == nil && a.place.Pod != nil && (a.aborted || a.verdict() == regions.EndFailed) {
		x.doubted = a.place.Pod
		x.doubted.Doubt()
	}
}

// clear blames the suspect pod if this attempt succeeded, and clears the suspicion in any case.
func (x *exchange) clear(a *attempt) {
	if x.doubted != nil && a.status < http.StatusBadRequest && a.verdict() == regions.EndServed {
		now := x.proxy.opts.Now()
		if a.place.Pod != nil { // another region may have other limits, such as a longer context
			x.doubted.Blame(now)
		}
		x.proxy.budgets.Right(now, x.req.Model)
	}
	x.trust()
}

// trust clears any suspicion without blaming the pod.
func (x *exchange) trust() {
	if x.doubted != nil {
		x.doubted.Trust()
		x.doubted = nil
	}
}

// resendable reports whether the request body can be sent again.
func (a *attempt) resendable() bool { return a.sent.Whole() || a.x.body.Intact() }

// maxBusy bounds how many bytes of an error response are inspected.
const maxBusy = 4 << 10

// busyWords lists Triton's 503 messages for requests that never left its queue.
var busyWords = [...]string{"Exceeds maximum queue size", "Request timeout expired"}

// isBusy reports whether an error message is a rejection by the pod's queue.
func isBusy(said string) bool {
	return slices.ContainsFunc(busyWords[:], func(w string) bool { return strings.Contains(said, w) })
}

// busy reports whether the pod's queue rejected the request and it should be retried. Part of
// an ensemble may have run, so only replayable requests qualify.
func (x *exchange) busy(a *attempt, res *http.Response) bool {
	a.note(res)
	if !a.full {
		return false
	}
	was := budget.Attempt{How: budget.Busy, Repeatable: a.repeatable}
	if res.StatusCode == http.StatusBadRequest {
		was.How = budget.BusyTold
	}
	again := x.tries.Again(x.proxy.opts.Now(), was)
	if again {
		x.count()
	}
	return again
}

// note classifies an error response by its text. Triton returns 400 for any generation that
// fails before its first response.
func (a *attempt) note(res *http.Response) {
	unavailable, bad := res.StatusCode == http.StatusServiceUnavailable, res.StatusCode == http.StatusBadRequest && a.x.generates()
	if a.place.Pod == nil || !unavailable && !bad {
		return
	}
	text, err := io.ReadAll(io.LimitReader(res.Body, maxBusy))
	a.full = err == nil && isBusy(string(text))
	a.erred = bad && !a.full && resume.NewPodError(string(text)).Retryable
	res.Body = &gatheredBody{io.MultiReader(bytes.NewReader(text), res.Body), res.Body}
}

// shown reports whether the client may have received part of the attempt's response.
func (x *exchange) shown(a *attempt) bool {
	if a.events.Load() {
		return x.stream.begun.Load() && x.stream.object == nil
	}
	return a.first.Load() != 0
}

func (x *exchange) count() { x.proxy.metrics.replays.WithLabelValues(string(x.req.Model)).Inc() }

// movable reports whether a request stalled on an ejected pod can be retried or resumed. It
// runs on the watchdog's goroutine.
func (x *exchange) movable(a *attempt) bool {
	if a.lingering.Load() || a.events.Load() && x.stream.begun.Load() && x.stream.movable(a) {
		return true
	}
	if x.shown(a) || !a.repeatable {
		return false
	}
	if !a.paid.Load() {
		a.paid.Store(x.proxy.budgets.Death(x.proxy.opts.Now(), x.req.Model))
	}
	return a.paid.Load()
}
