package simulations

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Drill is one drill, complete: every field has its value, defaults included. Read one
// with [Parse], or begin with [DefaultDrill].
type Drill struct {
	// Name is the drill's file name without its ending.
	Name string `yaml:"name"`
	// About is a paragraph: what the drill teaches. Rival says what a rival does.
	About string `yaml:"about"`
	Rival string `yaml:"rival"`
	// Seed draws everything that is drawn. For is how long the drill runs, and Warm from
	// when on requests count: what a world does while it fills up is nobody's claim.
	Seed uint64        `yaml:"seed"`
	For  time.Duration `yaml:"for"`
	Warm time.Duration `yaml:"warm"`

	World    World         `yaml:"world"`
	Clients  Clients       `yaml:"clients"`
	Load     []Load        `yaml:"load"`
	Timeline []Fault       `yaml:"timeline"`
	Want     []Expectation `yaml:"want"`
	// Awaits says what is missing for the drill to hold, empty if it is to hold today. A
	// drill that holds although it awaits something fails the run: the mark is stale.
	Awaits string `yaml:"awaits"`
}

// World is what there is.
type World struct {
	Regions   []Region   `yaml:"regions"`
	Directors []Director `yaml:"directors"`
	// TTL is that of the directors' answers.
	TTL time.Duration `yaml:"ttl"`
	// Network is between regions, directors and clients.
	Network Network `yaml:"network"`
	// Resume goes on elsewhere with streams whose pod was lost.
	Resume bool `yaml:"resume"`
	// Forward sends requests on to other regions' gateways. It is off where a drill asks
	// what DNS alone does.
	Forward bool `yaml:"forward"`
}

// Region is one region.
type Region struct {
	Name regions.ID `yaml:"name"`
	// At is a cloud region's code ("aws/eu-west-1"), a country's ("IE"), or
	// "latitude,longitude" in degrees; see [Drill.Locate].
	At     string  `yaml:"at"`
	Models []Model `yaml:"models"`
	// Agents share the pods, each with a pool and a line of its own.
	Agents int `yaml:"agents"`
	// Autoscale is the Kubernetes autoscaler of the region's pods; without it their
	// number stays.
	Autoscale *Autoscale `yaml:"autoscale"`
	// Drained regions begin in an operator's drain.
	Drained bool `yaml:"drained"`
}

// Model is one model's pods in one region.
type Model struct {
	Name regions.ModelName `yaml:"name"`
	Pods int               `yaml:"pods"`
	// Slots are the sequences that a pod runs at a time.
	Slots int `yaml:"slots"`
	// GPU is what the pods run on, one of [GPUs].
	GPU string `yaml:"gpu"`
	// Balance is how agents choose one, as in their configuration; a hash is of how the
	// prompt begins. Empty is what they do by default.
	Balance string `yaml:"balance"`
}

// Autoscale is a HorizontalPodAutoscaler of one region's pods.
type Autoscale struct {
	Min int `yaml:"min"`
	Max int `yaml:"max"`
	// Target is the demand in slots over all slots that it aims at, in thousandths.
	Target regions.Permille `yaml:"target"`
	// Start is from the decision until a pod serves: node, image, weights, warm-up.
	Start time.Duration `yaml:"start"`
	// Stabilise is how long a lower number must be wanted before pods go.
	Stabilise time.Duration `yaml:"stabilise"`
}

// Director is one director.
type Director struct {
	Name string `yaml:"name"`
	At   string `yaml:"at"` // as of a [Region]; a region's name is its place
}

// Network is how packets fare.
type Network struct {
	// Matrix names a file of measured round trips between cloud regions; without it, and
	// for what it lacks, they are estimated by distance.
	Matrix string `yaml:"matrix"`
	// Jitter is of the last mile: its median round trip.
	Jitter time.Duration `yaml:"jitter"`
	// Loss is of datagrams, in thousandths.
	Loss regions.Permille `yaml:"loss"`
}

// Clients are who asks.
type Clients struct {
	// Places is where they live: "world" by internet users per country, or a list of
	// places.
	Places []Place `yaml:"places"`
	// Prefixes is how many networks (/24) they are in.
	Prefixes int `yaml:"prefixes"`
	// Resolvers are whom they ask, with their shares.
	Resolvers []Resolver `yaml:"resolvers"`
	SDK       SDK        `yaml:"sdk"`
}

