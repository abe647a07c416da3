package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/retry"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/meter"
	"github.com/rhumb-lb/rhumb/regions/internal/offer"
	"github.com/rhumb-lb/rhumb/regions/internal/outage"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
	"github.com/rhumb-lb/rhumb/regions/proxy/vigil"
	"github.com/rhumb-lb/rhumb/regions/rpc"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

// attempt is one try of a request on one pod or peer region, from claiming a slot to releasing
// it.
type attempt struct {
	x        *exchange
	dest     place.Place
	kind     retry.Kind
	begun    time.Time
	ctx      context.Context //nolint:containedctx // an attempt is one request
	stop     context.CancelCauseFunc
	watchdog *vigil.Vigil // armed only while waiting for the pod

	load *streamLoad // nil unless the request is a gRPC stream to a pod

	turn       peerTurn
	endPodTurn func() // stops what reportPodTurn has started; may be nil

	scheme, host string // of the destination

	conn       *link.Conn // nil before connecting, and with TLS
	connection connection
	wrote      int64 // bytes written to conn before this request
	resent     bool  // the request was also written to an earlier connection
	reading    atomicEnum[reading]
	first      atomic.Int64 // nanoseconds to the first byte, plus one; 0 until then

	sent       payload         // the request body
	repeatable bool            // the request may be resent even if it has started to run
	replayable bool            // like repeatable, but it may have no retry left
	bound      bool            // the request must stay on this pod, or takes no slot on it
	allowed    []regions.PodID // the pods that may serve the request; nil for all
	size       int             // of the body, in bytes
	hold       atomic.Int64    // nanoseconds for which the request must stay on a paused pod; see vigil.Holds
	departure  atomicEnum[departure]
	stranded   atomic.Bool // it was reported for having stayed on a pod that is being stopped

	peerLink atomic.Pointer[outage.Link] // nil unless it runs in another region, over a connection with pings

	cause  retry.Cause   // why it has ended
	took   time.Duration // until then
	flowed time.Duration // how long it had streamed output by then
	kills  int           // the count in a region's response headers; see kills.go
	fate   retry.Fate    // of its destination after that

	// awake is held by the request's goroutine, except while that waits for the destination. Whoever else holds it may
	// read all of the request's state, and start a copy.
	awake    sync.Mutex
	copy     *copyRun                    // the latest, which may have ended
	copies   atomic.Pointer[copyHistory] // nil if none was sent during this silence
	demanded bool                        // the region that the request came from was asked for a copy; guarded by Proxy.evicting
	relaying bool                        // the retry loop has returned the response

	offer atomic.Pointer[offer.Offer] // of a region that has made one

	res          *http.Response // upstream response; has trailers once its body ends
	clientRes    *http.Response // copy of a gRPC response for the client
	status       int
	body         io.ReadCloser // upstream response body
	bodyErr      error         // error that ended body; io.EOF on success
	errorScanner answer.Told   // finds errors in a gRPC stream that is relayed unparsed
	told         told
	errorStart   []byte // see errortext.go
	resuming     bool   // the attempt resumes an interrupted response
	read         int    // response bytes read
	streamed     bool   // the response is streamed, or is expected to be
	whole        bool   // the request body was complete when the attempt began
	settled      bool
	lastRead     lastRead
	halfClosed   bool // the slot is released and the pod is left to end the stream

	asksUsage bool         // the request asks for token counts that the client did not
	meter     meter.Meter  // counts the tokens of a response that is not streamed
	opaque    meter.Opaque // measures a response whose format is unknown
	message   []byte       // a unary gRPC response, kept to count its tokens

	producing atomic.Bool // firstToken was called
	tokenDue  time.Time   // deadline for the first token, by time.Now rather than Options.Now

	// These fields are used for pods that keep working after a disconnect; see
	// outlivesClient.
	detached             bool
	finished             chan struct{} // closed when the pod's response has ended
	delivered, lingering atomic.Bool
}

