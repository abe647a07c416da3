package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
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

// ttft returns the time to a stream's first token, or to the first byte of any other response. It
// returns 0 if nothing arrived.
func (a *attempt) ttft() time.Duration { return time.Duration(max(0, a.first.Load()-1)) }

// nothingWritten reports whether it is certain that no byte of the request was sent.
func (a *attempt) nothingWritten() bool {
	return !a.resent && a.first.Load() == 0 && (a.connection == noConn || a.conn != nil && a.conn.Wrote() == a.wrote)
}
