package gateway

import (
	"cmp"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/internal/formats/rewrite"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/gateway/lanes"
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

	req      core.Query
	original *client.Body // nil for a gRPC stream
	stream   *watchedBody
	leg      leg

	fleetStatus int // of the latest response from the fleet

	target    names.Target // the route's target, also while the request is with the fallback
	movesLeft int          // how many more times the request may go to another target
	next      choice       // where it goes if the present leg fails; route is nil if that is undecided
	fixed     fixedTarget  // spares a waiting request the same choice at every recall
}

// fixedTarget is the only target that a request has under a policy and its names, whatever the state of the pods.
type fixedTarget struct {
	policy *accessPolicy
	names  *names.Table
	target names.Target
}

// maxMoves bounds how often a request changes its target, since each has its own queue timeout.
const maxMoves = 4

// forward passes a request to the Forwarder. If the model cannot take the request, it then passes the request on for
// the target that its route has by then, or else for the route's fallback. Hosted providers come last.
func (g *Gateway) forward(policy *accessPolicy, inbound *requestState, r *http.Request) {
	req := new(core.Query)
	if it := g.plan(policy, inbound, r, req); it != nil {
		it.run()
		return
	}
	g.forwarder.Forward(policy.sealResponseIDs(inbound, inbound), r, req)
}

// plan fills in req, and returns the request's itinerary, or nil if the request is sent once and as it is.
func (g *Gateway) plan(policy *accessPolicy, inbound *requestState, r *http.Request, req *core.Query) *itinerary {
	*req = g.request(inbound, r)
	if !inbound.isSpilledIn() && !inbound.rec.IsCheck && req.IsListed {
		g.opts.Arrived(r, req.Request, inbound.direct)
	}
	if inbound.route.name == routeChat && !inbound.route.isOllama() && g.opts.Fields != nil {
		g.opts.Fields.Sample(inbound.begun, inbound.key.Label(), func() *io.SectionReader { return g.storedBody(r).Content() })
	}
	g.countPassed(inbound, inbound.routing.choice)
	first := g.planLegs(inbound, req)
	mayMove := inbound.routing.route != nil && !req.NoSlot && isStateless(req.State) && inbound.continues == resumeoffer.Offer{}
	engineResolves := inbound.routing.route == nil && inbound.route.isOllamaSpelling(inbound.asked, inbound.route.model)
	keepsName := inbound.asked == "" || engineResolves
	unchanged := keepsName && inbound.resort == nil && inbound.routing.stored.engine == "" && !g.addsModel(inbound, r)
	// Triton's HTTP routes name the model only in the path, so their body is copied only to send it twice.
	onlyPathChanges := inbound.route.frontend == core.HTTP && first == toLastModel && !mayMove
	if unchanged || onlyPathChanges {
		return nil
	}
	it := &itinerary{g: g, policy: policy, inbound: inbound, r: r, req: *req, leg: first, stream: &watchedBody{ReadCloser: r.Body}}
	if mayMove {
		it.target, it.movesLeft = inbound.routing.target, maxMoves
	}
	if inbound.route.name == callStreamInfer {
		r.Body = it.stream
	} else {
		it.original = g.storedBody(r)
	}
	return it
}

// planLegs finds the providers for a request's model, and returns its first leg.
func (g *Gateway) planLegs(inbound *requestState, req *core.Query) leg {
	fallback := mayFallBack(inbound, req.Request) && g.affords(inbound, "", inbound.routing.route.Fallback)
	inbound.resort = g.providersFor(inbound, req, fallback)
	// The refusal of a fallback that is out of reach would be final, although the chosen model may only be busy.
	if fallback && (inbound.resort != nil || !g.isOutOfReach(inbound, inbound.routing.route.Fallback)) {
		return toPreferredModel
	}
	return toLastModel
}

