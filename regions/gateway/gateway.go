// Package gateway implements a region's client-facing HTTP handler. It validates and
// authenticates a request, finds its model, and passes it to the proxy.
//
// The steps are, in order: syntax (400, 431), client address, API key (401), rate limit (429),
// route (404, 405), residency (421), body (400, 408, 413, 415), the key's models (403), model routing, the key's
// fleet-wide limits (429), and forwarding. Authentication precedes routing so that clients without a
// key learn nothing about routes or models.
//
// Clients use Triton's HTTP API (/v2), OpenAI's or Anthropic's (/v1), Ollama's (/api) or Triton's gRPC API, and
// receive errors in that API's format.
//
// These files hold the steps and their special cases:
//
//   - names.go: resolving a model's name, and checking it against the key.
//   - residency.go: keeping a request in its geography.
//   - limits.go, user.go, size.go: the limits of a key and of the users that it names, and a request's size against those limits.
//   - reservation.go, waiting.go: reserving that size while a request runs, and reporting those that wait for it.
//   - permit.go: checking a queued request's key again.
//   - routing.go, targets.go: choosing the target of a route, among those that are up.
//   - forward.go, provider.go: the one loop that tries a target, the next one, the fallback and hosted providers.
//   - tenant.go: giving a request its tenant's cache salt, Triton IDs and names of media.
//   - cachehits.go: hiding a response's cached tokens from one of several tenants, unless the pod is known to obey the salt.
//   - bill.go: billing a request once, also if it has moved.
//   - ollama.go, ollama_lists.go: Ollama's own API.
//   - grpc_prompt.go: placing a gRPC request by its prompt. Package lanes splits a gRPC stream by model.
//   - uses.go: counting the adapters, versions, context sizes and geographies that requests need.
//   - probe.go: the probes with which other regions test their links.
//   - check.go: operators' test requests.
//   - subjects.go: the models and keys whose metric series still exist.
//
// Package fields decides which fields and headers of a request are read, refused or dropped.
package gateway

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/access/cors"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
	"github.com/rhumb-lb/rhumb/internal/transport/deadlines"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/regions/agent/requestlog"
	"github.com/rhumb-lb/rhumb/regions/engines/modelstats"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
	"github.com/rhumb-lb/rhumb/regions/gateway/issuer"
	"github.com/rhumb-lb/rhumb/regions/gateway/lanes"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
	"github.com/rhumb-lb/rhumb/regions/tenants/accounts"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// Sender passes requests on.
type Sender interface {
	// Forward sends a request to a pod of req.Model and relays the response. It panics with
	// [http.ErrAbortHandler] to abort the response. The path is already rewritten for the pod, and
	// X-Forwarded-Proto and X-Forwarded-Host are present only if a trusted proxy set them.
	// The gateway has received and decompressed the body, except that of a gRPC stream. Forward may change req.
	Forward(w http.ResponseWriter, r *http.Request, req *core.Query)
	// BodyLimits returns the limits under which the gateway receives that body.
	BodyLimits() client.Limits
}

// Forwarder is the rest of the agent, as its gateway sees it.
type Forwarder interface {
	Sender
	// Relay is like Forward for a request to a hosted provider.
	Relay(w http.ResponseWriter, r *http.Request, req *core.Query, fleet proxy.Fleet)
	// Names returns the models of the whole fleet. It must be cheap, and return the same table until they change.
	Names() *names.Table
	// Loading reports whether a model that is unknown now may be that of a pod that is still starting.
	Loading() bool
	// RouteOf returns how a model recovers from a lost pod.
	RouteOf(core.ModelName) proxy.Route
	// IsDown reports whether no region that may serve the request has a pod for it, not even a busy one.
	IsDown(core.Query) bool
	// ShowDemand tells autoscalers of a request that another model serves for that reason.
	ShowDemand(core.Query)
	// AwaitQuota queues a request that is not forwarded by itself until it has its reservation, and reports whether it has.
	AwaitQuota(context.Context, core.Request, core.Quota) bool
	// FreeLimit tells the queue that a request of a key and its team has ended its reservation.
	FreeLimit(team, key string)
	// Statistics returns what the pods report about their models.
	Statistics(context.Context) (modelstats.Report, error)
	// OllamaPages returns the responses of the given regions' Ollama pods to a GET request.
	OllamaPages(ctx context.Context, path string, from []core.RegionID, caller core.Query) ([][]byte, error)
}

