package gateway

import (
	"cmp"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
	"github.com/rhumb-lb/rhumb/regions/gateway/modelroute"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// routing records how a request's model name and response ID were translated.
type routing struct {
	route   *modelroute.Route // nil if the request named an ordinary model
	target  modelroute.Target // set if route is
	version string            // the model version in the client's path
	stored  storedID
}

// splitMemory is what a gateway remembers about earlier requests to splits. It survives reloads.
type splitMemory struct {
	// targets holds the target of each recent Triton sequence and request ID, so that later steps and
	// cancellations find it even after the weights have changed.
	targets *lru.Cache[uint64, modelroute.Target]
	// openings holds the hashes of recent first turns of conversations.
	openings [1024]atomic.Uint64
}

func newSplitMemory() *splitMemory {
	targets, _ := lru.New[uint64, modelroute.Target](1 << 16) // fails only for a size below 1
	return &splitMemory{targets: targets}
}

// mayUse reports whether a request's key may use the name in v.route.model, which is a model or a route.
func (d *accessPolicy) mayUse(v *requestState) bool {
	if route := d.routes[v.route.model]; route != nil && v.spilled.From == "" {
		_, ok := route.Find(v.key.Allows, func(t modelroute.Target) bool { return route.Leads(t.Model) })
		return ok
	}
	return d.mayUseModel(v, v.key)
}

// mayUseModel reports whether a key may use v.route.model as a model.
func (d *accessPolicy) mayUseModel(v *requestState, key *keyring.Key) bool {
	if v.spilled.From != "" || v.route.response != "" {
		// The client may have named a route that its key lists instead of this model.
		return d.routes.Reaches(key.Allows, v.route.model)
	}
	return d.routes.Lists(key.Allows, v.route.model)
}

// resolve replaces the name of a route in v.route.model by the model that will serve the request. A
// spilled request was resolved by its source region.
func (g *Gateway) resolve(d *accessPolicy, v *requestState, r *http.Request) error {
	route := d.routes[v.route.model]
	if route == nil || v.spilled.From != "" || v.route.isLocal() {
		return nil
	}
	v.asked, v.routing.route, v.routing.version = route.Name, route, v.route.version
	target, ok := g.holder(v)
	switch {
	case ok:
	case len(route.Targets) == 1 || v.route.takesNoSlot():
		target, ok = route.Heaviest(v.key.Allows)
	default:
		target, ok = route.Choose(v.key.Allows, g.splitHash(v, r))
	}
	if !ok {
		return forbidden()
	}
	g.serveBy(v, target)
	return nil
}

// serveBy makes target the model that serves a routed request.
func (g *Gateway) serveBy(v *requestState, target modelroute.Target) {
	v.routing.target, v.route.model = target, target.Model
	v.route.version = cmp.Or(v.routing.version, versionOf(target))
	v.Header().Set(modelHeader, string(target.Model))
	if hash, ok := v.stateHash(); ok {
		g.splits.targets.Add(hash, target)
	}
}

// versionOf returns a target's Triton model version, or "" if it has none.
func versionOf(t modelroute.Target) string {
	if t.Version == 0 {
		return ""
	}
	return strconv.Itoa(t.Version)
}

// stateHash identifies the Triton sequence or the request ID of a routed request, if it has one.
func (v *requestState) stateHash() (hash uint64, ok bool) {
	state, owner := v.state.of(v.route), ""
	if state.Kind != regions.StateSequence && state.Kind != regions.StateRequest {
		return 0, false
	}
	if state.Kind == regions.StateRequest {
		owner = "\x00" + keyLabel(v.key) // different clients often use the same request IDs
	}
	return xxhash.Sum64String(string(v.routing.route.Name) + "\x00" + state.ID + owner), true
}

// holder returns the target that holds the state that a routed request continues, if that is known.
func (g *Gateway) holder(v *requestState) (modelroute.Target, bool) {
	route, stored := v.routing.route, v.routing.stored
	if began := v.continues; began.Model != "" && stored.engine == "" {
		return route.Find(v.key.Allows, func(t modelroute.Target) bool {
			return t.Model == began.Model && (t.Version == 0 || int64(t.Version) == began.Version)
		})
	}
	if stored.engine != "" {
		return route.Find(v.key.Allows, func(t modelroute.Target) bool { return stored.heldBy(t.Model) })
	}
	if hash, ok := v.stateHash(); ok && !v.state.of(v.route).Creates {
		if earlier, known := g.splits.targets.Get(hash); known {
			return route.Find(v.key.Allows, earlier.Same)
		}
	}
	// A response ID that is not encrypted was issued before the route existed. If the route is named after
	// one of its targets, that model holds the response.
	if state := v.state.of(v.route); state.Kind == regions.StateResponse && state.ID != "" {
		return route.Find(v.key.Allows, func(t modelroute.Target) bool { return t.Model == route.Name })
	}
	return modelroute.Target{}, false
}

// splitHash returns a hash that is equal for the requests that must share a target, and random for others.
func (g *Gateway) splitHash(v *requestState, r *http.Request) uint64 {
	route := v.routing.route
	caller := string(route.Name) + "\x00" + keyLabel(v.key)
	chat := v.route.name == routeChat || v.route.name == routeMessages || v.route.name == routeResponses
	switch {
	case route.SplitBy == modelroute.ByKey && v.key != nil:
		return xxhash.Sum64String(caller)
	case v.state.of(v.route).Kind == regions.StateSequence:
		hash, _ := v.stateHash()
		return hash
	case route.SplitBy == modelroute.ByConversation && chat:
		text, firstTurn := opening(g.storedBody(r).Content())
		hash := xxhash.Sum64String(caller + "\x00" + text)
		// A first turn that repeats, as in a load test, is assigned at random. Otherwise all its copies
		// would go to one target, whatever the weights.
		seen := &g.splits.openings[hash%uint64(len(g.splits.openings))]
		if text != "" && (!firstTurn || seen.Swap(hash) != hash) {
			return hash
		}
	}
	return rand.Uint64()
}

// storedBody returns the body that g.read has received. It must not be called for a gRPC stream.
func (g *Gateway) storedBody(r *http.Request) *client.Body {
	body, _ := client.Read(r, nil, client.Limits{Size: 1<<63 - 1}) // a second call returns the first one's result
	return body
}

// names returns the models and routes that a key may use, for /v1/models.
func (g *Gateway) names(v *requestState) []regions.ModelName {
	d := g.policy.Load()
	var names, routes []regions.ModelName
	models := g.modelsFor(v)
	for _, m := range models {
		if v.key.Allows(m) && d.routes[m] == nil {
			names = append(names, m)
		}
	}
	for name, route := range d.routes {
		_, permitted := route.Heaviest(v.key.Allows)
		if _, served := route.Find(v.key.Allows, func(t modelroute.Target) bool { return slices.Contains(models, t.Model) }); permitted && served {
			routes = append(routes, name)
		}
	}
	slices.Sort(routes)
	return append(names, routes...)
}

// modelVersion returns the Triton model version that the pod will be asked for, or 0 if there is none.
func (v *requestState) modelVersion() int64 {
	text := cmp.Or(v.state.version, v.route.version)
	if text == "" || v.route.frontend == regions.OpenAI {
		return 0
	}
	version, _ := strconv.ParseInt(text, 10, 64) // the pod rejects one that is no number
	return version
}
