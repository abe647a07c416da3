package proxy

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/budget"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
)

// exchange is one client's request from its arrival to its end, over one or
// more attempts. It is the reverse proxy's transport for this one request.
type exchange struct {
	proxy  *Proxy
	limits Limits        // as they were when the request came
	in     *http.Request // its context has the request's total time
	out    *http.Request // as it goes out, but for the place
	w      *client.Writer
	req    regions.Request
	route  Route
	body   *client.Body
	prompt int       // bytes of the body
	begun  time.Time // the request was read

	search  place.Search // for places, of req
	tries   budget.Tries // what was for nothing
	known   bool         // the model is known here or there
	resumed int          // how often its stream went on elsewhere
	current *attempt
	// candidates are the pods that may yet hold the state that req names.
	candidates []regions.PodID
	asked      bool        // another pod was, after an error
	doubted    *pool.Lease // of the pod whose error may be the request's own
	stream     *stream     // the answer in parts, nil if it is none
	end        regions.End
}

func newExchange(p *Proxy, limits Limits, w *client.Writer, in *http.Request, req regions.Request) *exchange {
	x := &exchange{proxy: p, limits: limits, in: in, w: w, req: req, route: (*p.routes.Load())[req.Model], begun: p.opts.Now()}
	x.search = place.Search{Places: &p.places, Request: &x.req, Rest: limits.Rest}
	x.tries = budget.Tries{Budgets: &p.budgets, Model: req.Model, Replays: limits.Replays, Misses: limits.Misses}
	return x
}

// RoundTrip makes attempts until one has the beginning of an answer or no further
// one is sound.
func (x *exchange) RoundTrip(out *http.Request) (*http.Response, error) {
	x.out = out
	x.pin()
	var body payload = x.body
	if x.stream = x.newStream(); x.stream != nil {
		body = x.stream
	}
	defer x.body.Forget()
	if x.stream != nil && x.stream.object != nil {
		return x.stream.gather()
	}
	return x.launch(body)
}

// owed reports that a pod has something to say, rather than the client.
func (x *exchange) owed() bool {
	return x.stream == nil || x.stream.calls == nil || x.stream.calls.Owed()
}

// followed reports that it is known what the pod has to say, of a request that goes on
// while it is answered.
func (x *exchange) followed() bool {
	return x.stream != nil && x.stream.calls != nil && x.stream.calls.Whole()
}

// fail answers a request that got no answer from a pod.
func (x *exchange) fail(_ http.ResponseWriter, r *http.Request, err error) {
	f := faultOf(err)
	if x.end == 0 {
		x.end = regions.EndNotStarted
		switch {
		case f.client:
			x.end = regions.EndClientGone
		case errors.Is(err, errTotal):
			x.end = regions.EndOverdue
		}
	}
	if f.status == http.StatusBadGateway || f.status == http.StatusGatewayTimeout {
		x.proxy.log.Warn("request failed", "model", x.req.Model, "path", r.URL.Path, "status", f.status, "err", err)
	}
	f.write(x.w, r, x)
}

// finish runs when the exchange is over, by return or by panic.
func (x *exchange) finish() {
	x.body.Release()
	x.trackRunning("")
	if x.stream != nil && x.stream.calls != nil {
		x.stream.calls.Done()
	}
	if a := x.current; a != nil && !a.settled {
		end := a.ended()
		a.settle(end)
		if end == regions.EndPodLost || end == regions.EndTimeout || end == regions.EndOverdue {
			x.proxy.log.Warn("response interrupted", "model", x.req.Model, "at", a.place.String(), "end", end.String(), "err", a.bodyErr)
			if !x.in.ProtoAtLeast(1, 1) {
				x.w.Reset()
			}
		}
	}
	x.trust()
	if x.known {
		x.proxy.budgets.End(x.req.Model)
	}
	x.proxy.metrics.ended(x.req.Model, x.known || x.proxy.opts.Pool.Lists(x.req.Model), x.end)
	x.w.Extend() // what is still buffered goes out after this
}

// cause is why the request's time is over, nil if it is not.
func (x *exchange) cause() error {
	switch cause := context.Cause(x.in.Context()); {
	case cause == nil:
		return nil
	case errors.Is(cause, errTotal), errors.Is(cause, errDeadline):
		return cause
	default:
		return errClientGone
	}
}

// rest waits until then, and reports false if the request's time is over before.
func (x *exchange) rest(until time.Time) bool {
	timer := time.NewTimer(until.Sub(x.proxy.opts.Now()))
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-x.in.Context().Done():
		return false
	}
}
