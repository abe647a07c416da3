package gateway

import (
	"cmp"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/modelroute"
	"github.com/rhumb-lb/rhumb/regions/internal/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/internal/formats/rewrite"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// leg is one of the places to which a request is offered.
type leg uint8

// The legs, in the order in which they are tried.
const (
	toPreferredModel leg = iota // the chosen model, if the request may fall back to another
	toLastModel                 // the fallback, or the only model
	toProvider                  // a hosted provider; if it fails, the request returns to the last model
)

// itinerary is the state of a request that is rewritten, and may be sent more than once.
type itinerary struct {
	g       *Gateway
	policy  *accessPolicy
	inbound *requestState
	r       *http.Request

	req      regions.Request
	original *client.Body // nil for a gRPC stream
	stream   *watchedBody
	leg      leg
}

// forward passes a request to the Forwarder. If the model cannot take the request and the request's
// route has a fallback, it then passes the request on for that model. Hosted providers come last.
func (g *Gateway) forward(policy *accessPolicy, inbound *requestState, r *http.Request) {
	var req regions.Request
	if it := g.plan(policy, inbound, r, &req); it != nil {
		it.run()
		return
	}
	g.opts.Forward.Forward(policy.sealResponseIDs(inbound, inbound), r, req)
}

// plan fills in req, and returns the request's itinerary, or nil if the request is sent once and as it is.
func (g *Gateway) plan(policy *accessPolicy, inbound *requestState, r *http.Request, req *regions.Request) *itinerary {
	*req = g.request(inbound, r)
	if !inbound.isSpilledIn() && inbound.names.Model(req.Model) != nil {
		g.opts.Arrived(r, *req, inbound.direct)
	}
	if inbound.route.name == routeChat && !inbound.route.isOllama() && g.opts.Fields != nil {
		g.opts.Fields.Sample(inbound.begun, inbound.key.Label(), func() *io.SectionReader { return g.storedBody(r).Content() })
	}
	fallback := mayFallBack(inbound, *req) && g.affords(inbound, "", inbound.routing.route.Fallback)
	inbound.resort = g.providersFor(inbound, req, fallback)
	if fallback && inbound.resort == nil && g.isOutOfReach(inbound, inbound.routing.route.Fallback) {
		fallback = false // the fallback's refusal would be final, although the chosen model may only be busy
	}
	engineResolves := inbound.routing.route == nil && inbound.route.isOllamaSpelling(inbound.asked, inbound.route.model)
	keepsName := inbound.asked == "" || engineResolves
	unchanged := keepsName && inbound.resort == nil && inbound.routing.stored.engine == "" && !g.addsModel(inbound, r)
	// Triton's HTTP routes name the model only in the path, so their body is copied only to send it twice.
	onlyPathChanges := inbound.route.frontend == regions.HTTP && !fallback
	if unchanged || onlyPathChanges {
		return nil
	}
	it := &itinerary{g: g, policy: policy, inbound: inbound, r: r, req: *req, leg: toLastModel, stream: &watchedBody{ReadCloser: r.Body}}
	if fallback {
		it.leg = toPreferredModel
	}
	if inbound.route.name == callStreamInfer {
		r.Body = it.stream
	} else {
		it.original = g.storedBody(r)
	}
	return it
}

// run sends the request on one leg after another, until the client has a response. A request that a provider fails
// returns to the fleet's queue, so that having a provider never costs a request.
func (it *itinerary) run() {
	inbound := it.inbound
	now := it.g.opts.Now
	var (
		began       time.Time // of the latest leg in the fleet
		fleetStatus int       // of the latest response from the fleet
	)
	for {
		w := &missFilter{ResponseWriter: inbound, header: http.Header{}, judge: it.judge, passed: it.releaseBody}
		if it.leg == toProvider {
			it.sendToProvider(w)
		} else {
			began = now()
			it.sendToFleet(w)
			fleetStatus = w.status
		}
		switch {
		case w.fate == deliver:
			return
		case it.leg == toPreferredModel:
			it.fallBack(now().Sub(began))
			it.leg = toLastModel
		case it.leg == toProvider && fleetStatus == http.StatusBadGateway:
			// The request has used up its retries on pods, and may be what kills them.
			writeError(inbound, it.r, &refusal{status: fleetStatus, reason: "pod-lost", text: bothFailedText})
			return
		case it.leg == toProvider:
			it.req.MaxWait = remainingWait(it.req.MaxWait, now().Sub(began))
			it.leg = toLastModel
		case inbound.resort.Claim(now()): // the queue may have claimed one already, but it passes over a silent provider
			it.leg = toProvider
		default:
			it.refuse(w)
			return
		}
	}
}

// judge decides whether the request goes on after a response with the given status and Rhumb-Reason.
func (it *itinerary) judge(status int, reason string) fate {
	switch it.leg {
	case toPreferredModel:
		if unavailable(reason) && !it.stream.used.Load() {
			return discard
		}
	case toLastModel:
		if it.inbound.resort.Claimed() != nil || reason == "unknown-model" {
			return discard
		}
		replayable := status == http.StatusBadGateway && !it.g.recoveryOf(it.inbound, it.req.Model).NoReplay
		if engine.MeansFull(status) || replayable {
			return hold
		}
	case toProvider:
		if providerFailed(status, reason) || it.inbound.resort.Claimed().Failed() {
			return discard
		}
	}
	return deliver
}

// sendToFleet sends the request to the current model's pods, or to another region.
func (it *itinerary) sendToFleet(w *missFilter) {
	req := it.req
	switch {
	case it.leg == toPreferredModel:
		if wait := it.inbound.routing.route.FallbackWait; wait > 0 {
			req.MaxWait = min(cmp.Or(req.MaxWait, wait), wait)
		}
	case it.inbound.resort == nil: // nothing follows, so neither the body nor the response is held
		it.forwardRewritten(it.inbound, req, it.releaseBody)
		return
	case !it.inbound.resort.Exhausted(it.g.opts.Now()):
		req.LastResort = it.inbound.resort
	}
	aborted := true
	defer func() {
		if aborted && w.fate == hold { // a client that got nothing might repeat the request
			w.release()
			_ = w.FlushError()
		}
	}()
	it.forwardRewritten(w, req, func() {})
	aborted = false
}

// fallBack changes the request's model to its route's fallback.
func (it *itinerary) fallBack(waited time.Duration) {
	g := it.g
	inbound := it.inbound
	route := it.inbound.routing.route
	g.metrics.fallbacks.WithLabelValues(string(route.Name)).Inc()
	inbound.maxWait = remainingWait(inbound.maxWait, waited)
	g.serveBy(inbound, modelroute.Target{Model: route.Fallback})
	it.req = g.request(inbound, it.r)
}

// remainingWait returns what is left of a queue timeout, in which zero means unset.
func remainingWait(timeout, waited time.Duration) time.Duration {
	if timeout <= 0 {
		return timeout
	}
	return max(1, timeout-waited)
}

// releaseBody frees the client's body once it cannot be sent again, because the response may stream for a long time.
func (it *itinerary) releaseBody() {
	if it.original != nil {
		it.original.Forget()
		it.original.Release()
	}
}

// mayFallBack reports whether a request may go to its route's fallback. The key must list that model
// itself, and the request must not depend on state that the chosen model holds.
func mayFallBack(inbound *requestState, req regions.Request) bool {
	route := inbound.routing.route
	state := req.State
	if route == nil || route.Fallback == "" || !inbound.rights().Model(route.Fallback) || inbound.routing.version != "" {
		return false
	}
	stateless := state.ID == "" || state.Kind == regions.StateRequest && state.Creates
	return stateless && !inbound.routing.target.Same(modelroute.Target{Model: route.Fallback})
}

// unavailable reports whether the reason for a refusal is that no pod could take the request.
func unavailable(reason string) bool {
	return reason == "no-pod" || reason == "unknown-model" || reason == "connect-timeout" || strings.HasPrefix(reason, "queue-")
}

// forwardRewritten forwards a copy of the request that names the serving model and the engine's response ID. It
// calls copied when the original body is no longer needed.
func (it *itinerary) forwardRewritten(w http.ResponseWriter, req regions.Request, copied func()) {
	g := it.g
	inbound := it.inbound
	original := it.original
	r := it.r.WithContext(it.r.Context())
	u := *r.URL
	u.Path = inbound.route.path()
	r.URL = &u
	if original == nil {
		r.Body = struct {
			io.Reader
			io.Closer
		}{inbound.renameMessages(r.Body), r.Body}
	} else if original.Length() > 0 {
		addModel := g.addsModel(inbound, r)
		body, err := client.Replace(r, g.bodyLimits(inbound), func(to io.Writer) error { return inbound.rewriteBody(to, original, r.Header, addModel) })
		if err != nil {
			no := &refusal{retry: 1}
			no.status, no.reason, no.text = client.Describe(err)
			if no.status == 0 {
				no.status = http.StatusBadRequest
				no.text = "the model name in the body cannot be replaced: " + err.Error()
			}
			writeError(inbound, r, no)
			return
		}
		defer body.Release()
	}
	copied()
	g.opts.Forward.Forward(it.policy.sealResponseIDs(w, inbound), r, req)
}

// addsModel reports whether the pod must be told a model that the body's "model" does not name. Ollama would otherwise
// describe the one in "name".
func (g *Gateway) addsModel(inbound *requestState, r *http.Request) bool {
	return inbound.usesName || g.omitsAdapter(inbound, r)
}

// rewriteBody copies a request's body with the serving model and the engine's response ID. addModel adds the
// model to a JSON body that names none.
func (inbound *requestState) rewriteBody(to io.Writer, from *client.Body, h http.Header, addModel bool) (err error) {
	model := string(inbound.route.model)
	boundary := inbound.formBoundary(h)
	switch {
	case inbound.route.frontend == regions.GRPC:
		_, err = io.Copy(to, inbound.renameMessages(from.Content()))
	case inbound.route.frontend == regions.HTTP: // the path names the model
		_, err = from.WriteTo(to)
	case boundary != "":
		err = rewrite.Form(to, from.Content(), boundary, model)
	default:
		edits := []rewrite.Edit{{Key: "model", Replace: func(string) string { return model }}}
		if id := inbound.routing.stored.engine; id != "" {
			edits = append(edits, rewrite.Edit{Key: "previous_response_id", Replace: func(string) string { return id }})
		}
		var object io.WriterTo = from
		if addModel {
			if object, err = rewrite.WithMember(from.Content(), "model", model); err != nil {
				return err
			}
		}
		_, err = object.WriteTo(&rewrite.JSON{To: to, Edits: edits})
	}
	return err
}

func (inbound *requestState) renameMessages(from io.Reader) io.Reader {
	return rewrite.Messages(from, string(inbound.asked), string(inbound.route.model), versionOf(inbound.routing.target))
}

// watchedBody records whether any of a gRPC stream was read, after which it cannot go to another model.
type watchedBody struct {
	io.ReadCloser
	used atomic.Bool
}

func (b *watchedBody) Read(p []byte) (int, error) {
	b.used.Store(true)
	return b.ReadCloser.Read(p)
}