func newAttempt(x *exchange, to place.Place, body payload) *attempt {
	a := &attempt{x: x, dest: to, begun: x.proxy.opts.Now()}
	if x.counting != nil && to.Pod != nil { // a peer's model may lack the inputs, so the peer adds them
		body = x.counting
	}
	a.sent = a.withOwnName(body)
	a.kind = a.destinationKind()
	a.scheme, a.host = to.Address(x.req.Frontend)
	a.resuming = x.stream != nil && x.stream.begun.Load()
	a.streamed = x.req.Streams || x.stream != nil // until the response shows otherwise
	a.whole = body.Whole()
	a.allowed, a.size = x.req.Pods, max(x.prompt, int(body.Length()))
	a.bound = x.req.Aside || pool.Pinned(x.req)
	a.replayable = x.req.Replayable && !x.route.NoReplay && x.policy.Tries.Replays > 0 && a.whole
	a.repeatable = a.replayable && x.policy.Tries.Repeatable()
	x.series().inFlight.Inc()
	if x.req.From != "" && to.Pod != nil {
		x.proxy.spilledIn.Count(a.begun, &x.req, 1)
	}
	a.load = newStreamLoad(a)
	a.watchdog = a.newWatchdog()
	a.awake.Lock()
	return a
}

func (a *attempt) destinationKind() retry.Kind {
	switch {
	case a.router() != nil:
		return retry.Router
	case a.dest.Pod != nil:
		return retry.Pod
	case a.x.fleet == nil:
		return retry.Peer
	case a.x.provider() == nil:
		return retry.Region
	default:
		return retry.Provider
	}
}

// seat returns the attempt's pod or region, and its model.
func (a *attempt) seat() regions.Seat {
	if a.dest.Pod == nil {
		return regions.Seat{Pod: regions.PodID(a.dest.String()), Model: a.x.req.Model}
	}
	return regions.Seat{Pod: a.dest.PodID(), Model: a.x.req.Model}
}

// begin sends the request and waits until its response begins, which for a stream means its first event.
func (a *attempt) begin() (*http.Response, error) {
	res, err := a.send()
	if a.endPodTurn != nil {
		defer a.endPodTurn()
	}
	switch s := a.x.stream; {
	case err != nil:
		return nil, err
	case s != nil && s.accepts(res):
		defer a.x.keepOffer()
		return s.open(res)
	default:
		return res, a.checkAborted(res)
	}
}

// send sends the request and waits for the response headers.
func (a *attempt) send() (*http.Response, error) {
	ctx := a.x.ctx
	if a.detached = a.outlivesClient(); a.detached {
		ctx = context.WithoutCancel(ctx)
	}
	a.ctx, a.stop = context.WithCancelCause(ctx)
	firstByte := a.x.limits.FirstByte + a.expectTurn()
	a.tokenDue = time.Now().Add(firstByte)
	a.x.proxy.inFlight.begin(a)
	a.reportPodTurn()
	if a.x.awaitsPod() {
		a.watchdog.Wait(firstByte, errFirstByteTimeout)
	}
	a.askUsage()
	req := a.request()
	a.renameInPath(req.URL)
	if a.x.duplex() {
		// The transport does not notice cancellation while it is blocked reading from the client.
		context.AfterFunc(a.ctx, func() { _ = req.Body.Close() })
	}
	to := link.Target{
		Scheme: a.scheme, Host: a.host, Region: a.dest.Region != nil,
		GRPC: a.x.req.Frontend == regions.GRPC, Fresh: a.needsNewConn(), Whole: a.sent.Length() <= a.x.limits.Buffer,
	}
	res, err := a.roundTrip(to, req)
	if errors.Is(err, link.ErrNotHTTP2) && !to.GRPC {
		// Nothing was written, so the body can be reopened.
		req.Body = a.openBody()
		res, err = a.roundTrip(to, req)
	}
	if err != nil && a.lostKeptConn() {
		a.resent, to.Fresh = !a.nothingWritten(), true
		again := *req // copy, because the transport may still be reading req
		again.Body = a.openBody()
		res, err = a.roundTrip(to, &again)
	}
	if err == nil && a.mayRejectUsage(res) {
		_ = res.Body.Close()
		res, err = a.resendWithoutUsage(to, req)
	}
	if err != nil {
		return nil, link.Begun(a.withCause(err))
	}
	if a.dest.Region != nil { // its informational responses do not count
		attemptTrace{a}.GotFirstByte()
	}
	a.reading.Store(readingBody)
	a.watchdog.Pause()
	a.status = res.StatusCode
	a.streamed = a.x.duplex() || a.x.stream != nil && a.x.stream.accepts(res)
	if a.dest.Region != nil {
		a.takeOffer(res.Header)
		a.kills = parseKills(res.Header.Get(killsHeader))
	}
	if err := a.checkResponse(res); err != nil {
		_ = res.Body.Close()
		return nil, err
	}
	if a.x.stream != nil && a.x.stream.calls != nil {
		a.x.prompt = a.x.stream.calls.Size()
	}
	a.turn.place.Store(runningThere)
	a.body, a.res = a.load.responses(res.Body), res
	if !a.awaitsToken() {
		a.reportOutput()
	}
	if a.x.req.Frontend != regions.GRPC {
		res.Body = answerBody{a}
		return res, nil
	}
	// gRPC does not announce its trailers. Relay a copy of the response, which gets only the trailers
	// that the proxy sets.
	own := *res
	own.Body, own.Trailer = answerBody{a}, nil
	a.clientRes = &own
	return a.clientRes, nil
}

