package proxy

import (
	"context"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
	"github.com/rhumb-lb/rhumb/regions/tenants/podqueue"
)

// notePodWait adds an attempt that has ended to its pod's history. If its client has left before any output, the
// request's account learns how long it had waited inside the pod.
func (a *podAttempt) notePodWait(outcome *core.Outcome) {
	x := a.x
	f := &a.x.proxy.inFlight
	if a.router != nil || !a.queuesInPod() {
		return
	}
	r := podqueue.Request{Sent: a.begun, Ended: a.begun.Add(outcome.Took)}
	if outcome.TTFT > 0 {
		r.Output = a.begun.Add(outcome.TTFT)
	}
	hasLeft := outcome.End == core.EndClientGone || outcome.End == core.EndOverdue
	if hasLeft && !x.produced && !a.detached { // a detached request runs although its client has left
		x.account.PodWait = a.podWait(r)
	}
	showsWidth := outcome.TTFT > 0 && a.podIsSerial()

	f.mu.Lock()
	defer f.mu.Unlock()
	history := f.historyLocked(a.backendID)
	if showsWidth {
		history.Widen(r, f.othersLocked(a))
	}
	history.End(r)
	if !a.detached {
		delete(f.at[a.backendID], &a.attempt) // at once, so that it is never both held and in the history
	}
}

func (a *podAttempt) podIsSerial() bool {
	return engine.Traits(a.x.proxy.opts.Engine(a.place.PodID())).Serial
}

// podWidth returns how many requests the pod runs at once while it holds r, or 0 if that is unknown.
func (a *podAttempt) podWidth(r podqueue.Request) (width int, presumed bool) {
	facts, configured := a.place.Pod.Facts()
	if width := podqueue.ReportedWidth(&facts, r); width > 0 || !a.podIsSerial() {
		return width, false
	}
	f := &a.x.proxy.inFlight
	f.mu.Lock()
	defer f.mu.Unlock()
	return max(configured, f.historyLocked(a.backendID).Width(r.Ended)), true
}

// podWait returns how long an attempt without output has waited inside its pod. It is safe for any goroutine.
func (a *podAttempt) podWait(r podqueue.Request) meter.PodWait {
	width, presumed := a.podWidth(r)
	f := &a.x.proxy.inFlight
	f.mu.Lock()
	defer f.mu.Unlock()
	took, only := f.historyLocked(a.backendID).Wait(r, f.othersLocked(a), width)
	return meter.PodWait{Took: took, Only: only, Presumed: presumed}
}

// podWaitEvery is how often the wait of another region's request is examined. It bounds the work that goes unbilled.
const podWaitEvery = 100 * time.Millisecond

// reportPodWait tells the region that bills the request when the pod starts it. That region cannot ask once its client has left.
func (a *podAttempt) reportPodWait() {
	x := a.x
	if !x.forwardedWait.granted {
		return
	}
	var width int
	var presumed bool
	if a.router == nil && !a.detached {
		width, presumed = a.podWidth(podqueue.Request{Sent: a.begun, Ended: a.begun})
	}
	if width == 0 || x.proxy.inFlight.count(a.backendID) <= width {
		x.reportWaitState(stateStarted)
		return
	}
	if presumed {
		x.reportWaitState(statePresumedWaiting)
	}
	ctx, cancel := context.WithCancel(a.ctx)
	var watching sync.WaitGroup
	watching.Go(func() { a.awaitPodStart(ctx) })
	a.stopWaitReport = func() {
		cancel()
		watching.Wait()
	}
}

func (a *podAttempt) awaitPodStart(ctx context.Context) {
	for waits := true; waits; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(podWaitEvery):
			waits = a.podWait(podqueue.Request{Sent: a.begun, Ended: a.x.proxy.opts.Now()}).Only
		}
	}
	a.x.reportWaitState(stateStarted)
}

// queuesInPod reports whether an attempt at an engine is one request in its line. It is safe for any goroutine.
func (a *attempt) queuesInPod() bool {
	return !a.terms.bound && a.grpc.load == nil && a.wire.delivered.Load()
}

func (f *inFlight) historyLocked(at core.BackendID) *podqueue.History {
	if f.histories == nil {
		f.histories = map[core.BackendID]*podqueue.History{}
	}
	if f.histories[at] == nil {
		f.histories[at] = new(podqueue.History)
	}
	return f.histories[at]
}

// othersLocked returns the other requests that an attempt's pod holds for the model.
func (f *inFlight) othersLocked(a *podAttempt) (held []podqueue.Request) {
	for other := range f.at[a.backendID] {
		isComplete := other.answered() && !other.readsEvents() // only its client is slow
		if other == &a.attempt || isComplete || !other.queuesInPod() {
			continue
		}
		r := podqueue.Request{Sent: other.begun}
		if other.producing.Load() {
			r.Output = other.begun.Add(other.ttft())
		}
		held = append(held, r)
	}
	return held
}