// spillHeader carries the signed token of a request spilled over from another
// region.
const spillHeader = "Rhumb-Spill"

// notStartedHeader tells the region that spilled a request over to this one that the request did
// not start, so it is safe to retry elsewhere.
const notStartedHeader = "Rhumb-Not-Started"

// Options configures a [Gateway]. Forward is required.
type Options struct {
	Forward Forwarder
	// Region is the local region, checked against keys that are restricted to certain regions.
	Region core.RegionID
	// Geographies returns the labels of a region, which may be the local one. If it is nil, no region has any.
	Geographies func(core.RegionID) []string
	// BoundHosts returns the restrictions of host names, which are in lower case and have no final dot. known is false
	// until they have been received. If it is nil, no name is restricted.
	BoundHosts func() (hosts map[string]core.Residency, known bool)
	// Ready reports whether the region accepts requests, for /v2/health/ready. If
	// it is nil, the region is always ready.
	Ready func() bool
	// Health returns the region's state for a model, or for all models if the name is empty, and whether a global balancer
	// should send it clients that are bound to within. state is empty for an unknown model. If it is nil, all are unknown.
	Health func(model core.ModelName, within core.Residency) (state string, passes bool)
	// Models returns the region's models. Only these names become metric labels. The function must be cheap. If
	// it is nil, the region has no models.
	Models func() []core.ModelName
	// Generates reports whether a model generates text statelessly, so that a gRPC stream may be
	// retried before its first response. Nil means that none does.
	Generates func(core.ModelName) bool
	// Affinity returns a model's session affinity setting. Nil disables affinity.
	Affinity func(core.ModelName) core.Affinity
	// CacheAware reports whether a model's requests need [core.Request.Prefix]. An empty name asks
	// whether any model's do. Nil means that none do.
	CacheAware func(core.ModelName) bool
	// HashPrompts sets [core.Request.Blocks] for the prompts of all models.
	HashPrompts bool
	// VerifySpill verifies the Rhumb-Spill token of a request spilled over from another
	// region. If it is nil, all such requests are rejected.
	VerifySpill func(r *http.Request, now time.Time) (core.SpilledIn, error)
	// Check verifies the pass of an operator's test request, and returns its model. If it is nil, passes are ignored.
	Check func(pass string, now time.Time) (core.ModelName, error)
	// Redeem decrypts the ticket that the HTTP redirector added to a request and
	// returns the API key in the ticket. If it is nil, tickets are rejected.
	Redeem func(ticket string, r *http.Request, now time.Time) (token string, err error)
	// Arrived is called for each accepted client request before it is forwarded.
	// direct is false if the request came through a proxy. Arrived must not
	// block, and may be nil.
	Arrived func(r *http.Request, req core.Request, direct bool)
	// Status returns the response to a director's status probe, or nil if the probe is invalid. A
	// nil function rejects all probes.
	Status func(question string, now time.Time) []byte
	// Record receives the record of each request that is logged at info level, and the interim
	// records of gRPC streams. It must not block or retain the record, and may be nil.
	Record func(*usage.Record)
	// Lost reports whether an outage of this agent has kept a response, which has just ended, from reaching its client.
	// Its tokens are then not billed. It may wait for seconds. If it is nil, all tokens are billed. written
	// means that the whole response was written.
	Lost func(ctx context.Context, socket net.Conn, begun time.Time, written bool) bool
	// Tracer creates the spans of requests. Nil disables tracing.
	Tracer Tracer
	// Policy is the initial access policy. See [Gateway.SetPolicy].
	Policy Policy
	// DefaultKey is the ID of the key that stands in for a missing or invalid one. It opens the gateway to anyone, so
	// only the demo sets it.
	DefaultKey string
	// Ledger counts requests and tokens for keys that have limits. If it is nil, the gateway uses a
	// ledger of its own, and the limits apply to this gateway alone.
	Ledger *quota.Ledger
	// Months is like Ledger for monthly limits; see [quota.NewMonthly].
	Months *quota.Ledger
	// LedgerWait is how long after the gateway is created requests of keys with a daily or monthly limit wait for
	// [quota.Ledger.Synced]. Until then, the ledger lacks what they used before this process started.
	LedgerWait time.Duration
	// Providers are the hosted providers that keys may list. It may be nil.
	Providers *provider.Set
	// Fields samples the names of the fields in chat requests. It may be nil.
	Fields *requestlog.Fields
	// Version is reported in server metadata.
	Version string
	// Now is the clock for logs and metrics. The default is time.Now.
	Now func() time.Time
	// Logger and Registry may be nil.
	Logger   *slog.Logger
	Registry *prometheus.Registry
}

