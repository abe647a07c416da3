package proxy

import (
	"context"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/grpcunary"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
	"github.com/rhumb-lb/rhumb/internal/transport/http1"
	"github.com/rhumb-lb/rhumb/regions/caches/saltcheck"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// podAttempt is an attempt at a pod of this region. Its other files are keepalive.go, linger.go, podhealth.go,
// podrefusal.go, podwait.go, rank.go, salt.go, salt_check.go, serveas.go and suspects.go.
type podAttempt struct {
	attempt
	router *engine.Router // nil unless the pod is another router's frontend

	rank string // the rank that the request names, if any; see rank.go

	salting    salting
	salted     saltedPayload // the zero value unless a salt was added to the body
	saltHeader string        // see [engine.Engine.SaltHeader]
	saltChecks *saltcheck.Checks

	detached bool          // the pod keeps working after a disconnect; see linger.go
	finished chan struct{} // closed when such a pod's response has ended
}

func newPodAttempt(x *exchange, at place.Place, body answer.Payload) *attempt {
	a := new(podAttempt)
	if x.counting != nil { // a peer's model may lack these inputs, so the peer adds them itself
		body = x.counting
	}
	a.init(a, retry.Pod, x, at, body)
	a.backendID.Pod = at.PodID()
	a.metering.quote = at.Pod.CachedTokens()
	a.metering.own = at.Pod.OwnTokens()
	a.sent = a.withOwnName(body)
	traits := engine.Traits(x.proxy.opts.Engine(at.PodID()))
	a.addSalt(traits)
	a.router = traits.Router
	if a.router != nil {
		a.kind = retry.Router
	}
	a.detached = traits.IgnoresDisconnect && a.startsWork() && (!x.req.Streams || x.proxy.opts.FinishesStreams(at.PodID()))
	if a.detached {
		a.ctx = context.WithoutCancel(a.ctx)
	}
	if x.isSpilledIn() {
		x.proxy.local.Places.SpilledIn.Count(a.begun, &x.req.Request, 1)
	}
	if x.duplex() {
		a.grpc.load = newStreamLoad(&a.attempt)
	}
	return &a.attempt
}

func (a *podAttempt) prepare(out *http.Request) {
	x := a.x
	opts := &x.proxy.opts
	pod := a.place.PodID()
	a.reportPodWait()
	a.askUsage(func(r answer.UsageRequest) answer.UsageRequest {
		if opts.AskUsage && a.acceptsUsageOption() {
			askEngine(&r, opts.Engine(pod))
		}
		return r
	})
	out.Header = x.outboundHeader(x.isForbiddenControl)
	opts.Prepare(out)
	a.renameInPath(out.URL)
	a.nameRank(out.Header)
	a.saltHeaders(out.Header)
	if opts.Prioritize != nil {
		opts.Prioritize(pod, x.req.Class, out.Header)
	}
	if opts.Load != nil && x.req.Replayable && x.req.Frontend == core.HTTP && opts.ReportsLoad(pod, x.req.Model) {
		out.Header.Set(loadFormatHeader, "text")
	}
	if x.stream != nil && x.stream.calls != nil {
		x.stream.calls.Hold(a.slots())
		x.stream.prompts.placed.Store(&placedRequest{request: x.req, pod: a.place.PodID()})
		x.stream.calls.DelegateCounts(false)
	}
}

func (a *podAttempt) send(target link.Target, out *http.Request) (*http.Response, error) {
	if target.GRPC {
		a.allowResend(out)
	}
	target.Fresh = a.needsNewConn()
	res, err := a.roundTrip(target, out)
	target.Fresh = true // for any repetition; servers may also close a connection after an error
	if err != nil && a.lostKeptConn() {
		a.wire.resent = !a.nothingWritten()
		res, err = a.roundTrip(target, a.repeat(out))
	}
	if err == nil && a.mayRejectSalt(res) {
		_ = res.Body.Close()
		res, err = a.repeatWithoutSalt(target, out)
	}
	if err == nil && a.mayRejectUsage(res) {
		_ = res.Body.Close()
		res, err = a.roundTrip(target, a.repeatWithoutUsage(out))
		a.noteUsageRejected(res, err)
	}
	return res, err
}

// roundTrip sends the request once.
func (a *podAttempt) roundTrip(target link.Target, out *http.Request) (*http.Response, error) {
	a.awake.Unlock()
	defer a.awake.Lock()
	if a.detached {
		return a.roundTripDetached(target, out)
	}
	return a.transmit(target, out)
}

// transmit passes the request to the transport for its protocol.
func (a *podAttempt) transmit(target link.Target, out *http.Request) (*http.Response, error) {
	links := a.x.proxy.links
	trace := attemptTrace{&a.attempt}
	if !target.GRPC {
		a.wire.forgetConn()
		return links.Pods().Do(a.ctx, out, http1.Options{Fresh: target.Fresh, MaxIdle: a.maxIdle(), Trace: trace})
	}
	if !target.Fresh && target.Whole && !a.x.duplex() && grpcunary.Fits(out) {
		return a.call(out)
	}
	res, err := links.To(target).RoundTrip(a.forNetHTTP(out, trace))
	if !target.Whole && headTooLong(err) {
		return oversizedStatus(out), nil
	}
	return res, err
}

func (a *podAttempt) check(res *http.Response) error {
	if a.x.req.Frontend == core.GRPC {
		return a.checkGRPCResponse(res)
	}
	return nil
}

func (a *podAttempt) began() {
	a.observe(core.SawServed, a.ttft())
	if !a.hasOutput() {
		return
	}
	a.confirmRank()
	a.recordWait()
	if a.streamed {
		a.place.Pod.RecordFirstToken(a.x.proxy.opts.Now(), a.ttft(), a.x.prompt)
	}
}

func (a *podAttempt) causeOf(res *http.Response) retry.Cause {
	if a.hasUnloadedModel(res) && a.x.hasAlternative(a.place) {
		a.observe(core.SawAborted, a.x.proxy.opts.Now().Sub(a.begun))
		return retry.NotBegun
	}
	if a.refusesRank(res) {
		return retry.Amended
	}
	if res.StatusCode == http.StatusInternalServerError {
		if text, _ := peekError(res); a.hasOverflowed(resume.ParsePodError(text)) {
			return retry.Overflowed
		}
	}
	if a.needsLargerContext(res) {
		return retry.TooLong
	}
	cause := a.refusal(res)
	if cause != retry.Final {
		return cause
	}
	return a.engineCause(res)
}

// editResponse replaces any Rhumb-* headers of the pod with the proxy's own.
func (a *podAttempt) editResponse(res *http.Response) {
	x := a.x
	maps.DeleteFunc(res.Header, func(name string, _ []string) bool { return strings.HasPrefix(name, "Rhumb-") })
	maps.DeleteFunc(res.Trailer, func(name string, _ []string) bool {
		return strings.HasPrefix(name, "Rhumb-") && name != ResumedHeader
	})
	a.reportLoad(res.Header)
	x.shareEcho(res)
	a.shareQuote(res.Header)
	res.Header[RegionHeader] = []string{string(x.proxy.opts.Region)}
	if x.req.CacheSalt != "" && x.isSpilledIn() { // the gateway hides any other hits
		res.Header.Set(ownCacheHeader, "true")
	}
	if x.proxy.opts.ExposePod {
		res.Header.Set(PodHeader, string(a.place.PodID()))
	}
}

func (a *podAttempt) finish(now time.Time, outcome core.Outcome) {
	a.addToAccount(&outcome, meter.Attempt{To: string(a.place.PodID()), Error: a.errorText()})
	a.notePodWait(&outcome)
	a.reportWork(now, outcome)
	hasClientLeft := outcome.End == core.EndClientGone || outcome.End == core.EndOverdue
	if a.finished != nil && hasClientLeft {
		go a.linger(a.excused(outcome))
		return
	}
	a.compareWithPeers(now, outcome.End)
	a.recordLoss(&outcome)
	a.release(a.excused(outcome))
}

// release cancels the request and frees its slots.
func (a *podAttempt) release(outcome core.Outcome) {
	x := a.x
	a.hangUp()
	if a.grpc.load != nil {
		a.releaseStream(outcome)
		return
	}
	x.removeFromFairShare()
	now := x.proxy.opts.Now()
	a.place.Done(now, outcome)
	if x.isSpilledIn() {
		x.proxy.local.Places.SpilledIn.Count(now, &x.req.Request, -1)
	}
	x.series().inFlight.Dec()
}

// reportLoad passes a pod's load report to Options.Load, and removes the header unless the client
// also asked for it.
func (a *podAttempt) reportLoad(h http.Header) {
	x := a.x
	report := heads.Get(h, loadHeader)
	if report == "" || x.proxy.opts.Load == nil {
		return
	}
	x.proxy.opts.Load(a.place.PodID(), x.req.Model, report)
	if x.in.Header.Get(loadFormatHeader) == "" {
		h.Del(loadHeader)
	}
}
