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

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/proxy/watchdog"
)

// attempt is one try of a request at one destination, from claiming a place to releasing it. It holds what all kinds of
// destination have in common.
type attempt struct {
	x         *exchange
	handler   destination // embeds this attempt
	kind      retry.Kind
	place     place.Place
	backendID core.BackendID // the pod or region, and the model
	region    core.RegionID  // empty for a pod

	begun    time.Time
	ctx      context.Context //nolint:containedctx // an attempt is one request
	stop     context.CancelCauseFunc
	watchdog watchdog.Watchdog // armed only while waiting for the destination
	tokenDue time.Time         // deadline for the first token, by time.Now rather than Options.Now

	// awake is held by the request's goroutine, except while that goroutine waits for the destination. Whoever else holds
	// the lock may read all of the request's state, and start a copy.
	awake sync.Mutex

	// The request.
	sent           answer.Payload // the request's body
	resuming       bool           // the attempt resumes an interrupted response
	terms          terms
	wire           wireState
	remoteWait     remoteWait
	stopWaitReport func() // stops what reportPodWait has started; may be nil

	// The response.
	res        *http.Response // has trailers once its body ends
	status     int
	offer      atomic.Pointer[resumeoffer.Offer] // of a region that has made one
	body       io.ReadCloser
	bodyErr    error // the error that ended body; io.EOF on success
	streamed   bool  // the response is streamed, or is expected to be
	reading    atomicEnum[reading]
	first      atomic.Int64 // nanoseconds to the first byte, plus one; 0 until then
	producing  atomic.Bool  // firstToken was called
	relaying   bool         // the retry loop has returned the response
	read       int          // bytes
	lastRead   lastRead
	told       told
	errorStart []byte // see errortext.go
	grpc       grpcState
	metering   metering

	// Leaving a destination that is silent, or is about to stop.
	copies    copyState
	departure atomicEnum[departure]
	hold      atomic.Int64 // nanoseconds for which the request must stay on a paused pod; see watchdog.Holds
	stranded  atomic.Bool  // the attempt was reported for having stayed on a pod that is being stopped
	lingering atomic.Bool  // see linger.go

	// The end.
	settled bool
	cause   retry.Cause
	took    time.Duration
	flowed  time.Duration // how long output had streamed
	fate    retry.Fate    // of the destination
}

// init sets up the attempt that to embeds, and locks awake.
func (a *attempt) init(to destination, kind retry.Kind, x *exchange, at place.Place, body answer.Payload) {
	a.x = x
	a.handler = to
	a.kind = kind
	a.place = at
	a.backendID.Model = x.req.Model
	a.begun = x.proxy.opts.Now()
	a.ctx = x.ctx
	a.sent = body
	a.resuming = x.stream != nil && x.stream.begun.Load()
	a.streamed = x.req.Streams || x.stream != nil // until the response shows otherwise
	a.terms = x.termsFor(body)
	a.metering.tokens.Expect(x.account.Shape)
	a.watchdog.Attempt = a
	x.series().inFlight.Inc()
	a.awake.Lock()
}

// begin sends the request and waits until its response begins, which for a stream means its first event.
func (a *attempt) begin() (*http.Response, error) {
	res, err := a.fetchHead()
	if a.stopWaitReport != nil {
		defer a.stopWaitReport()
	}
	switch s := a.x.stream; {
	case err != nil:
		return nil, err
	case s != nil && s.accepts(res):
		defer a.x.requireOfferedWeights()
		return s.open(res)
	default:
		return res, a.checkAborted(res)
	}
}

// fetchHead runs the phases up to the response's headers.
func (a *attempt) fetchHead() (*http.Response, error) {
	x := a.x
	a.ctx, a.stop = context.WithCancelCause(a.ctx)
	firstByte := x.limits.FirstByte + a.remoteWait.limit
	a.tokenDue = time.Now().Add(firstByte)
	x.proxy.inFlight.begin(a)

	target, out := a.newRequest()
	a.handler.prepare(out)
	if x.awaitsPod() {
		a.watchdog.Wait(firstByte, errFirstByteTimeout)
	}
	a.complete(out)
	target.Whole = a.sent.Length() <= x.limits.Buffer

	res, err := a.handler.send(target, out)
	if err != nil {
		return nil, link.Begun(a.withCause(err))
	}
	a.reading.Store(readingBody)
	a.watchdog.Pause()
	a.status = res.StatusCode
	a.streamed = x.duplex() || x.stream != nil && x.stream.accepts(res)

	err = errSwitched
	if res.StatusCode != http.StatusSwitchingProtocols {
		err = a.handler.check(res)
	}
	if err != nil {
		_ = res.Body.Close()
		return nil, err
	}
	return a.receive(res), nil
}

// receive returns the response with a body that is read through the attempt.
func (a *attempt) receive(res *http.Response) *http.Response {
	x := a.x
	if x.stream != nil && x.stream.calls != nil {
		x.prompt = x.stream.calls.Size()
	}
	a.remoteWait.state.Store(runningThere)
	a.body = a.grpc.load.responses(res.Body)
	a.res = res
	if !a.awaitsToken() {
		a.reportOutput()
	}
	if x.req.Frontend != core.GRPC {
		res.Body = answerBody{a}
		return res
	}
	// gRPC does not announce its trailers. Relay a copy of the response, which gets only the trailers
	// that the proxy sets.
	own := *res
	own.Body = answerBody{a}
	own.Trailer = nil
	a.grpc.clientRes = &own
	return &own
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
	if a.classifyResponse() == core.EndServed && !a.x.req.NoSlot {
		a.handler.began()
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
	return !a.wire.resent && a.first.Load() == 0 && (a.wire.connection == noConn || a.wire.conn != nil && a.wire.conn.Wrote() == a.wire.wrote)
}
