package proxy

import (
	"errors"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/internal/transport/http1"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// remoteAttempt is what the attempts at peers, regions and providers have in common.
type remoteAttempt struct {
	attempt
	kills int // the count in the response's headers; see kills.go
}

func (a *remoteAttempt) initRemote(to destination, kind retry.Kind, x *exchange, at place.Place, body answer.Payload) {
	a.init(to, kind, x, at, body)
	a.region = at.Region.Region()
	a.backendID.Pod = core.PodID(at.String())
	if x.stream != nil && x.stream.calls != nil {
		x.stream.calls.Hold(answer.Unbounded()) // the other region enforces its own limit
		x.stream.prompts.placed.Store(nil)
		x.stream.calls.DelegateCounts(true)
	}
}

// askGatewayForUsage asks a gateway for a stream's token counts, because only that gateway knows its engine.
func (a *remoteAttempt) askGatewayForUsage() {
	a.askUsage(func(r answer.UsageRequest) answer.UsageRequest {
		if a.x.proxy.opts.AskUsage {
			r.Peer = true
			r.Shape.Running = meter.RunningPeer
		}
		return r
	})
}

// sendToGateway sends the request to another region, over HTTP/2 if possible.
func (a *remoteAttempt) sendToGateway(target link.Target, out *http.Request, trace http1.Trace) (*http.Response, error) {
	links := a.x.proxy.links
	a.allowResend(out)
	res, err := a.roundTrip(links.ToRegion(target), out, trace)
	if errors.Is(err, link.ErrNotHTTP2) && !target.GRPC {
		out.Body = a.openBody() // nothing was written, so the body can be reopened
		res, err = a.roundTrip(links.ToRegion(target), out, trace)
	}
	if err == nil {
		a.readHead(res.Header)
	}
	return res, err
}

// roundTrip sends the request once.
func (a *remoteAttempt) roundTrip(transport http.RoundTripper, out *http.Request, trace http1.Trace) (*http.Response, error) {
	a.awake.Unlock()
	defer a.awake.Lock()
	return transport.RoundTrip(a.forNetHTTP(out, trace))
}

// readHead takes what is meant for this proxy from the headers of the final response.
func (a *remoteAttempt) readHead(h http.Header) {
	a.trace().GotFirstByte() // informational responses do not count
	a.takeOffer(h)
	a.kills = parseKills(h.Get(killsHeader))
}

// remoteTrace also hears what a region says before its response.
type remoteTrace struct{ attemptTrace }

func (a *remoteAttempt) trace() remoteTrace { return remoteTrace{attemptTrace{&a.attempt}} }

// Got1xx notes a region's receipt, its report on the request's wait or its demand for a copy, and relays any other informational response.
func (t remoteTrace) Got1xx(status int, h http.Header) {
	switch {
	case h[receiptHeader] != nil:
		t.a.place.Region.Uploaded(t.a.x.proxy.opts.Now())
	case h[queueingHeader] != nil:
		t.a.recordWaitState(h.Get(queueingHeader))
	case h[copyHeader] != nil:
		t.a.departure.CompareAndSwap(staying, copyDemanded)
	default:
		t.a.x.relay1xx(status, h)
		return
	}
	t.a.first.Store(0) // the client has none of this response
}

func (*remoteAttempt) began()                      {}
func (*remoteAttempt) editResponse(*http.Response) {}

// release cancels the request and ends its lease.
func (a *remoteAttempt) release(outcome core.Outcome) {
	x := a.x
	a.hangUp()
	x.proxy.inFlight.dropIfEmpty(a.backendID)
	x.removeFromFairShare()
	a.place.Done(x.proxy.opts.Now(), outcome)
	x.proxy.local.Queue.Free(x.req.Model)
	x.series().inFlight.Dec()
}

func (a *remoteAttempt) condition(time.Time) evict.Destination {
	if a.peerNeedsCopy() {
		return evict.Destination{Kind: evict.Peer, Health: evict.Unanswering}
	}
	return evict.Destination{Kind: evict.Remote}
}

func (a *remoteAttempt) engineName() (name string, known bool) {
	made := a.offer.Load()
	if made == nil {
		return "", false
	}
	return made.Engine, true
}

func (*remoteAttempt) findFate() retry.Fate                        { return retry.Alive }
func (*remoteAttempt) observe(core.ObservationKind, time.Duration) {}
func (*remoteAttempt) podIsDead() bool                             { return false }
func (*remoteAttempt) podIsPaused() bool                           { return false }
func (*remoteAttempt) mayBeRejected() bool                         { return false }
func (*remoteAttempt) leftUnfinished() bool                        { return false }