// DefaultOptions returns options for a gateway that is always ready, trusts no proxy and lists
// no models.
func DefaultOptions(to Forwarder) Options { return Options{Forward: to} }

func (o Options) withDefaults() Options {
	if o.Ready == nil {
		o.Ready = func() bool { return true }
	}
	if o.Health == nil {
		o.Health = func(core.ModelName, core.Residency) (string, bool) { return "", false }
	}
	if o.Geographies == nil {
		o.Geographies = func(core.RegionID) []string { return nil }
	}
	if o.BoundHosts == nil {
		o.BoundHosts = func() (map[string]core.Residency, bool) { return nil, true }
	}
	if o.Models == nil {
		o.Models = func() []core.ModelName { return nil }
	}
	if o.Generates == nil {
		o.Generates = func(core.ModelName) bool { return false }
	}
	if o.CacheAware == nil {
		o.CacheAware = func(core.ModelName) bool { return false }
	}
	if o.Affinity == nil {
		o.Affinity = func(core.ModelName) core.Affinity { return core.Affinity{} }
	}
	if o.VerifySpill == nil {
		o.VerifySpill = func(*http.Request, time.Time) (core.SpilledIn, error) { return core.SpilledIn{}, errNoSpillover }
	}
	if o.Arrived == nil {
		o.Arrived = func(*http.Request, core.Request, bool) {}
	}
	if o.Status == nil {
		o.Status = func(string, time.Time) []byte { return nil }
	}
	if o.Record == nil {
		o.Record = func(*usage.Record) {}
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Ledger == nil {
		o.Ledger = quota.New("", 0, o.Now())
	}
	if o.Months == nil {
		o.Months = quota.NewMonthly("", 0, o.Now())
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return o
}

// Policy is a gateway's access policy. It can be replaced while requests are in flight.
type Policy struct {
	// TrustedProxies lists the networks whose X-Forwarded-* headers are accepted.
	TrustedProxies []netip.Prefix
	// Keys holds the API keys. Nil disables authentication.
	Keys *keyring.Ring
	// ServesKeyless reports whether a request is served while Keys is nil. If it is nil, all are.
	ServesKeyless func(*http.Request) bool
	// KeysPending means that Keys may lack keys and revocations. Requests that need a key then get 503.
	KeysPending bool
	// ExtraPaths are further paths whose POST requests are forwarded to the OpenAI
	// port of pods.
	ExtraPaths []string
	// Controls names the engine controls, whether fields or headers, that clients may send. They are in lower case.
	Controls []string
	// Tokens verifies JSON Web Tokens, which are accepted like API keys. It may be nil, and is used only
	// if Keys is set.
	Tokens *issuer.Verifier
	// ShareResponses lets any key use a stored response whose ID it knows. By default only the key that
	// created the response can.
	ShareResponses bool
	// ShareCaches lets all tenants reuse each other's cached prompts, and ShareSequences lets them use each other's Triton sequences.
	ShareCaches, ShareSequences bool
	// HasIssuers reports that Tokens accepts any tokens, whose subjects are tenants too.
	HasIssuers bool
	// Origins are the web origins whose pages may call the gateway.
	Origins cors.Origins
	// Routes are the aliases, splits and fallbacks of model names. They must be valid.
	Routes []names.Route
	// Book holds the teams and prices.
	Book budget.Book
}

// accessPolicy is a Policy prepared for lookups. Only the limiter's counters and the names are mutable.
type accessPolicy struct {
	servesKeyless func(*http.Request) bool

	trusted    core.TrustedProxies
	extraPaths []string
	controls   []string
	keys       *keyring.Ring
	limiter    *keyring.Limiter // nil without keys
	pending    bool

	tokens         *issuer.Verifier
	origins        cors.Origins
	routes         []names.Route
	names          atomic.Pointer[routedNames]
	book           budget.Book
	teamClasses    map[string]core.Class // the highest priority among each team's keys
	responses      *idSealer
	shareResponses bool
	tenancy        tenancy
}

// Gateway is the handler of a region's client port. It is safe for concurrent
// use.
type Gateway struct {
	opts          Options
	forwarder     Forwarder
	policy        atomic.Pointer[accessPolicy]
	started       time.Time
	badSpillToken sync.Once // logs the first invalid spillover token
	spoolFull     sync.Once // logs the first failure to store a body
	refusals      usage.Sampler
	log           *slog.Logger
	metrics       *metrics
	splits        *splitMemory
	background    *backgroundSet
	paces         meter.Paces
	recent        requestlog.Log
	uses          requirements.Tally
	limitedKeys   requestlog.Keys
	limitedTeams  requestlog.Keys
	limitedUsers  requestlog.Keys // by userID
	accounts      accounts.Ledgers
	waiting       waitingCounts
	unpricedUses  unpricedUses
	rounder       budget.Rounder
}

// New returns a Gateway. Its only goroutines follow background responses and complete records; see [Gateway.Close].
func New(o Options) *Gateway {
	o = o.withDefaults()
	g := &Gateway{
		opts:       o,
		forwarder:  o.Forward,
		started:    o.Now(),
		log:        o.Logger.With("component", "gateway"),
		metrics:    newMetrics(o.Registry),
		splits:     newSplitMemory(),
		background: newBackgroundSet(),
		accounts:   accounts.Ledgers{Days: o.Ledger, Months: o.Months},
	}
	g.SetPolicy(o.Policy)
	if o.Registry != nil {
		o.Registry.MustRegister(budgetMetrics{g})
		g.trackSubjects(metricseries.SweeperOf(o.Registry))
	}
	return g
}

// SetPolicy replaces the policy for new requests. Keys that remain keep their rate limit state.
func (g *Gateway) SetPolicy(p Policy) {
	policy := &accessPolicy{trusted: core.NewTrustedProxies(p.TrustedProxies), keys: p.Keys, pending: p.KeysPending, extraPaths: p.ExtraPaths}
	policy.controls = p.Controls
	policy.servesKeyless = p.ServesKeyless
	policy.book = p.Book
	policy.teamClasses = teamClassesOf(p.Keys)
	policy.tokens = p.Tokens
	policy.origins = p.Origins
	policy.routes = slices.Clone(p.Routes)
	policy.responses = newIDSealer(p.Keys.Secret("response IDs"))
	policy.shareResponses = p.ShareResponses
	policy.tenancy = newTenancy(&p, g.policy.Load())
	if p.Keys != nil {
		var before *keyring.Limiter
		if old := g.policy.Load(); old != nil {
			before = old.limiter
		}
		policy.limiter = keyring.NewLimiter(p.Keys, before)
	}
	g.policy.Store(policy)
}

// ServeHTTP handles, logs and counts one request. It does not recover the panic that aborts a
// response.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if mayNameSeveralModels(r) {
		lanes.Serve(w, r, g.serve)
		return
	}
	g.serve(w, r, nil)
}

