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

// resolve replaces a route's name or a spelling in v.route.model by the model that will serve the request. A
// spilled request was resolved by its source region.
func (g *Gateway) resolve(v *requestState, r *http.Request) error {
	name := v.route.model
	route, model := v.rights().Route(name), v.names.Canonical(name)
	isResolved := route == nil && model == name
	if isResolved || v.spilled.From != "" || v.route.isLocal() {
		return nil
	}
	v.asked, v.routing.route, v.routing.version = name, route, v.route.version
	if route == nil {
		g.serveBy(v, modelroute.Target{Model: model})
		return nil
	}
	target, ok := g.holder(v)
	switch {
	case ok:
	case len(route.Targets) == 1 || v.route.takesNoSlot():
		target, ok = g.reachablePart(v).Heaviest(v.rights().Via(route))
	default:
		target, ok = g.reachablePart(v).Choose(v.rights().Via(route), g.splitHash(v, r))
	}
	if !ok {
		return forbidden()
	}
	g.serveBy(v, target)
	return nil
}

// reachablePart returns a request's route, with no weight for the targets that are out of reach. They keep it if a fallback
// or a provider may stand in for them, or if no other target is left.
func (g *Gateway) reachablePart(v *requestState) *modelroute.Route {
	route := v.routing.route
	isBound := len(v.key.Bound()) > 0 || v.residency != ""
	hasProviders := v.key != nil && len(v.key.Providers) > 0
	if !isBound || hasProviders || route.Fallback != "" || len(route.Targets) == 1 {
		return route
	}
	part := *route
	part.Targets = slices.Clone(route.Targets)
	for i, t := range part.Targets {
		if g.isOutOfReach(v, t.Model) {
			part.Targets[i].Weight = 0
		}
	}
	if _, hasTarget := part.Heaviest(v.rights().Via(route)); !hasTarget {
		return route
	}
	return &part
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
	return xxhash.Sum64String(string(v.asked) + "\x00" + state.ID + owner), true
}

// holder returns the target that holds the state that a routed request continues, if that is known.
func (g *Gateway) holder(v *requestState) (modelroute.Target, bool) {
	route, stored := v.routing.route, v.routing.stored
	if began := v.continues; began.Model != "" && stored.engine == "" {
		return route.Find(v.rights().Via(route), func(t modelroute.Target) bool {
			return t.Model == began.Model && (t.Version == 0 || int64(t.Version) == began.Version)
		})
	}
	if stored.engine != "" {
		return route.Find(v.rights().Via(route), func(t modelroute.Target) bool { return stored.heldBy(t.Model) })
	}
	if hash, ok := v.stateHash(); ok && !v.state.of(v.route).Creates {
		if earlier, known := g.splits.targets.Get(hash); known {
			return route.Find(v.rights().Via(route), earlier.Same)
		}
	}
	// A response ID that is not encrypted was issued before the route existed. If the route is named after
	// one of its targets, that model holds the response.
	if state := v.state.of(v.route); state.Kind == regions.StateResponse && state.ID != "" {
		return route.Find(v.rights().Via(route), func(t modelroute.Target) bool { return t.Model == v.names.Canonical(route.Name) })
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

// modelVersion returns the Triton model version that the pod will be asked for, or 0 if there is none.
func (v *requestState) modelVersion() int64 {
	text := cmp.Or(v.state.version, v.route.version)
	if text == "" || v.route.frontend == regions.OpenAI {
		return 0
	}
	version, _ := strconv.ParseInt(text, 10, 64) // the pod rejects one that is no number
	return version
}
