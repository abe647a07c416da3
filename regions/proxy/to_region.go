package proxy

import (
	"net/http"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// regionAttempt is an attempt of a client's own proxy at a region of its [Fleet].
type regionAttempt struct{ remoteAttempt }

func newRegionAttempt(x *exchange, at place.Place, body answer.Payload) *attempt {
	a := new(regionAttempt)
	a.initRemote(a, retry.Region, x, at, body)
	return &a.attempt
}

func (a *regionAttempt) prepare(out *http.Request) {
	a.askGatewayForUsage()
	out.Header = a.x.clientHeader()
	a.x.askFleetForOffer(out.Header) // always, to show that this proxy can move the request
	a.x.shareKill(out.Header)
}

func (a *regionAttempt) send(target link.Target, out *http.Request) (*http.Response, error) {
	return a.sendToGateway(target, out, a.trace())
}

func (a *regionAttempt) check(res *http.Response) error { return a.checkWeights(res) }

func (a *regionAttempt) causeOf(res *http.Response) retry.Cause {
	h := res.Header
	switch reason := h.Get(ReasonHeader); {
	case h.Get(NotStartedHeader) != "", res.StatusCode == http.StatusMisdirectedRequest:
		return retry.NoRoom
	case reason == "queue-timeout" && a.x.in.Header[maxWaitHeader] != nil: // the client's own limit has passed
		return retry.Final
	case strings.HasPrefix(reason, "queue-"):
		return retry.Crowded
	case reason != "":
		return gatewayCause(h)
	case isAiling(res.StatusCode): // the region's pods fail, or its load balancer has found no gateway
		return retry.Ailing
	case res.StatusCode == http.StatusInternalServerError, a.hidesFailure(res):
		return retry.Erred
	default:
		return retry.Final
	}
}

func (a *regionAttempt) finish(_ time.Time, outcome core.Outcome) {
	a.addToAccount(&outcome, meter.Attempt{To: string(a.region), Spilled: true, Error: a.errorText()})
	a.recordLoss(&outcome)
	a.release(a.excused(outcome))
}

func (a *regionAttempt) findFate() retry.Fate {
	if a.x.fleet.Lost(a.x.ctx, a.region) {
		return retry.Dead
	}
	return retry.Alive
}
