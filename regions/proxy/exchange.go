package proxy

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/transport/deadlines"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
	"github.com/rhumb-lb/rhumb/regions/proxy/tensors"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// exchange is the state of one client request across all its attempts.
type exchange struct {
	proxy  *Proxy
	limits Limits // snapshot taken on arrival
	in     *http.Request
	ctx    context.Context //nolint:containedctx // in's context, with the total timeout
	path   string          // path of the outbound request
	w      *client.Writer
	req    core.Query
	route  Route

	refusedRank *pool.Lease // of an attempt whose pod may have refused its rank; see rank.go
	body        *client.Body
	prompt      int       // body size in bytes
	begun       time.Time // when the body had been read

	fleet Fleet // nil unless the proxy runs beside the client
	// offered is the weights that the caller was told, and continued is the offer of the region whose stream is resumed.
	offered   core.Fingerprint
	continued resumeoffer.Offer

	search          place.Search // chooses destinations for req
	policy          retry.Policy // decides what follows a failed attempt
	forwardedWait   forwardedWait
	quotaWait       time.Duration  // spent waiting for a limit
	queuedBefore    usage.Duration // for other models, which the caller has deducted from the request's timeout
	recall          *recall        // nil unless the caller may recall the request
	outlastsRestart bool           // see awaitsRestart
	known           bool           // some region has the model
	resumed         int            // number of resumptions
	current         *attempt
	claimed         place.Place // destination of the next attempt, if it has been claimed
	copyOf          *copyRun    // nil unless the exchange is the fork that runs this copy
	copied          atomic.Bool // the request has a copy, or cannot get one
	// candidates are the untried pods that may hold req.State, such as a stored response.
	candidates  []core.PodID
	stream      *stream // nil unless the response is streamed
	beat        heartbeat
	aborted     bool // see abort
	end         core.End
	modelSeries *modelSeries // nil until series is called

	// headMu orders 1xx responses, which a transport's goroutine relays, before the final response.
	headMu sync.Mutex
	final  bool // no more 1xx responses may be relayed

	// These fields are for the request's record; see usage.go.
	account   *meter.Account
	echo      tensors.Echo
	counting  *countingBody // what pods get in place of body, or nil
	adopted   *stream       // a stream that the request did not ask for, or nil
	written   bool          // an attempt may have sent part of the request
	probed    bool          // a pod has read the prompt for a caller's handover
	withdrawn bool          // see isWithdrawn
	produced  bool          // a pod has sent output
	failure   errorResponse // the error that the proxy sent instead of a response, if any
}

func newExchange(p *Proxy, w http.ResponseWriter, in *http.Request, req *core.Query, fleet Fleet) *exchange {
	x := new(exchange) // a literal would be built on the stack, and then copied
	x.proxy, x.limits, x.req, x.fleet = p, *p.limits.Load(), *req, fleet
	x.in, x.ctx, x.path, x.begun = in, in.Context(), in.URL.Path, p.opts.Now()
	x.w = client.NewWriter(w, x.limits.ClientStall)
	// Clear the caller's deadlines, which are meant for short responses.
	timer := deadlines.Of(w)
	_ = timer.SetReadDeadline(time.Time{})
	_ = timer.SetWriteDeadline(time.Time{})
	if x.route = p.RouteOf(req.Model); fleet != nil {
		x.route = fleet.Route()
	}
	x.beat.x = x
	x.account = meter.FromContext(in.Context())
	x.queuedBefore = x.account.Queue
	x.account.Delegated = x.originAsks(delegatedUsage)
	if x.account.Received == 0 { // a request may be forwarded again for its fallback model
		x.account.Received = x.begun.Sub(x.account.Arrived)
	}
	p.local.Prepare(&x.req, &x.search, &x.policy, x.limits.Placement())
	return x
}

// roundTrip makes attempts until a response begins or no retry is allowed.
func (x *exchange) roundTrip() (res *http.Response, err error) {
	defer x.end1xx()
	x.allowQueueing()
	x.pin()
	x.recallEarlierKill()
	var body answer.Payload = x.body
	x.stream = x.newStream()
	if x.stream != nil {
		body = x.stream
	}
	x.prepareCounting()
	defer x.body.Forget()
	if x.req.Fingerprint != (core.Fingerprint{}) {
		// The caller continues a stream, and can try another region instead of waiting for these weights.
		x.search.ResumeWait = 0
		defer func() { x.search.ResumeWait = x.limits.ResumeWait }()
	}
	switch s := x.stream; {
	case s != nil && s.object != nil:
		res, err = s.gather()
	case s != nil && s.openai != nil && x.wantsOffer() && !x.isSpilledIn() && x.fleet == nil:
		res, err = s.serveHandover()
	default:
		res, err = x.sendWithRetries(body)
	}
	if err != nil || res.StatusCode >= http.StatusBadRequest {
		x.rememberKill()
	} else {
		x.learnEcho(res.Header)
		x.hideCounts(res)
	}
	return res, err
}