// serve handles a request for one model. It implements [lanes.Handler].
func (g *Gateway) serve(w http.ResponseWriter, r *http.Request, whole *lanes.Stream) (idledOut bool) {
	if r.ProtoMajor == 2 {
		growStack()
		lazy := deadlines.NewLazy(w)
		defer lazy.Finish()
		w = lazy
	}
	inbound := &requestState{recorder: recorder{ResponseWriter: w}, deadlines: deadlines.Of(w), begun: g.opts.Now(), release: func() {}}
	inbound.lanes = whole
	defer func() { inbound.release() }()
	r = g.begin(inbound, r)
	defer g.finish(inbound, r)
	setDeadlines(inbound, r)
	policy := g.policy.Load()
	if err := g.handle(policy, inbound, r); err != nil {
		writeError(inbound, r, err)
	} else if inbound.forwards {
		g.forward(policy, inbound, r)
	}
	inbound.done = true
	return inbound.rec.IdledOut
}

// handle runs the steps listed in the package comment, but leaves forwarding to its caller, so that a stream does not
// hold its frame. If it returns an error, it has not responded.
func (g *Gateway) handle(policy *accessPolicy, inbound *requestState, r *http.Request) error {
	inbound.book = &policy.book
	inbound.names = g.namesUnder(policy)
	originAllowed := policy.allowOrigin(inbound, r)
	path, err := validate(r)
	if err != nil {
		return err
	}
	inbound.isOutsider = policy.keys == nil && policy.servesKeyless != nil && !policy.servesKeyless(r)
	g.bindHost(inbound, r) // both before clientOf removes X-Forwarded-Host
	inbound.client, inbound.direct = clientOf(r, policy.trusted)
	if cors.IsPreflight(r) {
		return preflight(inbound, r, originAllowed)
	}
	if path == statusPath && g.status(inbound, r) {
		return nil
	}
	if path == proxy.ProbePath && r.Method == http.MethodPost {
		return g.serveProbe(inbound, r)
	}
	if path == termsPath && r.Method == http.MethodGet {
		return g.serveTerms(policy, inbound, r)
	}
	if path == ownKeyPath && r.Method == http.MethodGet {
		return g.serveOwnKey(policy, inbound, r)
	}
	if model, ok := regionHealthModel(r.Method, path); ok {
		return g.serveRegionHealth(inbound, r, model)
	}
	// Resolve the route for logs and metrics, but report its error only after authentication.
	inbound.route, err = routeOf(r, path, policy.extraPaths)
	switch denied := g.identify(policy, inbound, r, path); {
	case denied != nil && err == nil && isBalancersCheck(r, path):
		g.serveRoot(inbound, nil)
		return nil
	case denied != nil:
		return denied
	}
	if err == nil {
		err = g.admit(policy, inbound, r)
	}
	if err != nil {
		return err
	}
	inbound.hideOrigin(r, originAllowed)
	if inbound.route.serve != nil {
		inbound.route.serve(g, inbound)
		return nil
	}
	if inbound.route.gather != nil {
		return inbound.route.gather(g, inbound, r)
	}
	if inbound.route.asksStatistics() && g.statistics(inbound, r) {
		return nil
	}
	inbound.url = *r.URL
	inbound.url.Path = inbound.route.path()
	inbound.url.RawPath = ""
	r.URL = &inbound.url
	if inbound.route.model == "" {
		return g.findResponse(policy, inbound, r)
	}
	if err := g.reserve(r.Context(), inbound); err != nil {
		return err
	}
	g.grantPermit(policy, inbound)
	inbound.forwards = true
	return nil
}

