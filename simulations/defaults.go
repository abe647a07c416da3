package simulations

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// GPUs are what pods can run on.
var GPUs = gpu.Kinds()

// World says of [Clients.Places] that clients live wherever people do.
const everywhere = "world"

// DefaultDrill is a calm drill: three regions, clients all over the world, half of the
// slots in use, nothing goes wrong and nothing is asked. A file changes what it names.
func DefaultDrill() *Drill {
	world, _ := worldPlaces() // the table is embedded and tested
	d := &Drill{
		Name: "default",
		Seed: 1,
		// Two minutes are six TTLs. In the first twenty seconds the first answers of all
		// caches end, and streams of a median length have come and gone.
		For:  2 * time.Minute,
		Warm: 20 * time.Second,
		World: World{
			// One for each of the three seas that most traffic crosses.
			Regions: []Region{{Name: "eu", At: "aws/eu-west-1"}, {Name: "us", At: "aws/us-east-1"}, {Name: "ap", At: "aws/ap-northeast-1"}},
			// What directors say by default.
			TTL: 20 * time.Second,
			// The median of last miles, between fibre (3 ms) and mobile networks (30 ms).
			Network: Network{Jitter: 10 * time.Millisecond},
			Resume:  true,
			Forward: true,
		},
		Clients: Clients{
			Places: world,
			// At ten requests a prefix and minute, as of an office, they make 50,000.
			Prefixes:  5000,
			Resolvers: defaultResolvers(),
			SDK:       defaultSDK(),
		},
		Load: []Load{{}},
	}
	d.fill(nothing)
	return d
}

// defaultModel is the only model of a world that names none.
const defaultModel regions.ModelName = "llama"

// worldPlaces are all countries as places.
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

// defaultResolvers is the mix of the wild: one query in five or fewer comes through a
// public resolver, and of those eight in ten send ECS; the shares here have somewhat more
// of both, in the middle of the 10 to 30 percent of clients that are told of.
func defaultResolvers() []Resolver {
	all := []Resolver{{Kind: "isp", Share: 700}, {Kind: "public-ecs", Share: 250}, {Kind: "public", Share: 50}}
	for i := range all {
		all[i].fill(nothing)
	}
	return all
}

// defaultSDK is how the SDKs of model APIs behave: they keep connections while they use
// them, ask once more, and give up on an address in a few seconds.
func defaultSDK() SDK {
	return SDK{
		By: "dns",
		// Idle connections end after a minute in most (nginx 75 s, envoy and ALB 60 s).
		Reuse:   time.Minute,
		Retries: 1,
		Backoff: 200 * time.Millisecond,
		// A SYN that is lost is sent again after 1 s (RFC 6298): one loss is survived.
		Connect: 2 * time.Second,
		// A long prompt in a short queue takes some seconds to its first token.
		First: 30 * time.Second,
	}
}

// kinds are resolvers as they are in the wild; a file changes any field of one.
var kinds = map[string]Resolver{
	// An ISP's, in its country, without ECS: a town's networks share a cache.
	"isp": {Clients: 50},
	// A public one that sends its clients' /24 and keeps answers by their scope, so
	// one cache of each site serves all.
	"public-ecs": {ECS: true},
	// A public one that does not, for the sake of privacy. One cache of one site
	// answers many towns alike.
	"public": {Clients: 200},
	// Asks more often than it must; some cap the TTL for agility.
	"capping": {Clients: 50, Cap: 5 * time.Second},
	// Keeps every answer for five minutes, a common setting of cache-min-ttl "to
	// spare upstreams".
	"ignoring": {Clients: 50, Floor: 5 * time.Minute},
	// Asks again before an answer ends, and serves what ended where nobody answers;
	// RFC 8767 suggests hours to days.
	"prefetching": {Clients: 50, Prefetch: true, Stale: time.Hour},
}

// Kinds are the names that a resolver's kind can have.
func Kinds() []string {
	var names []string
	for name := range kinds {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// given tells whether a file gives a key of what is filled.
type given func(key string) bool

// nothing is a file that gives no key.
func nothing(string) bool { return false }

// below is what is given below a path.
func (g given) below(format string, args ...any) given {
	prefix := fmt.Sprintf(format, args...) + "."
	return func(key string) bool { return g(prefix + key) }
}

// set gives a field its default unless the file gave it.
func set[T any](has given, key string, field *T, value T) {
	if !has(key) {
		*field = value
	}
}

// fill gives what a file left out of lists' items its defaults; outside of lists they
// were there before it was read.
func (d *Drill) fill(has given) {
	d.World.fill(has.below("world"))
	for i := range d.Clients.Resolvers {
		d.Clients.Resolvers[i].fill(has.below("clients.resolvers[%d]", i))
	}
	for i := range d.Clients.Places {
		// Places that nobody weighed are alike.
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
	// Three: a majority outlives the loss of any one.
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
		// With as many answers at a time tokens still come at 30 a second.
		set(has, "slots", &m.Slots, 32)
		set(has, "gpu", &m.GPU, GPUs[0])
		pods += m.Pods
	}
	if a := r.Autoscale; a != nil {
		has := has.below("autoscale")
		set(has, "min", &a.Min, 1)
		set(has, "max", &a.Max, max(a.Min, 2*pods))
		// Room for what comes while pods start.
		set(has, "target", &a.Target, 700)
		// A node from a warm pool, an image that is there, and weights from a disk.
		set(has, "start", &a.Start, 90*time.Second)
		// Kubernetes' own default.
		set(has, "stabilise", &a.Stabilise, 5*time.Minute)
	}
}

func (r *Resolver) fill(has given) {
	kind := kinds[r.Kind] // nothing for a kind of the file's own
	set(has, "clients", &r.Clients, kind.Clients)
	set(has, "ecs", &r.ECS, kind.ECS)
	set(has, "cap", &r.Cap, kind.Cap)
	set(has, "floor", &r.Floor, kind.Floor)
	set(has, "prefetch", &r.Prefetch, kind.Prefetch)
	set(has, "stale", &r.Stale, kind.Stale)
}

func (l *Load) fill(has given) {
	if !has("rate") && l.Shape != "trace" { // which has a rate of its own
		set(has, "fill", &l.Fill, 500)
	}
	set(has, "shape", &l.Shape, "constant")
	// The busiest hour is 1.2 to 2.2 times the mean, by service (ServeGen).
	set(has, "peak", &l.Peak, 1.7)
	set(has, "day", &l.Day, 24*time.Hour)
	// Between Azure's trace of conversations (median 1,020 tokens, of logarithms 760 and
	// a deviation of 0.99) and ServeGen's (601, without the prompts that only repeat).
	fillLengths(has.below("prompt"), &l.Prompt, Lengths{Median: 500, Sigma: 1})
	// Azure's: median 129, of logarithms 151 and 0.86.
	fillLengths(has.below("answer"), &l.Answer, Lengths{Median: 150, Sigma: 0.8})
	// Instructions and tools of an assistant; a few pages.
	set(has, "shared.tokens", &l.Shared.Tokens, 2000)
	set(has, "streams", &l.Streams, regions.Whole)
}

func fillLengths(has given, l *Lengths, usual Lengths) {
	set(has, "median", &l.Median, usual.Median)
	set(has, "sigma", &l.Sigma, usual.Sigma)
}
