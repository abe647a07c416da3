package proxy

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/retry"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

// settle records the outcome and releases the slot. Only the first call has an effect.
func (a *attempt) settle(end regions.End) {
	if a.settled {
		return
	}
	a.settled = true
	x := a.x
	x.end, x.written = end, x.written || a.answered() || !a.nothingWritten()
	now := x.proxy.opts.Now()
	outcome := regions.Outcome{End: end, Took: now.Sub(a.begun), SawBytes: a.first.Load() != 0, Prompt: x.prompt, Answer: a.read, Parts: a.streamed}
	a.took = outcome.Took
	// Record the time to first token (TTFT) only for inference. Metadata requests and rejections
	// say nothing about the pod's load.
	if a.hasOutput() && !x.req.Aside {
		outcome.TTFT = a.ttft()
		if a.producing.Load() {
			a.flowed = max(outcome.Took-outcome.TTFT, time.Nanosecond)
		}
		if !x.produced {
			waited := a.begun.Sub(x.account.Arrived) - x.account.Received // also before a fallback or a provider
			x.produced, x.account.TTFT = true, usage.Duration(waited+a.ttft())
		}
		if !a.resuming {
			x.series().observeTTFT(a.begun.Sub(x.begun)+a.ttft(), a.streamed && !x.duplex())
		}
	}
	x.account.Queue += usage.Duration(a.turn.waited.Load())
	a.addCacheReport(&outcome)
	a.addToAccount(&outcome)
	a.reportWork(now, outcome)
	peerLacks := a.kind == retry.Peer && slices.Contains([]retry.Cause{retry.TooLong, retry.NoState}, a.cause)
	if a.cause == retry.Aborted || a.cause == retry.Unfit || peerLacks {
		// The request itself may be at fault, or may need an API that the region lacks, so do not
		// count the failure against the pod or region.
		outcome.End = regions.EndFailed
	}
	if a.finished != nil && (end == regions.EndClientGone || end == regions.EndOverdue) {
		go func() {
			a.linger()
			a.release(outcome)
		}()
		return
	}
	a.compareWithPeers(now, end)
	if end.Resumable() && !a.nothingWritten() {
		x.search.Ran(outcome.Took, a.hasOutput())
		x.search.Failed(a.dest, end, a.hasOutput())
		if a.leftUnfinished() {
			x.search.Unfinished()
		}
	}
	a.release(outcome)
}

// release cancels the upstream request and frees its slot.
func (a *attempt) release(outcome regions.Outcome) {
	x := a.x
	if a.stop != nil {
		a.watchdog.Rest()
		if !a.halfClosed {
			a.stop(nil)
		}
		x.proxy.inFlight.end(a)
	}
	if a.load != nil {
		a.releaseStream(outcome)
		return
	}
	x.count(-1)
	now := x.proxy.opts.Now()
	a.dest.Done(now, outcome)
	if x.req.From != "" && a.dest.Pod != nil {
		x.proxy.spilledIn.Add(now, x.req.Model, x.req.From, -1)
	}
	if a.dest.Region != nil {
		x.proxy.admission.Free(x.req.Model)
	}
	x.series().inFlight.Dec()
}