// admit reads a routed request's options and body, and checks that its key may use the region
// and model. It leaves the serving model in inbound.route.model. r must be a copy, because its body is replaced.
func (g *Gateway) admit(policy *accessPolicy, inbound *requestState, r *http.Request) error {
	if inbound.route.listsFleet() {
		if err := inbound.bindRequest(r); err != nil {
			return err
		}
	}
	if !inbound.route.isLocal() {
		if err := g.checkResidency(inbound, r); err != nil {
			return err
		}
		if err := inbound.parseOptions(r.Header); err != nil {
			return err
		}
		if inbound.route.model != "" && !inbound.mayUse() {
			return inbound.modelRefusal() // without waiting for the upload
		}
		if err := g.read(policy, inbound, r); err != nil {
			return err
		}
		if inbound.route.isOllamaSpelling(inbound.route.model, inbound.spilled.Model) {
			inbound.route.model = inbound.spilled.Model
		}
		inbound.applyServiceTier()
		if err := inbound.dropQueryFields(r); err != nil {
			return err
		}
		if err := policy.openResponseID(inbound); err != nil {
			return err
		}
	}
	if inbound.route.model == "" {
		return nil
	}
	if !inbound.mayUse() {
		return inbound.modelRefusal()
	}
	if err := g.resolve(inbound, r); err != nil {
		return err
	}
	if no := g.checkAdapters(inbound.key, inbound.names, inbound.route, &inbound.fields); no != nil {
		return no
	}
	g.hashCall(inbound, r)
	if inbound.stream != nil {
		inbound.stream.rights = &authorizedStream{ReadCloser: r.Body, gateway: g, request: inbound, checked: policy}
		inbound.stream.rights.key.Store(inbound.key)
		r.Body = inbound.stream.rights
	}
	if inbound.isSpilledIn() && inbound.spilled.Model != inbound.route.model {
		return notStarted("the spillover token is for another model")
	}
	if !inbound.isSpilledIn() {
		guard.ForModel(r.Context(), inbound.route.model)
	}
	if inbound.route.name == routeList && !slices.Contains(g.usableNames(inbound), inbound.route.model) {
		return g.unlessLoading(noModel(inbound.route.model))
	}
	return nil
}

