package proxy

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// movable reports whether the attempt's response could be resumed. That requires the pod's model
// fingerprint (version and configuration), which is looked up on each call because it may become
// known during a stall.
func (s *stream) movable(a *attempt) bool {
	return s.resumable.Load() && a.fingerprint() != (core.Fingerprint{})
}

// resumeOrFail handles an interruption: it continues the stream on another pod, or ends it with an
// error event.
func (s *stream) resumeOrFail() {
	x := s.x
	cut := s.cut
	s.out = nil
	if x.w.Failed() != nil || errors.Is(x.cause(), errClientGone) {
		s.cut = nil
		s.end = cut // the client has disconnected
		return
	}
	cut = cmp.Or(x.cause(), cut)
	if bad := x.body.Failure(); errors.As(bad, new(peek.BodyError)) {
		cut = bad
	}
	for {
		a := x.current
		if refused, ok := errors.AsType[*resume.RefusalError](s.cut); ok {
			s.release() // this pod is not at fault
			x.proxy.metrics.resumed(x.req.Model, refused)
			s.endWithError(cut, refused)
			return
		}
		s.settleCut(a)
		if a.copies.latest != nil && s.goOnWithCopy(a) {
			return
		}
		out, err := s.prepareContinuation(a)
		s.out = append(s.out, out...)
		switch {
		case errors.Is(err, resume.ErrComplete):
			x.end = core.EndServed
			s.cut = nil
			s.end = io.EOF
			return
		case err != nil:
			if s.object == nil { // an assembled response may yet start over
				x.decide(a, retry.Shown, retry.NotResuming) // the request fails, but its pod's death must be counted
			}
			x.proxy.metrics.resumed(x.req.Model, err)
			s.endWithError(cut, err)
			return
		case len(s.out) > 0:
			return // deliver the pending output first: the next pod may be slow to start
		}
		err = s.sendContinuation(a)
		if errors.Is(err, errKillsPods) {
			s.endWithError(cut, err)
			return
		}
		cut = err
		if cut == nil {
			return
		}
		s.cut = cut
		if errors.Is(cut, errNoDestination) {
			s.endWithError(cut, errNoDestination)
			return
		}
	}
}

// settleCut ends an attempt whose stream has been interrupted.
func (s *stream) settleCut(a *attempt) {
	if !a.settled && errors.Is(s.cut, errMoved) {
		s.leavePod()
	}
	if !a.settled {
		a.bodyErr = s.cut
		_ = s.from.Close()
		a.settle(a.classifyEnd())
	}
}

var (
	errNoResume      = errors.New("not resumed: resumption is disabled, or the pod did not fail")
	errNoDestination = errors.New("not resumed: no compatible pod has a free slot")
	errKillsPods     = errors.New("not resumed: two pods in a row have died while running the request")
	errNoFingerprint = errors.New("not resumed: the model's fingerprint (a hash of its version and configuration) is not known")
)

// prepareContinuation prepares the request for the next pod, and returns any output that the client must
// receive first.
func (s *stream) prepareContinuation(lost *attempt) ([]byte, error) {
	switch {
	case s.x.route.NoResume, !s.x.end.Resumable() && !errors.Is(s.cut, errOvertaken):
		return nil, errNoResume
	case lost.fingerprint() == (core.Fingerprint{}) && s.x.req.Fingerprint == (core.Fingerprint{}):
		return nil, errNoFingerprint
	default:
		out, err := s.Continue(s.x.proxy.opts.Now())
		early, ok := errors.AsType[*resume.EarlyError](err)
		switch {
		case ok && len(out) > 0:
			return out, nil // deliver the pending output before sleeping
		case ok && s.x.isSpilledIn() && s.x.wantsOffer():
			return nil, err // the region that it came from can continue it at once
		case ok && s.x.sleepUntil(early.Until):
			return s.Continue(s.x.proxy.opts.Now())
		default:
			return out, err
		}
	}
}

// sendContinuation sends the continuation to another pod. An attempt that is abandoned because its
// pod was ejected before responding does not count toward the resume limit. An attempt during which
// the pod fails does count, since the request itself may be crashing pods.
func (s *stream) sendContinuation(lost *attempt) error {
	x := s.x
	x.needWeightsOf(lost, s)
	if x.decide(lost, lost.reached(), retry.Interrupted).Do != retry.Resume {
		return errKillsPods
	}
	err := s.launch()
	if x.current != lost { // a destination was found
		x.resumed++
	}
	if err == nil {
		s.countResume(lost)
	}
	return err
}

// goOnWithCopy waits for the copy of an attempt that has ended, and reports whether the stream goes on with it.
func (s *stream) goOnWithCopy(ended *attempt) bool {
	c, adopted := ended.yieldToCopy(s.cut)
	switch {
	case adopted && c.continues:
		s.x.resumed++
		s.countResume(ended)
	case adopted:
		s.x.countRetry()
	}
	return adopted
}

// needWeightsOf restricts further attempts to the destinations that can continue the stream of the given one.
func (x *exchange) needWeightsOf(a *attempt, s *stream) {
	x.req.Fingerprint = cmp.Or(x.req.Fingerprint, a.fingerprint())
	if o := a.offer.Load(); o != nil && o.Weights == x.req.Fingerprint {
		x.continued = *o
		x.continued.Measures = false // the next region has no use for the result
	}
	if s.openai != nil && x.req.Affinity == "" {
		x.req.Affinity = rand.Text() // keep probes and continuation on one pod, to reuse its prefix cache
	}
}

