package simulations

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// GPUs lists the valid values of [Model.GPU].
var GPUs = gpu.Kinds()

// everywhere is the value of clients.places that selects all countries.
const everywhere = "world"

// DefaultDrill returns the drill that an empty file describes: three regions, worldwide
// clients, 50% load, no faults and no expectations.
func DefaultDrill() *Drill {
	world, _ := worldPlaces() // the table is embedded and tested
	d := &Drill{
		Name: "default",
		Seed: 1,
		// The warm-up is long enough for the first cached DNS
		// answers to expire and for streams of median length to complete.
		For:  2 * time.Minute,
		Warm: 20 * time.Second,
		World: World{
			// Europe, North America and Asia.
			Regions: []Region{{Name: "eu", At: "aws/eu-west-1"}, {Name: "us", At: "aws/us-east-1"}, {Name: "ap", At: "aws/ap-northeast-1"}},
			// This is the default of zone.ttl on real directors.
			TTL: 5 * time.Second,
			// The median RTT of a client's access link, between fibre (3 ms) and mobile (30 ms).
			Network: Network{Jitter: 10 * time.Millisecond},
			Resume:  true,
			Forward: true,
		},
		Clients: Clients{
			Places: world,
			// If each client network sends ten requests per minute, as an office might, 5,000 networks send
			// 50,000.
			Prefixes:  5000,
			Resolvers: defaultResolvers(),
			SDK:       defaultSDK(),
		},
		Load: []Load{{}},
	}
	d.fill(noKeys)
	return d
}

// defaultModel is used by regions that list no models.
const defaultModel core.ModelName = "llama"

// worldPlaces returns all countries, weighted by population.
func worldPlaces() ([]Place, error) {
	countries, err := places.World()
	if err != nil {
		return nil, err
	}
	all := make([]Place, len(countries))
	for i, c := range countries {
		all[i] = Place{At: c.Code, Weight: c.People}
	}
	return all, nil
}

// defaultResolvers approximates the internet's mix of resolvers. Up to 20% of queries use a public
// resolver, and 80% of those send ECS. Here 30% of clients use a public resolver. That is higher, but
// within the 10 to 30% that is reported when clients are counted instead of queries.
func defaultResolvers() []Resolver {
	all := []Resolver{{Kind: "isp", Share: 700}, {Kind: "public-ecs", Share: 250}, {Kind: "public", Share: 50}}
	for i := range all {
		all[i].fill(noKeys)
	}
	return all
}

// defaultSDK returns typical model API SDK behaviour: keep-alive, one retry and a short connect
// timeout.
func defaultSDK() SDK {
	return SDK{
		By:   "dns",
		Name: "model",
		// A typical idle timeout (nginx 75 s, Envoy and ALB 60 s).
		Reuse:   time.Minute,
		Retries: 1,
		Backoff: 200 * time.Millisecond,
		// Long enough to survive one lost SYN, which is retransmitted after 1 s (RFC 6298).
		Connect: 2 * time.Second,
		// A long prompt needs several seconds for its first token, even with a short queue.
		First: 30 * time.Second,
	}
}

// kinds holds the resolver presets by name. A drill can override any field.
var kinds = map[string]Resolver{
	// An ISP resolver without ECS, shared by the networks of one town.
	"isp": {Clients: 50},
	// A public resolver that sends the client's /24 and caches by ECS scope, so all clients can
	// share one cache.
	"public-ecs": {ECS: true},
	// A public resolver that omits ECS for privacy. Many towns get the same answer.
	"public": {Clients: 200},
	// A resolver that caps the TTL, and so queries more often than required.
	"capping": {Clients: 50, Cap: 5 * time.Second},
	// A resolver that ignores short TTLs and caches for at least five minutes, a common cache-min-ttl
	// setting.
	"ignoring": {Clients: 50, Floor: 5 * time.Minute},
	// A resolver that prefetches, and serves stale answers during an outage (RFC 8767 suggests hours to
	// days).
	"prefetching": {Clients: 50, Prefetch: true, Stale: time.Hour},
}

// Kinds returns the sorted names of the resolver presets.
func Kinds() []string {
	return slices.Sorted(maps.Keys(kinds))
}

// given is a function that reports whether the drill's file sets a key.
type given func(key string) bool

// noKeys reports every key as unset, as in an empty file.
func noKeys(string) bool { return false }

// below returns a version of g that looks up keys relative to the formatted path.
func (g given) below(format string, args ...any) given {
	prefix := fmt.Sprintf(format, args...) + "."
	return func(key string) bool { return g(prefix + key) }
}