// request collects the inputs for choosing a pod.
func (g *Gateway) request(inbound *requestState, r *http.Request) core.Query {
	state := inbound.state.of(inbound.route)
	req := core.Query{
		Request: core.Request{
			MaxTokens:      inbound.fields.MaxTokens(),
			ExtraChoices:   choicesOf(&inbound.fields, inbound.rec.Shape.Prompts) - 1,
			HasMedia:       inbound.hasMedia || inbound.isForm || inbound.route.name == routeAudio || inbound.route.name == routeImages,
			State:          state,
			Model:          inbound.route.model,
			IsListed:       inbound.names.Model(inbound.route.model) != nil,
			Version:        inbound.modelVersion(),
			Client:         inbound.client,
			URI:            r.RequestURI,
			Frontend:       inbound.route.frontend,
			Engine:         inbound.route.engine,
			NoSlot:         inbound.route.takesNoSlot() || inbound.rec.IsCheck,
			NoText:         inbound.route.asksNoLLM(),
			Class:          inbound.class,
			UsesReserve:    inbound.usesReserve,
			MaxWait:        inbound.maxWait,
			Until:          inbound.deadline(),
			Replayable:     inbound.route.replayable(g.opts.Generates) && state.Kind != core.StateSequence,
			Streams:        inbound.streams || inbound.route.name == routeGenerateStream || inbound.route.name == callStreamInfer,
			From:           inbound.spilled.From,
			Key:            keyLabel(inbound.key),
			User:           inbound.user,
			Team:           g.tariffOf(inbound).team(),
			Controls:       g.policy.Load().controls,
			AllowedRegions: inbound.key.Bound(),
			Residency:      g.spillResidency(inbound),
			OutOfReach:     !inbound.isSpilledIn() && g.isOutOfReach(inbound, inbound.route.model),
		},
		Affinity:    affinityOf(g.opts.Affinity(inbound.route.model), r, inbound.client, keyLabel(inbound.key), inbound.prompt),
		Fingerprint: cmp.Or(inbound.spilled.Fingerprint, inbound.continues.Weights),
	}
	if inbound.takesSalt() {
		req.CacheSalt = inbound.fields.Salt()
		req.HasCacheSalt = inbound.fields.HasSalt
	}
	g.setPrompt(&req.Request, inbound, inbound.promptBytes, inbound.blocks)
	return req
}
