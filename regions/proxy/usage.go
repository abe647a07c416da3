package proxy

import (
	"cmp"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/ollama"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// usageHeader asks a peer region for help with counting tokens. The peer knows how to get counts from its engine, whereas
// this region does not know what the engine is. With any value, the peer ends an OpenAI stream with its counts.
const usageHeader = "Rhumb-Usage"

// The values of usageHeader in a request, with what they ask of the peer.
const (
	runningUsage   = "running" // send running counts too
	delegatedUsage = "record"  // record the tokens
	tensorUsage    = "tensors" // leave the counts of Triton's model in the response
	echoUsage      = "echo"    // say how Triton's model repeats prompts; see shareEcho
)

// originAsks reports whether the request has spilled over from a region that sent this value of usageHeader.
func (x *exchange) originAsks(value string) bool {
	return x.isSpilledIn() && x.in.Header.Get(usageHeader) == value
}

// askPeerForUsage adds usageHeader to a request that spills over. Tensors can be counted only with the model's
// profile, which the peer may have although this region does not.
func (a *peerAttempt) askPeerForUsage(h http.Header) {
	switch x := a.x; {
	case a.metering.asksUsage:
		h.Set(usageHeader, runningUsage)
	case x.req.Frontend != core.OpenAI && x.stream == nil && !x.readsText():
		h.Set(usageHeader, delegatedUsage)
	case x.counting != nil:
		h.Set(usageHeader, tensorUsage)
	case x.lacksEchoRule():
		h.Set(usageHeader, echoUsage)
	}
}

// shareUsage adds the counts that the region that spilled an OpenAI stream over has asked for.
func (s *stream) shareUsage() {
	asked := s.x.in.Header.Get(usageHeader)
	if !s.x.isSpilledIn() || asked == "" {
		return
	}
	s.openai.AppendUsage()
	if asked == runningUsage {
		s.openai.RelayRunningCounts()
	}
}

// rejecter is a pod or provider that has rejected a field that the proxy added.
type rejecter struct {
	core.BackendID
	salt, path string // set if the field was that cache salt, and empty for stream_options
}

const (
	// maxRejecters bounds the number of those that are remembered.
	maxRejecters = 4096
	// rejectionMemory is how long such a pod is not asked again. It may be upgraded in the meantime.
	rejectionMemory = 10 * time.Minute
)

// askUsage arranges for the attempt to get the token counts of an OpenAI stream, in case the client
// did not ask for them. fill says how the destination is asked.
func (a *attempt) askUsage(fill func(answer.UsageRequest) answer.UsageRequest) {
	x := a.x
	if x.stream != nil && x.stream.openai != nil {
		a.metering.asksUsage = x.stream.openai.AskUsage(fill(answer.UsageRequest{Shape: x.account.Shape}))
	}
}

// acceptsUsageOption reports whether the attempt's pod or provider has not recently rejected stream_options.
func (a *attempt) acceptsUsageOption() bool {
	rejected, _ := a.x.proxy.rejecters.Get(a.usageSource())
	return a.begun.Sub(rejected) > rejectionMemory
}

// usageSource returns the key under which the attempt's pod or provider is remembered to reject stream_options.
func (a *attempt) usageSource() rejecter {
	return rejecter{BackendID: core.BackendID{Pod: a.x.holder(a.place), Model: a.x.req.Model}}
}

// askEngine fills in how the named engine is asked for token counts.
func askEngine(r *answer.UsageRequest, name string) {
	switch engine.Traits(name).Usage {
	case engine.UsageInTimings: // the option would move them to another chunk
		r.Shape.Running = meter.RunningTimings
	case engine.UsageContinuous:
		r.Option = true
		r.Shape.Running = meter.RunningUsage
	case engine.UsageInAll:
		r.Option = true
		r.AllByDefault = true
	case engine.UsageLikeOpenAI:
		r.Option = true
		r.AddsNull = true
	case engine.UsageOrZeros:
		r.Option = true
		r.AddsNull = true
		r.DropsZeros = true
	case engine.UsageOnRequest:
		r.Option = true
	}
}

// mayRejectUsage reports whether res may be the pod's rejection of the option that askUsage added.
func (a *attempt) mayRejectUsage(res *http.Response) bool {
	return a.metering.asksUsage && isInvalidRequest(res)
}

func isInvalidRequest(res *http.Response) bool {
	return res.StatusCode == http.StatusBadRequest || res.StatusCode == http.StatusUnprocessableEntity
}

// repeatWithoutUsage returns a rejected request without the added option, for the same destination. If the
// request itself is invalid, the client thus gets the error that it would have got directly.
func (a *attempt) repeatWithoutUsage(out *http.Request) *http.Request {
	a.metering.asksUsage = a.x.stream.openai.AskUsage(answer.UsageRequest{Shape: a.x.account.Shape})
	a.first.Store(0)
	return a.repeat(out)
}

// noteUsageRejected remembers a destination that has accepted the request without the option.
func (a *attempt) noteUsageRejected(res *http.Response, err error) {
	if err == nil && res.StatusCode == http.StatusOK {
		a.x.proxy.rejecters.Add(a.usageSource(), a.begun)
		a.x.proxy.log.Info("the pod rejects stream_options, so the token counts of its streams may be estimates", "model", a.x.req.Model, "at", a.place.String())
	}
}

// maxMeteredCall is the size of the largest request or response whose tensors are read.
const maxMeteredCall = 1 << 20

// meterBody counts the tokens in the next bytes of a response that is not streamed.
func (a *attempt) meterBody(p []byte) {
	x := a.x
	if a.status == http.StatusOK && x.isOpaque() {
		a.metering.opaque.Scan(p)
	}
	switch {
	case x.duplex() && x.stream == nil && len(p) > 0 && x.route.Profile.Name != "" && x.account.Progress != nil:
		x.account.Progress(meter.Progress{Untracked: true}) // the profile cannot track a gRPC stream's requests
	case a.streamed || a.status != http.StatusOK || x.req.NoSlot:
	case x.req.Frontend == core.GRPC:
		if x.readsText() && a.read <= maxMeteredCall {
			a.metering.message = append(a.metering.message, p...)
		}
	case x.infersText() && a.read <= maxMeteredCall:
		a.metering.message = append(a.metering.message, p...)
	case x.req.Frontend == core.OpenAI || x.readsText():
		if kept := a.metering.message; kept != nil { // the response has become too long to keep
			a.metering.message = nil
			a.metering.tokens.Body(kept)
		}
		a.metering.tokens.Body(p)
	}
}

// readsText reports whether the request has a text prompt, so that missing counts can be estimated.
func (x *exchange) readsText() bool {
	switch {
	case x.req.NoSlot:
		return false
	case x.req.Frontend == core.OpenAI:
		return !hasType(x.in.Header, "multipart/form-data") // the size of a file says little about its tokens
	default:
		// Only a profile shows that the tensors of an infer request are text.
		return x.generates() || x.isForTextModel()
	}
}

// isOpaque reports whether the response is of an unknown format, as on an extra path, or need not be JSON, as for audio.
func (x *exchange) isOpaque() bool {
	if x.req.Frontend != core.OpenAI || x.req.NoSlot {
		return false
	}
	return !x.req.Replayable || strings.HasPrefix(x.in.URL.Path, "/v1/audio/")
}

// reportedTokens returns the tokens counted in the response. Input is 0 unless the engine reported it.
func (x *exchange) reportedTokens() usage.Tokens {
	a := x.current
	s := cmp.Or(x.adopted, x.stream)
	a.meterMessage()
	t := a.metering.tokens.Tokens()
	if s != nil && s.calls == nil && (s == x.adopted || s.begun.Load() || s.openai != nil && a.readsEvents()) { // withheld tool calls count too
		t = s.Usage()
	}
	return x.echo.Deduct(t)
}

// tokens returns the tokens of a request that a pod has worked on.
func (x *exchange) tokens() usage.Tokens {
	t := x.reportedTokens()
	a := x.current
	path := x.in.URL.Path
	isWhole := x.end == core.EndServed && !a.streamed && x.adopted == nil
	switch {
	case strings.HasSuffix(path, "/rerank"), strings.HasSuffix(path, "/embeddings"), !x.readsText() && !x.isOpaque():
		t = withoutEstimate(t) // text in these responses is not generated
	case ollama.Generates(path) && isWhole && t.Total() == 0:
		return t // the request has only loaded or unloaded the model
	case x.isOpaque() && isWhole && t.Input > 0:
		t = withoutEstimate(t) // an engine that counts the input would count any output too
	case x.isOpaque() && t.Input == 0 && (t.Estimated || t.Output == 0) && a.res != nil:
		t.Output = max(t.Output, a.metering.opaque.Tokens(a.res.Header.Get("Content-Type")))
		t.Estimated = t.Output > 0
	}
	if x.readsText() {
		t = meter.WithInput(t, x.prompt)
	}
	return t
}

// withoutEstimate returns t without any output that was estimated.
func withoutEstimate(t usage.Tokens) usage.Tokens {
	if t.Estimated {
		t.Output = 0
		t.Estimated = false
	}
	return t
}

// addTokens adds the counts of tokens to the outcome, from which the pool corrects its estimates of caches and of
// speed. The counts of a resumed stream span several pods, and are left out.
func (a *attempt) addTokens(out *core.Outcome) {
	x := a.x
	out.Resumed = a.resuming || a != x.current
	if out.End != core.EndServed || out.Resumed {
		return
	}
	t := x.reportedTokens()
	out.PromptTokens = int(t.Input)
	out.CachedTokens = int(t.Cached)
	out.NoneCached = t.NoneCached
	out.Blocked = x.w.Blocked()
	if x.stream != nil {
		out.Events = x.stream.OutputEvents()
	}
	if t.Estimated {
		t = x.tokens()
	}
	if t.Total() > 0 {
		out.OutputTokens = max(1, int(t.Output)) // an embedding is large, but costs no more than a token
	}
}

// reportProgress passes on the tokens of the inferences that have finished on an open gRPC stream.
// Such a stream may last for hours, which is too long to wait for its record.
func (s *stream) reportProgress() {
	if s.calls != nil && s.x.account.Progress != nil && s.calls.Finished() {
		s.x.account.Progress(s.calls.TakeProgress())
	}
}

// addToAccount adds an attempt that has ended to the request's path. try has the fields that depend on the destination.
func (a *attempt) addToAccount(outcome *core.Outcome, try meter.Attempt) {
	account := a.x.account
	try.Start = a.begun.Sub(account.Arrived)
	try.FirstOutput = outcome.TTFT
	try.Took = outcome.Took
	try.Status = int16(a.status)
	try.End = outcome.End
	try.Moved = a.departure.Load() == moving && outcome.End == core.EndClientGone && a.x.cause() == nil
	account.AddAttempt(try)
	if a.x.duplex() { // a stream's next attempt may be for another request
		a.x.judgeAttempts()
	}
	waitedInPeer := a.remoteWait.state.Load() == presumedWaiting && !a.x.produced
	account.PodWait = meter.PodWait{Only: waitedInPeer, Presumed: waitedInPeer}
	account.Streamed = account.Streamed || a.streamed && outcome.TTFT > 0
}

// fillRecord adds what happened upstream to the request's record.
func (x *exchange) fillRecord() {
	rec := &x.account.Record
	a := x.current
	s := x.stream
	rec.Outcome, rec.Reason = x.outcome()
	x.account.Compared = x.search.Compared()
	if a == nil {
		return
	}
	x.judgeAttempts()
	rec.Pod = string(a.place.PodID())
	rec.SpilledTo = string(a.region)
	if s != nil && s.calls != nil {
		rec.Tokens = s.calls.TakeUsage(true)
		rec.Resumes = s.resumes
		return
	}
	if s != nil {
		rec.Resumes = s.resumed()
	}
	// A client that leaves, or that sets a short deadline, has still made the pod read its prompt.
	gaveUp := (rec.Outcome == usage.Abandoned || rec.Reason == "deadline") && a.status < http.StatusBadRequest
	// So has one whose handover is rejected after a probe.
	rejected := x.probed && (rec.Reason == notResumableReason || rec.Reason == "pod-error")
	hasStarted := a.wire.delivered.Load() && a.remoteWait.state.Load() != waitingThere
	reachedPod := hasStarted || x.produced
	usedPod := rec.Outcome == usage.Served || rec.Outcome == usage.Interrupted || rejected || gaveUp && reachedPod
	switch wait := &x.account.PodWait; {
	case x.req.NoSlot, !usedPod:
	case gaveUp && wait.Only && x.reportedTokens().Total() == 0:
		if wait.Presumed {
			wait.Unbilled = x.tokens().Total()
		}
	default:
		rec.Tokens = x.withCachedEstimate(x.tokens())
		x.timeOnPod(gaveUp)
	}
}

// timeOnPod notes how long the request has run, from which the gateway estimates output that it has not seen.
func (x *exchange) timeOnPod(gaveUp bool) {
	account := x.account
	a := x.current
	queued := time.Duration(a.remoteWait.waited.Load()) + account.PodWait.Took
	account.Unseen = gaveUp && x.end == core.EndClientGone && account.Estimated && !a.streamed && x.readsText() && !a.handler.podIsPaused()
	switch {
	case account.Unseen && a.ttft() > 0: // the output was complete when the response began
		account.OnPod = a.ttft() - queued
	case account.Unseen, account.Outcome == usage.Served && account.Resumes == 0:
		account.OnPod = x.proxy.opts.Now().Sub(a.begun) - queued
	}
}

// outcome classifies a request that has ended.
func (x *exchange) outcome() (outcome usage.Outcome, reason string) {
	a := x.current
	s := cmp.Or(x.adopted, x.stream)
	switch {
	case x.failure.status == statusClientGone:
		return usage.Abandoned, x.failure.reason
	case x.failure.status != 0 && (!x.written || x.end == core.EndNotStarted):
		return usage.Refused, x.failure.reason
	case x.failure.status != 0:
		return usage.Failed, x.failure.reason
	case a == nil: // the handler panicked
		return usage.Failed, "internal"
	case s != nil && s.lost != nil && s.object == nil:
		return usage.Interrupted, interruptionReason(s.lost)
	case a.status >= http.StatusBadRequest:
		if a.place.Region != nil && a.res != nil {
			reason = a.res.Header.Get(ReasonHeader)
		}
		return usage.Failed, cmp.Or(reason, "pod-error")
	case x.end == core.EndServed:
		return usage.Served, ""
	case errors.Is(a.bodyErr, errDeadline):
		return usage.Interrupted, "deadline"
	case x.end == core.EndClientGone:
		return usage.Abandoned, "client-gone"
	case x.end != core.EndFailed && x.end != core.EndPodError:
		return usage.Interrupted, interruptionReason(a.bodyErr)
	case x.produced && (s == nil || s.object == nil):
		return usage.Interrupted, "pod-error"
	default:
		return usage.Failed, "pod-error"
	}
}

// interruptionReason names the error that interrupted a response. The names are those that
// [ReasonHeader] has if the same error occurs before the response.
func interruptionReason(err error) string {
	switch {
	case errors.Is(err, errIdle):
		return "idle-timeout"
	case errors.Is(err, errShuttingDown):
		return "shutting-down"
	default:
		return responseForError(err).reason
	}
}
