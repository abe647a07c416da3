package proxy

import (
	"github.com/rhumb-lb/rhumb/internal/retry"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/engine"
	"github.com/rhumb-lb/rhumb/regions/internal/meter"
	"github.com/rhumb-lb/rhumb/regions/internal/podqueue"
)

// notePodWait adds an attempt that has ended to its pod's history. If its client has left before any output, the
// request's account learns how long it had waited inside the pod.
func (a *attempt) notePodWait(outcome *regions.Outcome) {
	x, f := a.x, &a.x.proxy.inFlight
	x.account.PodWait = meter.PodWait{}
	if !a.takesTurnInPod() {
		return
	}
	r := podqueue.Request{Sent: a.begun, Ended: a.begun.Add(outcome.Took)}
	if outcome.TTFT > 0 {
		r.Output = a.begun.Add(outcome.TTFT)
	}
	isSerial := engine.IsSerial(x.proxy.opts.Engine(a.dest.PodID()))
	hasLeft := outcome.End == regions.EndClientGone || outcome.End == regions.EndOverdue
	mayHaveWaited := hasLeft && !x.produced && !a.detached // a detached request runs although its client has left
	var facts regions.Facts
	var configured int
	if mayHaveWaited {
		facts, configured = a.dest.Pod.Facts()
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	history := f.historyLocked(a.seat())
	switch wait := &x.account.PodWait; {
	case mayHaveWaited:
		width := podqueue.ReportedWidth(&facts, r)
		if width == 0 && isSerial {
			width = max(configured, history.Width(r.Ended))
			wait.Presumed = true
		}
		wait.Took, wait.Only = history.Wait(r, f.othersLocked(a), width)
	case isSerial && outcome.TTFT > 0:
		history.Widen(r, f.othersLocked(a))
	}
	history.End(r)
	if !a.detached {
		delete(f.at[a.seat()], a) // at once, so that it is never both held and in the history
	}
}

// takesTurnInPod reports whether the attempt is one request in the line of one engine. It is safe for any goroutine.
func (a *attempt) takesTurnInPod() bool {
	return a.kind == retry.Pod && !a.bound && a.load == nil && a.delivered.Load()
}

func (f *inFlight) historyLocked(at regions.Seat) *podqueue.History {
	if f.histories == nil {
		f.histories = map[regions.Seat]*podqueue.History{}
	}
	if f.histories[at] == nil {
		f.histories[at] = new(podqueue.History)
	}
	return f.histories[at]
}

// othersLocked returns the other requests that an attempt's pod holds for the model.
func (f *inFlight) othersLocked(a *attempt) (held []podqueue.Request) {
	for other := range f.at[a.seat()] {
		isComplete := other.answered() && !other.readsEvents() // only its client is slow
		if other == a || isComplete || !other.takesTurnInPod() {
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