// set assigns a default to a field unless the file sets its key.
func set[T any](has given, key string, field *T, value T) {
	if !has(key) {
		*field = value
	}
}

// fill applies defaults to list items. Other fields have their defaults before decoding.
func (d *Drill) fill(has given) {
	d.World.fill(has.below("world"))
	for i := range d.Clients.Resolvers {
		d.Clients.Resolvers[i].fill(has.below("clients.resolvers[%d]", i))
	}
	for i := range d.Clients.Places {
		// Locations have equal weight by default.
		set(has.below("clients.places[%d]", i), "weight", &d.Clients.Places[i].Weight, max(1, d.Clients.Places[i].Weight))
	}
	model := defaultModel
	if len(d.World.Regions) > 0 && len(d.World.Regions[0].Models) > 0 {
		model = d.World.Regions[0].Models[0].Name
	}
	for i := range d.Load {
		has := has.below("load[%d]", i)
		set(has, "model", &d.Load[i].Model, model)
		d.Load[i].fill(has)
	}
	for i := range d.Want {
		set(has.below("want[%d]", i), "from", &d.Want[i].From, d.Warm)
	}
}

func (w *World) fill(has given) {
	for i := range w.Regions {
		w.Regions[i].fill(has.below("regions[%d]", i))
	}
	if has("directors") {
		return
	}
	// With three directors, a majority survives the loss of one.
	w.Directors = nil
	for i, r := range w.Regions[:min(3, len(w.Regions))] {
		w.Directors = append(w.Directors, Director{Name: fmt.Sprintf("ns%d", i+1), At: string(r.Name)})
	}
}

func (r *Region) fill(has given) {
	set(has, "agents", &r.Agents, 1)
	if !has("models") {
		r.Models = []Model{{Name: defaultModel}}
	}
	pods := 0
	for i := range r.Models {
		m, has := &r.Models[i], has.below("models[%d]", i)
		set(has, "pods", &m.Pods, 4)
		// At this batch size each stream still gets 30 tokens per second.
		set(has, "slots", &m.Slots, 32)
		set(has, "gpu", &m.GPU, GPUs[0])
		pods += m.Pods
	}
	if a := r.Autoscale; a != nil {
		has := has.below("autoscale")
		set(has, "min", &a.Min, 1)
		set(has, "max", &a.Max, max(a.Min, 2*pods))
		// A target of 70% leaves headroom while new pods start.
		set(has, "target", &a.Target, 700)
		// This start time assumes a running node, a cached image and weights on local disk.
		set(has, "start", &a.Start, 90*time.Second)
		// The default of the Kubernetes autoscaler.
		set(has, "stabilise", &a.Stabilise, 5*time.Minute)
	}
}

func (r *Resolver) fill(has given) {
	kind := kinds[r.Kind] // zero for a custom resolver
	set(has, "clients", &r.Clients, kind.Clients)
	set(has, "ecs", &r.ECS, kind.ECS)
	set(has, "cap", &r.Cap, kind.Cap)
	set(has, "floor", &r.Floor, kind.Floor)
	set(has, "prefetch", &r.Prefetch, kind.Prefetch)
	set(has, "stale", &r.Stale, kind.Stale)
}

func (l *Load) fill(has given) {
	if !has("rate") && l.Shape != "trace" { // a trace has its own rate
		set(has, "fill", &l.Fill, 500)
	}
	set(has, "shape", &l.Shape, "constant")
	// The busiest hour has 1.2 to 2.2 times the mean load, depending on the service (according to the
	// ServeGen study of production LLM workloads).
	set(has, "peak", &l.Peak, 1.7)
	set(has, "day", &l.Day, 24*time.Hour)
	// For comparison, prompts in Azure's conversation trace have a median of 1,020 tokens, a geometric mean
	// of 760 and a sigma of 0.99. The ServeGen study gives 601 tokens, excluding repeated prompts.
	fillLengths(has.below("prompt"), &l.Prompt, Lengths{Median: 500, Sigma: 1})
	// Responses in Azure's trace have median 129, geometric mean 151 and sigma 0.86.
	fillLengths(has.below("answer"), &l.Answer, Lengths{Median: 150, Sigma: 0.8})
	// A system prompt of 2,000 tokens holds a few pages of instructions and tool definitions.
	set(has, "shared.tokens", &l.Shared.Tokens, 2000)
	set(has, "streams", &l.Streams, core.Whole)
}

func fillLengths(has given, l *Lengths, defaults Lengths) {
	set(has, "median", &l.Median, defaults.Median)
	set(has, "sigma", &l.Sigma, defaults.Sigma)
}