// awaitsPod reports whether the proxy is waiting for the pod rather than for the client.
func (x *exchange) awaitsPod() bool {
	return x.stream == nil || x.stream.calls == nil || x.stream.calls.Owed()
}

// tracksRequests reports whether this is a gRPC stream whose outstanding requests are known.
func (x *exchange) tracksRequests() bool {
	return x.stream != nil && x.stream.calls != nil && x.stream.calls.Whole()
}

// fail writes the error response for a request that no pod responded to.
func (x *exchange) fail(err error) {
	f := responseForError(err)
	switch {
	case f.reason != "pod-lost":
	case !x.written:
		f.text = "failed to connect to a pod or to another region; the request did not run"
		f.notStarted = true
	case x.fleet != nil:
		f.text = "the connection to the region was lost before it responded; the request may have run"
	}
	if x.policy.LeftStalled() && x.isSpilledIn() && f.notStarted {
		f.reason = stalledReason
	}
	x.failure = f
	if x.end == 0 {
		x.end = core.EndNotStarted
		switch {
		case f.client:
			x.end = core.EndClientGone
		case errors.Is(err, errTotal):
			x.end = core.EndOverdue
		}
	}
	if (f.status == http.StatusBadGateway || f.status == http.StatusGatewayTimeout) && x.provider() == nil { // a provider logs its own
		x.proxy.log.Warn("request failed", "model", x.req.Model, "path", x.in.URL.Path, "status", f.status, "err", err)
	}
	if x.beat.stop() {
		x.failInStream(f.text)
		return
	}
	x.reportKills(x.w.Header())
	f.write(x.w, x.in, x)
}

// finish releases resources and records the outcome. It also runs after a panic.
func (x *exchange) finish() {
	x.beat.stop()
	if a := x.current; a != nil && a.copies.latest != nil {
		a.copies.latest.giveUp()
		a.yieldToCopy(nil)
	}
	if !x.claimed.None() {
		x.claimed.Done(x.proxy.opts.Now(), core.Outcome{End: core.EndClientGone})
	}
	x.body.Release()
	x.trackRunning("")
	if x.stream != nil && x.stream.calls != nil {
		x.stream.calls.Done()
	}
	if a := x.current; a != nil && !a.settled {
		end := a.classifyEnd()
		a.settle(end)
		if end == core.EndPodLost || end == core.EndTimeout || end == core.EndOverdue {
			x.proxy.log.Warn("response interrupted", "model", x.req.Model, "at", a.place.String(), "end", end.String(), "err", a.bodyErr)
		}
	}
	if x.aborted && !x.in.ProtoAtLeast(1, 1) {
		x.w.Reset()
	}
	x.policy.ClearSuspicion()
	if x.end != core.EndServed {
		x.search.End(x.proxy.opts.Now())
	}
	isRecalled := x.recall.watch(nil)
	if !isRecalled {
		x.reportWait()
	}
	x.fillRecord()
	if x.known {
		x.proxy.local.Retries.End(x.req.Model)
	}
	if !isRecalled && !x.account.ReportsUnmet {
		x.countEnd()
	}
	x.w.Extend() // set a write deadline for the flush that the server does after the handler returns
}

// cause returns why the request's context ended, or nil.
func (x *exchange) cause() error {
	switch cause := context.Cause(x.ctx); {
	case cause == nil, errors.Is(cause, errTotal), errors.Is(cause, errDeadline):
		return cause
	default:
		return errClientGone
	}
}

// sleepUntil sleeps until the given time. It returns false if the request's context ends first.
func (x *exchange) sleepUntil(until time.Time) bool {
	return wakeup.Sleep(x.ctx, until.Sub(x.proxy.opts.Now()))
}

// isSpilledIn reports whether another region has sent the request here, as overflow or by forwarding.
func (x *exchange) isSpilledIn() bool { return x.req.From != "" }