// run sends the request on one leg after another, until the client has a response. A request that a provider fails
// returns to the fleet's queue, so that having a provider never costs a request.
func (it *itinerary) run() {
	inbound := it.inbound
	now := it.g.opts.Now
	var began time.Time // of the latest leg in the fleet
	for {
		w := &missFilter{ResponseWriter: inbound, header: http.Header{}, passed: it.releaseBody}
		w.judge = func(status int, reason string) fate { return it.judge(w.header, status, reason) }
		if it.leg == toProvider {
			it.sendToProvider(w)
		} else {
			began = now()
			it.sendToFleet(w)
			it.fleetStatus = w.status
		}
		switch {
		case w.fate == deliver:
			return
		case it.leg != toProvider && it.next.route != nil:
			it.move(now().Sub(began))
		case it.leg == toPreferredModel:
			it.fallBack(now().Sub(began))
			it.leg = toLastModel
		case it.leg == toProvider && it.fleetStatus == http.StatusBadGateway:
			// The request has used up its retries on pods, and may be what kills them.
			writeError(inbound, it.r, &refusal{status: it.fleetStatus, reason: "pod-lost", text: bothFailedText})
			return
		case it.leg == toProvider:
			it.req.MaxWait = remainingWait(it.req.MaxWait, now().Sub(began))
			it.leg = toLastModel
		case inbound.reservation.mayStart(now()) && inbound.resort.Claim(now()): // the queue may have claimed one already, but it passes over a silent provider
			it.leg = toProvider
		case it.findNextWithoutProviders():
			it.move(now().Sub(began))
		default:
			it.refuse(w)
			return
		}
	}
}