// awaitsToken reports whether the response is an event stream without output so far.
// Engines send headers and a role chunk before they even queue the request.
func (a *attempt) awaitsToken() bool { return a.streamed && !a.x.duplex() && !a.producing.Load() }

// firstToken records that a stream has produced its first real output. Only the
// first call has an effect.
func (a *attempt) firstToken() {
	awaited := a.awaitsToken()
	a.producing.Store(true)
	if awaited {
		a.first.Store(int64(a.x.proxy.opts.Now().Sub(a.begun)) + 1)
		a.reportOutput()
		a.resolveSuspicion()
	}
}

// reportOutput reports to the probes and the pool that the pod is serving the request.
func (a *attempt) reportOutput() {
	// Metadata requests are no evidence of health: a pod that cannot generate
	// still serves them.
	if a.classifyResponse() != regions.EndServed || a.x.req.Aside {
		return
	}
	a.observe(regions.SawServed, a.ttft())
	if a.dest.Pod == nil || !a.hasOutput() {
		return
	}
	a.recordWait()
	if a.streamed {
		a.dest.Pod.Began(a.x.proxy.opts.Now(), a.ttft(), a.x.prompt)
	}
}

// hasOutput reports whether the response has begun and is not a rejection.
func (a *attempt) hasOutput() bool {
	if a.res == nil || a.status >= http.StatusBadRequest || a.awaitsToken() {
		return false
	}
	code, alone := rpc.Answered(a.res.Header)
	return !alone || code == rpc.OK
}

// payload is a request body: the client's, or one derived from it.
type payload = answer.Payload

// checkResponse returns an error if the headers show that the response must not be relayed.
func (a *attempt) checkResponse(res *http.Response) error {
	switch {
	case res.StatusCode == http.StatusSwitchingProtocols:
		return errSwitched
	case a.x.fleet != nil:
		return a.checkWeights(res)
	case a.turn.limit > 0 && res.Header.Get(NotStartedHeader) == turnOver:
		return a.x.queueRefusal(res.Header)
	case a.turn.limit > 0 && res.Header.Get(ReasonHeader) == pool.UnknownModel.String():
		return errNoRoom // it has restarted, or this region is about to learn that the model is gone
	case a.dest.Region != nil && res.Header.Get(NotStartedHeader) != "":
		reason := res.Header.Get(ReasonHeader)
		if reason == pool.NoPort.String() || reason == stalledReason {
			return errUnfit
		}
		return errNoRoom
	case a.dest.Region != nil && a.x.req.Engine != "" && lacksRoute(res): // it runs an earlier release
		a.status = http.StatusNotImplemented
		return errUnfit
	case a.dest.Region != nil && rejectedByGateway(res) && a.x.hasLocalPods():
		// The peer lacks the model, or has other limits. The local pods may still serve the request.
		return errUnfit
	case a.x.req.Frontend == regions.GRPC:
		return a.checkGRPCResponse(res)
	default:
		return nil
	}
}

// rejectedByGateway reports whether a peer's gateway, and not its pod, has rejected the request as invalid.
func rejectedByGateway(res *http.Response) bool {
	return res.StatusCode >= http.StatusBadRequest && res.StatusCode < http.StatusInternalServerError && res.Header.Get(ReasonHeader) != ""
}

// lacksRoute reports whether a peer's gateway, and not its pod, has found no route for the request.
func lacksRoute(res *http.Response) bool {
	return res.StatusCode == http.StatusNotFound && res.Header.Get(RegionHeader) == ""
}