// Place is where a share of the clients is.
type Place struct {
	At     string `yaml:"at"`
	Weight int64  `yaml:"weight"`
}

// Resolver is a kind of resolver.
type Resolver struct {
	// Kind is one of [Kinds], whose values the other fields have unless they are given;
	// empty is a kind of the drill's own.
	Kind string `yaml:"kind"`
	// Share of the clients, in thousandths.
	Share regions.Permille `yaml:"share"`
	// Clients is how many clients' prefixes share one cache; all of the kind with 0.
	Clients int `yaml:"clients"`
	// ECS resolvers send their clients' /24 and keep answers by their scope.
	ECS bool `yaml:"ecs"`
	// At is where they are; empty is where their clients are.
	At string `yaml:"at"`
	// Cap is the longest, and Floor the shortest time for which they keep an answer,
	// whatever its TTL says; 0 for none.
	Cap   time.Duration `yaml:"cap"`
	Floor time.Duration `yaml:"floor"`
	// Prefetch resolvers ask again in the last tenth of an answer's life.
	Prefetch bool `yaml:"prefetch"`
	// Stale is for how long they give an answer that has ended while no name server
	// answers (RFC 8767).
	Stale time.Duration `yaml:"stale"`
}

// SDK is how clients behave beyond the resolver.
type SDK struct {
	// By is how they find a region: "dns", "redirect" or "route" (GET /v1/route).
	By string `yaml:"by"`
	// Reuse is for how long a client goes on with a connection that it has, while it is
	// used; 0 for none.
	Reuse time.Duration `yaml:"reuse"`
	// Retries is how often it asks again after an error or a lost connection, and Backoff
	// the first pause, which doubles.
	Retries int           `yaml:"retries"`
	Backoff time.Duration `yaml:"backoff"`
	// Connect is for how long it waits for a connection, and First for the first byte.
	Connect time.Duration `yaml:"connect"`
	First   time.Duration `yaml:"first"`
	// Fallback clients try an answer's further addresses (Happy Eyeballs, HTTPS records).
	Fallback bool `yaml:"fallback"`
}

// Load is a stream of requests for one model.
type Load struct {
	Model regions.ModelName `yaml:"model"`
	// Rate is requests per second over all clients, and Fill another way to say it: the
	// share of all regions' slots that the requests hold on average, in thousandths. A
	// trace may have neither: then it is replayed as fast as it was.
	Rate float64          `yaml:"rate"`
	Fill regions.Permille `yaml:"fill"`
	// Shape is "constant", "diurnal" (by each place's longitude, Peak over mean), or
	// "trace", with the file that Trace names: comma-separated, with the columns t_ms,
	// in_tok and out_tok, which give the requests' times and lengths.
	Shape string  `yaml:"shape"`
	Trace string  `yaml:"trace"`
	Peak  float64 `yaml:"peak"`
	// Day is how long a day lasts in a diurnal load.
	Day time.Duration `yaml:"day"`
	// Prompt and Answer are lengths in tokens.
	Prompt Lengths `yaml:"prompt"`
	Answer Lengths `yaml:"answer"`
	// Shared is what prompts begin with that others do, too: pods that still have it need
	// not read it again.
	Shared Shared `yaml:"shared"`
	// Streams is the share of requests whose answer comes in parts, in thousandths.
	Streams regions.Permille `yaml:"streams"`
}

// Shared is what prompts have in common, beside Prompt, which is each one's own.
type Shared struct {
	// Prompts is how many system prompts there are, each as common as the others, and
	// Tokens how long they are. 0 for none.
	Prompts int `yaml:"prompts"`
	Tokens  int `yaml:"tokens"`
	// Turns is how many requests a conversation has on average, each of which begins with
	// all that was said before. Without it there are no conversations.
	Turns float64 `yaml:"turns"`
}

// Lengths are lognormal.
type Lengths struct {
	Median float64 `yaml:"median"`
	Sigma  float64 `yaml:"sigma"`
}
