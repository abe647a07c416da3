package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

const (
	// overheadTokens is about how many tokens a pod could generate in the time that any request costs it.
	overheadTokens = 2

	// A stream that arrives within 1/burstPart of its duration was probably withheld, as tool calls are. The time after its
	// first token then says nothing about the pod.
	burstPart = 8
)

// workSample is what a finished request shows about the speed of its pod.
type workSample struct {
	prompt, output float64       // the tokens that the pod has read and generated in took
	took           time.Duration // without waits for a slot, for other prompts or for the model to load
	mayIncludeWait bool          // the request may have waited inside the pod, for a time that could only be estimated
}

// work returns the size of the request, as the tokens that a pod generates in the same time.
func (s *workSample) work() float64 { return overheadTokens + s.prompt/readPerGenerated + s.output }

// sampleWork returns what the lease's request, which was served with out, shows about speed. running is the estimated part of
// its duration that it did not spend in the pod's queue. ok is false if the request shows nothing.
//
// A model's load, a cache miss and a queue all delay only the first token. If any of them may have occurred, a stream counts
// from its first token on.
func (l *Lease) sampleWork(out *core.Outcome, running time.Duration) (s workSample, ok bool) {
	s.output = float64(out.OutputTokens)
	if s.output == 0 {
		s.output = float64(meter.Estimate(out.Answer))
	}
	least, most := l.tokensRead(out)
	s.prompt = least
	mayHaveMissed := (most-least)/readPerGenerated > s.work()/2
	mayHaveLoaded := l.backend.mayAwaitLoad(l.arrival.at)
	isClear := !mayHaveMissed && !mayHaveLoaded

	switch generating := out.Took - l.stream.ttft.Duration(); {
	case out.Resumed:
		return s, false
	case l.stream.ttft == 0:
		s.took, s.mayIncludeWait = running, l.mayHaveWaited()
		return s, isClear
	case isClear && !l.mayHaveWaited():
		s.took = l.stream.ownShare(l.stream.ttft).Duration() + generating
		return s, true
	default:
		return workSample{output: s.output - 1, took: generating}, s.output > 1 && generating > out.Took/burstPart
	}
}

// tokensRead returns the fewest and the most tokens of the prompt that the pod may have had to read. They differ if the pod
// was sent the text before, and the engine does not report what it still had.
func (l *Lease) tokensRead(out *core.Outcome) (least, most float64) {
	most = float64(out.PromptTokens)
	if most == 0 {
		most = float64(meter.Estimate(out.Prompt))
	}
	if out.CachedTokens > 0 || out.PromptTokens > 0 && l.backend.cache.retention.HasHit() {
		most = max(0, most-float64(out.CachedTokens))
		return most, most
	}
	if size := l.prompt.size.prompt; size > 0 {
		return most * float64(l.prompt.unseen) / float64(size), most
	}
	return most, most
}

// mayHaveWaited reports whether the lease's request, which has ended, may have waited inside its pod for another to end.
func (l *Lease) mayHaveWaited() bool {
	b := l.backend
	if othersEnded := b.requests.ended - 1 - l.arrival.ended; othersEnded == 0 && l.arrival.onlyOwn {
		return false
	}
	hasOtherModels := !l.arrival.onlyOwn && b.pod.memory.onDemand
	return l.mayBeQueued() || l.arrival.inFlight >= b.parallel() || hasOtherModels
}