// openBody opens the request body. Sending it restarts the stall watchdog.
func (a *attempt) openBody() io.ReadCloser {
	if a.x.duplex() {
		return a.load.requests(a.sent.Open(a.onInput))
	}
	return a.sent.Open(func() {
		if !a.answered() {
			a.watchdog.Again()
		}
	})
}

// reopenBody is openBody for a transport that sends the request again.
func (a *attempt) reopenBody() io.ReadCloser {
	a.awake.Lock()
	defer a.awake.Unlock()
	return a.openBody()
}

// onInput starts the timeout for the response to new input on a gRPC stream.
func (a *attempt) onInput() {
	if a.answered() {
		a.watchdog.Wait(a.x.limits.Token, errStalled)
	} else {
		a.watchdog.Wait(a.x.limits.FirstByte+a.turn.limit, errFirstByteTimeout)
	}
}

// cancelCause returns why the attempt was canceled, or nil.
func (a *attempt) cancelCause() error { return context.Cause(a.ctx) }

// withCause replaces err with the attempt's cancellation cause, which the transports do not
// report. It leaves nil and io.EOF unchanged.
func (a *attempt) withCause(err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return cmp.Or(a.cancelCause(), err)
}

// answerBody reads the upstream response and records the error that ends it. Limits.FirstByte
// bounds the wait for the first token, and Limits.Token bounds each later read.
type answerBody struct{ a *attempt }

// Read reads from the pod.
func (b answerBody) Read(p []byte) (int, error) {
	b.await()
	b.a.awake.Unlock()
	n, err := b.a.body.Read(p)
	b.a.awake.Lock()
	if b.a.overtaken(p[:n], err) {
		n, err = 0, errOvertaken
	}
	return n, b.received(p[:n], err)
}

// await starts the timeout for a read.
func (b answerBody) await() {
	switch {
	case b.a.lastRead == onlyComments: // the wait goes on
	case b.a.awaitsToken():
		b.a.watchdog.Wait(time.Until(b.a.tokenDue), errFirstByteTimeout)
	case b.a.x.awaitsPod():
		b.a.watchdog.Wait(b.a.x.limits.Token, errStalled)
	}
}

// received records the result of a read, and returns the error to report.
func (b answerBody) received(p []byte, err error) error {
	b.a.read += len(p)
	// A keep-alive shows that the server runs, not that its engine does.
	if b.a.streamed && !b.a.x.duplex() && b.a.lastRead != midLine && isComment(p) {
		b.a.lastRead = onlyComments
		b.a.hearComment(p)
	} else {
		b.a.watchdog.Pause()
		if len(p) > 0 && b.a.status < http.StatusBadRequest && !b.a.awaitsToken() && !b.a.x.req.Aside {
			b.a.dest.Pod.Progress().Mark()
		}
		b.a.lastRead = b.a.lastRead.after(p)
	}
	if b.a.status >= http.StatusBadRequest {
		b.a.keepError(p)
	}
	b.a.scanErrors(p)
	b.a.meterBody(p)
	err = b.a.withCause(err)
	if err != nil && b.a.bodyErr == nil {
		b.a.bodyErr = err
	}
	if err != nil && b.a.x.req.Frontend == regions.GRPC && b.a.x.stream == nil {
		err = b.a.callEnded(err)
	}
	return err
}

// Close closes the upstream response body.
func (b answerBody) Close() error { return b.a.body.Close() }

// ttft returns the time to a stream's first token, or to the first byte of any other response. It
// returns 0 if nothing arrived.
func (a *attempt) ttft() time.Duration { return time.Duration(max(0, a.first.Load()-1)) }

// nothingWritten reports whether it is certain that no byte of the request was sent.
func (a *attempt) nothingWritten() bool {
	return !a.resent && a.first.Load() == 0 && (a.connection == noConn || a.conn != nil && a.conn.Wrote() == a.wrote)
}

// observe reports a passive health observation. It does nothing for a peer region.
func (a *attempt) observe(s regions.Sight, took time.Duration) {
	if a.dest.Pod != nil {
		a.x.proxy.opts.Observe(regions.Observation{Pod: a.dest.PodID(), Model: a.x.req.Model, Sight: s, Took: took})
	}
}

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
