package proxy

import (
	"errors"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
	"github.com/rhumb-lb/rhumb/regions/tenants/outage"
)

// peerAttempt is an attempt at the gateway of another region, to which the request spills over.
//
// Three places give the cause for which such an attempt is retried: check for a peer that has not started the request,
// causeOf for its other responses, and classifyFailure in outcome.go for a lost connection.
type peerAttempt struct {
	remoteAttempt
	why string // the request has left this region
}

func newPeerAttempt(x *exchange, at place.Place, body answer.Payload) *attempt {
	a := &peerAttempt{why: x.search.Reason()}
	a.initRemote(a, retry.Peer, x, at, body)
	a.setRemoteWaitLimit()
	return &a.attempt
}

func (a *peerAttempt) prepare(out *http.Request) {
	x := a.x
	a.askGatewayForUsage()
	out.Header = x.outboundHeader(x.isForbiddenControl)
	out.Header.Set(SpillHeader, x.proxy.opts.SpillToken(a.region, x.req))
	if x.needsOffer() {
		out.Header.Set(resumeoffer.Header, resumeoffer.Ask) // the spillover token names the weights of a continuation
	}
	choice := x.toolCalls()
	if choice != "" { // the peer can then generate a cut call again by itself
		out.Header.Set(toolCallsHeader, choice)
	}
	askForReceipt(out.Header)
	a.requestQueueing(out.Header)
	x.shareCopy(out.Header)
	a.askPeerForUsage(out.Header)
	out.Header.Set(cachedHeader, "ask")
	x.shareKill(out.Header)
}

func (a *peerAttempt) send(target link.Target, out *http.Request) (*http.Response, error) {
	return a.sendToGateway(target, out, peerTrace{a.trace()})
}

// peerTrace also keeps the link whose pings show that the peer is reachable.
type peerTrace struct{ remoteTrace }

func (t peerTrace) GotConn(conn net.Conn, reused bool) {
	t.remoteTrace.GotConn(conn, reused)
	t.a.wire.peerLink.Store(outage.LinkOf(conn))
}

func (a *peerAttempt) check(res *http.Response) error {
	a.takeQuote(res.Header)
	notStarted := res.Header.Get(NotStartedHeader)
	reason := res.Header.Get(ReasonHeader)
	willNeverServe := reason == pool.NoPort.String() || reason == stalledReason
	switch {
	case a.remoteWait.limit > 0 && notStarted == refusedByQueue && !a.x.hasLocalPods():
		return a.x.queueRefusal(res.Header)
	case a.remoteWait.limit > 0 && reason == pool.UnknownModel.String():
		return errNoRoom // the peer has restarted, or this region is about to learn that the model is gone
	case notStarted != "" && willNeverServe:
		return a.unfit()
	case notStarted != "":
		return errNoRoom
	case rejectedByGateway(res) && a.x.hasLocalPods():
		// The peer lacks the model, or has other limits. The local pods may still serve the request.
		return a.unfit()
	case a.x.req.Frontend == core.GRPC:
		shortenStatus(res.Header)
	}
	return nil
}

func (a *peerAttempt) causeOf(res *http.Response) retry.Cause {
	switch {
	case res.Header.Get(ReasonHeader) != "":
		return gatewayCause(res.Header)
	case a.needsLargerContext(res):
		return retry.TooLong
	default:
		return a.engineCause(res)
	}
}

func (a *peerAttempt) finish(now time.Time, outcome core.Outcome) {
	a.addToAccount(&outcome, meter.Attempt{To: string(a.region), Spilled: true, Error: a.errorText(), Why: a.why})
	a.traffic("received").Add(float64(a.read))
	a.reportWork(now, outcome)
	a.recordLoss(&outcome)
	if a.cause == retry.TooLong || a.cause == retry.NoState {
		outcome.End = core.EndFailed // EndNotStarted would mark the peer as full
	}
	a.release(a.excused(outcome))
}

func (a *peerAttempt) condition(now time.Time) evict.Destination {
	if a.peerNeedsCopy() {
		return a.remoteAttempt.condition(now)
	}
	return evict.Destination{Kind: evict.Peer, Health: a.x.proxy.local.Places.Spill.HealthOf(a.region, a.x.req.Model)}
}

// errNoPortAnywhere is the error of the last peer that could have served the request's API.
var errNoPortAnywhere = errors.New("no region serves the request's API")

// unfit returns the error for a peer that will never serve the request.
func (a *peerAttempt) unfit() error {
	if a.lastPeerLacksPort() {
		return errNoPortAnywhere
	}
	return errUnfit
}

// rejectedByGateway reports whether a peer's gateway, and not its pod, has rejected the request as invalid.
func rejectedByGateway(res *http.Response) bool {
	return res.StatusCode >= http.StatusBadRequest && res.StatusCode < http.StatusInternalServerError && res.Header.Get(ReasonHeader) != ""
}

// lastPeerLacksPort reports whether the attempt's region does not serve the request's API, and nothing else could.
func (a *peerAttempt) lastPeerLacksPort() bool {
	x := a.x
	if a.status != http.StatusNotImplemented || x.req.LastResort != nil {
		return false
	}
	req := x.req
	req.ExcludedRegions = append(slices.Clip(req.ExcludedRegions), a.region)
	rest := x.search.Fork(&req)
	return !rest.CanSpill(x.proxy.opts.Now()) && !x.proxy.local.Pool.HasPodInRotation(req.Model)
}
