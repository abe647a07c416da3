package gateway

import (
	"errors"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/shape"
	"github.com/rhumb-lb/rhumb/internal/transport/deadlines"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/gateway/lanes"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// NewRelay returns the handler of a proxy that runs beside a client. It describes each request as a region's gateway
// would, and passes it on unchanged. Keys, aliases and unknown paths are left to the region. The model may be empty.
func NewRelay(to Sender) http.Handler {
	// Whether a model's gRPC streams may be retried is not known here, so the Sender must check that.
	forwarder := struct {
		Sender
		NoFleet
	}{Sender: to}
	return relay{New(Options{Forward: forwarder, Generates: func(core.ModelName) bool { return true }})}
}

type relay struct{ gateway *Gateway }

// ServeHTTP implements http.Handler.
func (h relay) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if mayNameSeveralModels(r) {
		lanes.Serve(w, r, h.serveLane)
		return
	}
	h.serve(w, r, nil)
}

// serveLane implements [lanes.Handler].
func (h relay) serveLane(w http.ResponseWriter, r *http.Request, whole *lanes.Stream) (idledOut bool) {
	lazy := deadlines.NewLazy(w)
	defer lazy.Finish()
	var account meter.Account
	h.serve(lazy, r.WithContext(meter.NewContext(r.Context(), &account)), whole)
	return account.IdledOut
}

func (h relay) serve(w http.ResponseWriter, r *http.Request, whole *lanes.Stream) {
	inbound := &requestState{recorder: recorder{ResponseWriter: w}, deadlines: deadlines.Of(w), begun: time.Now(), release: func() {}}
	inbound.lanes = whole
	inbound.names = h.gateway.namesUnder(h.gateway.policy.Load())
	defer func() { inbound.release() }()
	r = r.WithContext(r.Context()) // a copy, because the body is replaced
	inbound.id = usage.RequestID(r.Header[usage.IDHeader])
	r.Header.Set(usage.IDHeader, inbound.id) // the same in every region that gets the request
	req, err := h.describe(inbound, r)
	if err != nil {
		inbound.Header().Del("Rhumb-Region")
		writeError(inbound, r, err)
		return
	}
	h.gateway.forwarder.Forward(w, r, &req)
}

// describe receives the body of a known route, and returns what decides about retries.
func (h relay) describe(inbound *requestState, r *http.Request) (core.Query, error) {
	path, err := validate(r)
	if err != nil {
		return core.Query{}, err
	}
	if err := inbound.bindRequest(r); err != nil {
		return core.Query{}, err
	}
	if inbound.route, err = routeOf(r, path, nil); err != nil && rpc.IsCall(r) {
		return core.Query{}, err // the request may be a stream, whose body never ends
	}
	if err != nil || inbound.route.isLocal() {
		safe := err == nil || r.Method == http.MethodGet || r.Method == http.MethodOptions
		return core.Query{Request: core.Request{Frontend: shape.FrontendOf(r), NoSlot: safe, Replayable: safe, Residency: inbound.residency}}, nil
	}
	if err := inbound.parseOptions(r.Header); err != nil {
		return core.Query{}, err
	}
	g := h.gateway
	err = g.read(g.policy.Load(), inbound, r)
	if no, ok := errors.AsType[*refusal](err); err != nil && (!ok || no.param != "model") { // a region may have a default model
		return core.Query{}, err
	}
	req := g.request(inbound, r)
	req.Fingerprint = core.Fingerprint{}
	state := req.State
	stateful := inbound.fields.Background || state.ID != "" && (state.Kind != core.StateRequest || !state.Creates)
	req.Replayable = (req.Replayable || req.NoSlot) && !stateful
	return req, nil
}