// judge decides whether the request goes on after a response with the given status and Rhumb-Reason.
func (it *itinerary) judge(h http.Header, status int, reason string) fate {
	if it.leg != toProvider && status == http.StatusOK && reason == "" {
		return deliver // a keep-alive may send this while findNext runs, so it.next is left alone
	}
	if it.mayMoveAfter(h, status, reason) && (it.next.route != nil || it.findNext()) {
		return discard
	}
	it.next = choice{}
	switch it.leg {
	case toPreferredModel:
		if unavailable(reason) && !it.stream.used.Load() {
			return discard
		}
	case toLastModel:
		if it.inbound.resort == nil || strings.HasPrefix(reason, "limit-") {
			return deliver
		}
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
	if it.movesLeft > 0 {
		it.inbound.rec.Recall = it.findNext
		defer func() { it.inbound.rec.Recall = nil }()
	}
	it.renewLaneIfDown()
	switch {
	case it.leg == toPreferredModel:
		if wait := it.inbound.routing.route.FallbackWait; wait > 0 {
			req.MaxWait = min(cmp.Or(req.MaxWait, wait), wait)
		}
	case it.inbound.resort == nil && it.movesLeft == 0: // nothing follows, so neither the body nor the response is held
		it.forwardRewritten(it.inbound, req, it.releaseBody)
		return
	case it.inbound.resort != nil && !it.inbound.resort.Exhausted(it.g.opts.Now()):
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

// mayMoveAfter reports whether a response from the fleet leaves the request free to go to another target.
func (it *itinerary) mayMoveAfter(h http.Header, status int, reason string) bool {
	if it.movesLeft == 0 || it.leg == toProvider || it.inbound.resort.Claimed() != nil || it.stream.used.Load() {
		return false
	}
	if status == http.StatusBadGateway && reason == "pod-lost" {
		killsPods := h.Get("X-Should-Retry") == "false"
		return it.req.Replayable && !killsPods && !it.g.forwarder.RouteOf(it.req.Model).NoReplay
	}
	return unavailable(reason)
}

// findNext sets it.next, and reports true, if the request should go to another target and passes that one's checks.
func (it *itinerary) findNext() bool {
	g := it.g
	inbound := it.inbound
	policy := g.policy.Load()
	present := fixedTarget{policy, g.namesUnder(policy), it.target}
	if it.fixed == present {
		return false
	}
	c, ok := g.chooseAgain(inbound, it.target)
	if c.route != nil && len(c.route.Targets) == 1 && c.target.Same(it.target) {
		it.fixed = present
	}
	if !ok || it.stream.used.Load() {
		return false
	}
	to := inbound.route
	to.model = c.target.Model
	if g.checkAdapters(inbound.key, inbound.names, to, &inbound.fields) != nil {
		return false
	}
	it.next = c
	return true
}

// findNextWithoutProviders is like findNext for a request that its providers cannot take, which then keep no target up.
func (it *itinerary) findNextWithoutProviders() bool {
	it.inbound.routing.mayBeHosted = false
	mayHaveRun := it.fleetStatus == http.StatusBadGateway
	return it.movesLeft > 0 && !mayHaveRun && it.inbound.resort.Rejection(it.g.opts.Now()) == nil && it.findNext()
}

// move changes the request's target to it.next.
func (it *itinerary) move(waited time.Duration) {
	g := it.g
	inbound := it.inbound
	c := it.next
	it.next, it.target = choice{}, c.target
	it.movesLeft--
	if len(inbound.rec.Attempts) > 0 {
		it.movesLeft = 0 // a request that kills pods must not visit every target
	}
	g.countPassed(inbound, c)
	inbound.routing.route = c.route
	inbound.chosen = c.target.Model
	it.changeModel(c.target, waited)
	it.leg = g.planLegs(inbound, &it.req)
}

// renewLaneIfDown lets the later messages of a gRPC stream choose another target once theirs is down.
func (it *itinerary) renewLaneIfDown() {
	if g, inbound, target := it.g, it.inbound, it.inbound.routing.target; inbound.stream != nil && inbound.routing.route != nil {
		lanes.RenewIf(it.r.Context(), func() bool {
			if g.isUp(inbound, target) {
				return false
			}
			_, ok := g.chooseAgain(inbound, target)
			return ok
		})
	}
}

// fallBack changes the request's model to its route's fallback.
func (it *itinerary) fallBack(waited time.Duration) {
	route := it.inbound.routing.route
	it.g.metrics.fallbacks.WithLabelValues(string(route.Name)).Inc()
	it.changeModel(names.Target{Model: route.Fallback}, waited)
}

func (it *itinerary) changeModel(to names.Target, waited time.Duration) {
	inbound := it.inbound
	inbound.maxWait = remainingWait(inbound.maxWait, waited)
	it.g.serveBy(inbound, to)
	inbound.reservation.changeModel()
	it.req = it.g.request(inbound, it.r)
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
func mayFallBack(inbound *requestState, req core.Request) bool {
	route := inbound.routing.route
	if route == nil || route.Fallback == "" || !inbound.rights().Model(route.Fallback) || inbound.routing.version != "" {
		return false
	}
	return isStateless(req.State) && !inbound.routing.target.Same(names.Target{Model: route.Fallback})
}

// isStateless reports whether a request needs nothing that a model holds.
func isStateless(state core.State) bool {
	return state.ID == "" || state.Kind == core.StateRequest && state.Creates
}

// unavailable reports whether the reason for a refusal is that no pod could take the request.
func unavailable(reason string) bool {
	return reason == "no-pod" || reason == "no-link" || reason == "unknown-model" || reason == "connect-timeout" || strings.HasPrefix(reason, "queue-")
}

// forwardRewritten forwards a copy of the request that names the serving model and the engine's response ID. It
// calls copied when the original body is no longer needed.
func (it *itinerary) forwardRewritten(w http.ResponseWriter, req core.Query, copied func()) {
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
	req.Memory = original.Memory()
	g.forwarder.Forward(it.policy.sealResponseIDs(w, inbound), r, &req)
}

// addsModel reports whether the pod must be told a model that the body's "model" does not name. It might otherwise use
// one that the key does not list: its default, or in Ollama the one in "name".
func (g *Gateway) addsModel(inbound *requestState, r *http.Request) bool {
	return inbound.lacksModel || g.omitsAdapter(inbound, r)
}

// rewriteBody copies a request's body with the serving model and the engine's response ID. addModel adds the
// model to a JSON body that names none.
func (inbound *requestState) rewriteBody(to io.Writer, from *client.Body, h http.Header, addModel bool) (err error) {
	model := string(inbound.route.model)
	boundary := inbound.formBoundary(h)
	switch {
	case inbound.route.frontend == core.GRPC:
		_, err = io.Copy(to, inbound.renameMessages(from.Content()))
	case inbound.route.frontend == core.HTTP: // the path names the model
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