// launch sends the probes, if any, and then the continuation.
func (s *stream) launch() error {
	err := s.relaunch()
	for err == nil && s.openai != nil && s.openai.Probing() {
		if err = s.finishProbe(); err == nil {
			err = s.relaunch()
		}
	}
	return err
}

// countResume records that the current attempt continues an earlier one.
func (s *stream) countResume(from *attempt) {
	x := s.x
	s.resumes = x.resumed
	// Each request of a gRPC stream has its own count.
	s.spent.Store(s.calls == nil && s.resumes > resume.DefaultLimits().Resumes)
	x.proxy.metrics.resumed(x.req.Model, nil)
	x.proxy.log.Info("stream resumed", "model", x.req.Model, "from", from.place.String(), "at", x.current.place.String(), "resumes", x.resumed)
}

// endWithError ends the stream with an error event. cut is the error that
// interrupted the stream, and why is the reason that the stream was not
// resumed.
func (s *stream) endWithError(cut, why error) {
	message := interruptionMessage(cut)
	if s.x.fleet != nil {
		cut = regionError{cut}
		message = interruptionMessage(cut)
		if refused, ok := errors.AsType[*resume.RefusalError](why); ok {
			message += "; " + refused.Error()
		}
	}
	callerDecides := errors.Is(why, errNoDestination) || errors.Is(why, resume.ErrSpent) || s.x.policy.Kills() >= retry.MaxKills
	if callerDecides && s.x.wantsOffer() {
		message += "; " + resumeoffer.HandBack
		s.noteHandBack()
	}
	s.out = append(s.out, s.Interrupt(message+s.x.killsNote())...)
	s.lost = cut
	s.cut = nil
	s.end = io.EOF
	if s.object == nil {
		s.x.proxy.log.Warn("stream interrupted", "model", s.x.req.Model, "at", s.x.current.place.String(), "err", cut, "why", why)
	}
}

// noteHandBack records that the caller is expected to continue the stream, and to pay for it where it does.
func (s *stream) noteHandBack() {
	account := s.x.account
	if s.calls != nil && account.Progress != nil { // the stream's finished inferences stay here
		account.Progress(s.calls.TakeProgress())
	}
	account.HandedBack = s.Refusal() == "" && s.x.policy.Kills() < retry.MaxKills && s.x.cause() == nil
}

// interruptionMessage returns the client's message for an interruption.
func interruptionMessage(cut error) string {
	var bad peek.BodyError
	switch {
	case errors.As(cut, &bad):
		return bad.Error()
	case errors.Is(cut, errStalled), errors.Is(cut, errFirstByteTimeout):
		return "no token from the pod for too long"
	case errors.Is(cut, errMoved):
		return "the pod is being stopped, and the stream could not be continued on another"
	case errors.Is(cut, errTotal):
		return "the request took too long"
	case errors.Is(cut, errIdle), errors.Is(cut, errDeadline), errors.Is(cut, errShuttingDown), errors.As(cut, new(unservedError)):
		return cut.Error()
	case errors.As(cut, new(regionError)):
		return "the region was lost in the middle of its response, and no other could continue it"
	case errors.Is(cut, resume.ErrCut):
		return "the pod ended its response before the final event"
	default:
		return "the pod was lost in the middle of its response"
	}
}

// noteEngine records in an OpenAI stream whether the current pod's engine
// supports resumption.
func (s *stream) noteEngine() {
	x := s.x
	name, known := x.current.handler.engineName()
	if s.openai == nil || !known {
		return
	}
	support := x.supportOf(name)
	if o := x.current.offer.Load(); o != nil {
		support.PromptTokens = o.PromptTokens
		support.Measures = o.Measures && x.fleet != nil // a peer's probes are not billed
		support.Measured = o.Measured
	}
	s.openai.ServedBy(support)
}

// relaunch sends the next resumption request, which is either a probe that
// checks the pod's tokenization or the continuation itself, and waits for its
// first event.
func (s *stream) relaunch() error {
	x := s.x
	last := x.current
	res, err := x.sendWithRetries(s)
	switch {
	case err != nil && x.current == last:
		return fmt.Errorf("%w: %w", errNoDestination, err)
	case err != nil:
		return err
	}
	if a := x.current; !a.readsEvents() {
		refusal := &resume.RefusalError{Reason: resume.ReasonOff}
		if refusesHandover(res) {
			refusal.Reason = resume.Reason(errorMessage(res))
		}
		_ = res.Body.Close()
		a.settle(a.classifyResponse())
		err := fmt.Errorf("%s: status %d in response to the request that resumes the stream", a.place, a.status)
		invalid := a.status == http.StatusBadRequest || a.status == http.StatusUnprocessableEntity
		if invalid && a.cause == retry.Final { // every pod would reject the continuation
			err = fmt.Errorf("%w: %w", err, refusal)
		}
		return err
	}
	return nil
}

// finishProbe reads the rest of a probe's response and prepares the next request.
func (s *stream) finishProbe() error {
	for s.end == nil && s.cut == nil {
		s.step()
	}
	if s.cut != nil {
		return s.cut
	}
	s.end = nil
	s.release()
	s.x.search.Probed()
	return s.openai.Advance()
}

// release ends the current attempt without blaming its pod. The request's outcome is EndPodLost
// unless a later attempt replaces it.
func (s *stream) release() {
	if a := s.x.current; !a.settled {
		a.bodyErr = io.EOF
		_ = s.from.Close()
		a.settle(a.classifyEnd())
	}
	s.x.current.cause = retry.Moved
	s.x.end = core.EndPodLost
}
