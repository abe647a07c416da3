package gateway

import (
	"cmp"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// routing records how a request's model name and response ID were translated.
type routing struct {
	choice         // route is nil if the request named an ordinary model
	version string // the model version in the client's path
	stored  storedID

	// These are the inputs for choosing a target.
	hash        uint64
	looksUp     bool // the request takes no slot
	mayBeHosted bool
}

// splitMemory is what a gateway remembers about earlier requests to splits. It survives reloads.
type splitMemory struct {
	// targets holds the target of each recent Triton sequence and request ID, so that later steps and
	// cancellations find it even after the weights have changed.
	targets *lru.Cache[uint64, names.Target]
	// openings holds the hashes of recent first turns of conversations.
	openings [1024]atomic.Uint64
}

func newSplitMemory() *splitMemory {
	targets, _ := lru.New[uint64, names.Target](1 << 16) // fails only for a size below 1
	return &splitMemory{targets: targets}
}

// resolve replaces a route's name or a spelling in inbound.route.model by the model that will serve the request. A
// spilled request was resolved by its source region.
func (g *Gateway) resolve(inbound *requestState, r *http.Request) error {
	name := inbound.route.model
	route := inbound.rights().Route(name)
	model := inbound.names.Canonical(name)
	isResolved := route == nil && model == name
	if isResolved || inbound.isSpilledIn() || inbound.route.isLocal() {
		return nil
	}
	inbound.asked = name
	inbound.routing.route = route
	inbound.routing.version = inbound.route.version
	if route == nil {
		g.serveBy(inbound, names.Target{Model: model})
		return nil
	}
	part := inbound.usablePart(route, inbound.names)
	if part == nil {
		return mixedVectors(route)
	}
	route, inbound.routing.route = part, part
	if target, ok := g.holder(inbound); ok {
		g.serveBy(inbound, target)
		return nil
	}
	inbound.routing.looksUp = inbound.route.takesNoSlot()
	inbound.routing.mayBeHosted = g.mayUseProviders(inbound)
	inbound.routing.hash = rand.Uint64()
	if len(route.Targets) > 1 && !inbound.routing.looksUp {
		inbound.routing.hash = g.splitHash(inbound, r)
	}
	c, ok := g.choose(inbound, route, inbound.rights().Via(route))
	if !ok {
		return forbidden()
	}
	inbound.routing.passed = c.passed
	g.serveBy(inbound, c.target)
	return nil
}

// serveBy makes target the model that serves a routed request.
func (g *Gateway) serveBy(inbound *requestState, target names.Target) {
	inbound.routing.target = target
	inbound.route.model = target.Model
	inbound.route.version = cmp.Or(inbound.routing.version, versionOf(target))
	inbound.Header().Set(modelHeader, string(target.Model))
	if hash, ok := inbound.stateHash(); ok {
		g.splits.targets.Add(hash, target)
	}
}

// versionOf returns a target's Triton model version, or "" if it has none.
func versionOf(t names.Target) string {
	if t.Version == 0 {
		return ""
	}
	return strconv.Itoa(t.Version)
}

// stateHash identifies the Triton sequence or the request ID of a routed request, if it has one.
func (inbound *requestState) stateHash() (hash uint64, ok bool) {
	state := inbound.state.of(inbound.route)
	owner := ""
	if state.Kind != core.StateSequence && state.Kind != core.StateRequest {
		return 0, false
	}
	if state.Kind == core.StateRequest {
		owner = "\x00" + keyLabel(inbound.key) // different clients often use the same request IDs
	}
	return xxhash.Sum64String(string(inbound.asked) + "\x00" + state.ID + owner), true
}

// holder returns the target that holds the state that a routed request continues, if that is known.
func (g *Gateway) holder(inbound *requestState) (names.Target, bool) {
	route := inbound.routing.route
	stored := inbound.routing.stored
	if began := inbound.continues; began.Model != "" && stored.engine == "" {
		return route.Find(inbound.rights().Via(route), func(t names.Target) bool {
			return t.Model == began.Model && (t.Version == 0 || int64(t.Version) == began.Version)
		})
	}
	if stored.engine != "" {
		return route.Find(inbound.rights().Via(route), func(t names.Target) bool { return stored.heldBy(t.Model) })
	}
	if hash, ok := inbound.stateHash(); ok && !inbound.state.of(inbound.route).Creates {
		if earlier, known := g.splits.targets.Get(hash); known {
			return route.Find(inbound.rights().Via(route), earlier.Same)
		}
	}
	// A response ID that is not encrypted was issued before the route existed. If the route is named after
	// one of its targets, that model holds the response.
	if state := inbound.state.of(inbound.route); state.Kind == core.StateResponse && state.ID != "" {
		return route.Find(inbound.rights().Via(route), func(t names.Target) bool { return t.Model == inbound.names.Canonical(route.Name) })
	}
	return names.Target{}, false
}

// splitHash returns a hash that is equal for the requests that must share a target, and random for others.
func (g *Gateway) splitHash(inbound *requestState, r *http.Request) uint64 {
	route := inbound.routing.route
	caller := string(route.Name) + "\x00" + keyLabel(inbound.key)
	chat := inbound.route.name == routeChat || inbound.route.name == routeMessages || inbound.route.name == routeResponses
	switch {
	case route.SplitBy == names.ByKey && inbound.key != nil:
		return xxhash.Sum64String(caller)
	case inbound.state.of(inbound.route).Kind == core.StateSequence:
		hash, _ := inbound.stateHash()
		return hash
	case route.SplitBy == names.ByConversation && chat:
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

// versionAt returns the Triton model version that a pod of a target would be asked for, or 0 if there is none.
func (inbound *requestState) versionAt(t names.Target) int64 {
	return inbound.versionOr(cmp.Or(inbound.routing.version, versionOf(t)))
}

// versionOr returns the model version that a gRPC message names, or else the given one, or 0 if there is none.
func (inbound *requestState) versionOr(inPath string) int64 {
	text := cmp.Or(inbound.state.version, inPath)
	if text == "" || inbound.route.frontend == core.OpenAI {
		return 0
	}
	version, _ := strconv.ParseInt(text, 10, 64) // the pod rejects one that is no number
	return version
}

// modelVersion returns the Triton model version that the pod will be asked for, or 0 if there is none.
func (inbound *requestState) modelVersion() int64 { return inbound.versionOr(inbound.route.version) }
