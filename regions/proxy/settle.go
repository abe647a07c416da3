package proxy

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
)

// settle records the outcome and releases the slot. Only the first call has an effect.
func (a *attempt) settle(end core.End) {
	if a.settled {
		return
	}
	a.settled = true
	x := a.x
	x.end = end
	x.written = x.written || a.answered() || !a.nothingWritten()
	now := x.proxy.opts.Now()
	outcome := core.Outcome{End: end, Took: now.Sub(a.begun), SawBytes: a.first.Load() != 0, Prompt: x.prompt, Answer: a.read, Parts: a.streamed}
	a.took = outcome.Took
	// Record the time to first token (TTFT) only for inference. Metadata requests and rejections
	// say nothing about the pod's load.
	if a.hasOutput() && !x.req.NoSlot {
		outcome.TTFT = a.ttft()
		if a.producing.Load() {
			a.flowed = max(outcome.Took-outcome.TTFT, time.Nanosecond)
		}
		if !x.produced {
			waited := a.begun.Sub(x.account.Arrived) - x.account.Received // also before a fallback or a provider
			x.produced = true
			x.account.TTFT = usage.Duration(waited + a.ttft())
		}
		if !a.resuming {
			x.series().observeTTFT(a.begun.Sub(x.begun)+a.ttft(), a.streamed && !x.duplex())
		}
	}
	x.account.Queue += usage.Duration(a.remoteQueueTime())
	a.addTokens(&outcome)
	a.handler.finish(now, outcome)
}

// recordLoss tells the search if the destination has lost a request that it had received.
func (a *attempt) recordLoss(outcome *core.Outcome) {
	if !outcome.End.Resumable() || a.nothingWritten() {
		return
	}
	search := &a.x.search
	search.Ran(outcome.Took, a.hasOutput())
	search.Failed(a.place, outcome.End, a.hasOutput())
	if a.handler.leftUnfinished() {
		search.Unfinished()
	}
}

// excused returns the outcome that counts against the destination. The destination is not blamed if the request itself may
// be at fault, or needs an API that the destination lacks.
func (a *attempt) excused(outcome core.Outcome) core.Outcome {
	if a.cause == retry.Aborted || a.cause == retry.Unfit {
		outcome.End = core.EndFailed
	}
	return outcome
}

// hangUp cancels the request to the destination, if it was sent.
func (a *attempt) hangUp() {
	if a.stop == nil {
		return
	}
	a.watchdog.Rest()
	if !a.grpc.halfClosed {
		a.stop(nil)
	}
	a.x.proxy.inFlight.end(a)
}
