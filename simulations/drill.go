package simulations

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Drill is a failure scenario with all defaults applied. Load one with [Parse], or start from
// [DefaultDrill].
type Drill struct {
	// Name is the drill's file name without the extension.
	Name string `yaml:"name"`
	// About describes the scenario. Rival describes how other systems handle it.
	About string `yaml:"about"`
	Rival string `yaml:"rival"`
	// Seed seeds all randomness. For is the drill's duration, and Warm is the initial part that
	// is excluded from totals and expectations.
	Seed uint64        `yaml:"seed"`
	For  time.Duration `yaml:"for"`
	Warm time.Duration `yaml:"warm"`

	World    World         `yaml:"world"`
	Clients  Clients       `yaml:"clients"`
	Load     []Load        `yaml:"load"`
	Timeline []Fault       `yaml:"timeline"`
	Want     []Expectation `yaml:"want"`
	// Awaits, if not empty, marks the drill as an expected failure and names the feature or fix that it
	// needs in order to pass. If a marked drill meets its expectations, the run fails as a reminder to
	// remove the mark.
	Awaits string `yaml:"awaits"`
	// Accept names the single copies whose loss the operator accepts, so that they do not decide the verdict.
	Accept []string `yaml:"accept"`
	// Recorded is set in a drill that was exported from a fleet.
	Recorded *Recorded `yaml:"recorded"`
}

// World describes the simulated fleet.
type World struct {
	Regions   []Region   `yaml:"regions"`
	Directors []Director `yaml:"directors"`
	// TTL is the TTL of the directors' DNS answers.
	TTL time.Duration `yaml:"ttl"`
	// Network connects regions, directors and clients.
	Network Network `yaml:"network"`
	// Resume lets a stream continue on another pod when its own pod is lost.
	Resume bool `yaml:"resume"`
	// Forward enables spillover to other regions. Turn it off to test routing by DNS alone.
	Forward bool `yaml:"forward"`
	// Providers serve the requests that the fleet has no room for, in order of preference.
	Providers []Provider `yaml:"providers"`
}

// Provider describes a hosted provider that has every model, and that every client may use.
type Provider struct {
	Name string `yaml:"name"`
	// Geographies are the labels that a load's geography is checked against.
	Geographies []string `yaml:"geographies"`
	// Concurrency is the number of requests that it serves at once. Zero means no limit.
	Concurrency int `yaml:"concurrency"`
}

// Region describes a region's location, pods and agents.
type Region struct {
	Name core.RegionID `yaml:"name"`
	// At is a cloud region's code ("aws/eu-west-1"), a country's ("IE"), or
	// "latitude,longitude" in degrees; see [Drill.Locate].
	At     string  `yaml:"at"`
	Models []Model `yaml:"models"`
	// Agents is the number of agents. They share the pods but have separate pools and queues.
	Agents int `yaml:"agents"`
	// Autoscale enables a Kubernetes autoscaler for the region's pods. It may be nil.
	Autoscale *Autoscale `yaml:"autoscale"`
	// Drained starts the region in the drained state.
	Drained bool `yaml:"drained"`
	// Geographies are the labels in the region's certificate.
	Geographies []string `yaml:"geographies"`
}

// Model is one model's pods in one region.
type Model struct {
	Name core.ModelName `yaml:"name"`
	Pods int            `yaml:"pods"`
	// Slots is the number of sequences that a pod runs concurrently.
	Slots int `yaml:"slots"`
	// GPU names the pods' performance profile, one of [GPUs].
	GPU string `yaml:"gpu"`
	// Speed, if not nil, replaces the speed and the memory of GPU.
	Speed *Speed `yaml:"speed"`
	// Balance is the pod selection policy, as in the agent's configuration. "hash" hashes the
	// prompt prefix. Empty selects the agent's default.
	Balance string `yaml:"balance"`
	// NoMetrics makes the pods export no engine metrics, like Triton's vLLM backend. LearnSlots leaves
	// Slots out of the agents' configuration. Both apply only in virtual time.
	NoMetrics  bool `yaml:"no_metrics"`
	LearnSlots bool `yaml:"learn_slots"`
	// NextBatch makes agents send a pod twice its Slots, as they do for Triton's scheduler, whose queue is no sign of a
	// limit. It applies only in virtual time.
	NextBatch bool `yaml:"next_batch"`
	// ColdStart is how long a pod takes to load the model when it gets its first request. Withholds is the share of a
	// streamed response, at its end, that is sent only when it is complete, like a tool call. Both apply only in virtual
	// time.
	ColdStart time.Duration `yaml:"cold_start"`
	Withholds float64       `yaml:"withholds"`
}

// Autoscale configures a HorizontalPodAutoscaler for a region's pods.
type Autoscale struct {
	Min int `yaml:"min"`
	Max int `yaml:"max"`
	// Target is the desired ratio of demand to slots, in thousandths.
	Target core.Permille `yaml:"target"`
	// Failover is the desired ratio of load to slots after the loss of any one region, in thousandths.
	// Zero scales on demand alone.
	Failover core.Permille `yaml:"failover"`
	// Start is the time from scale-up until a pod serves, covering node, image, weights and
	// warm-up.
	Start time.Duration `yaml:"start"`
	// Stabilise is the scale-down stabilization window.
	Stabilise time.Duration `yaml:"stabilise"`
}

// Director describes a director's name and location.
type Director struct {
	Name string `yaml:"name"`
	At   string `yaml:"at"` // a region's name, or a location as in [Region.At]
}

// Network describes latency and packet loss without faults.
type Network struct {
	// Matrix names an optional file of measured RTTs between cloud regions. Missing pairs are
	// estimated from distance.
	Matrix string `yaml:"matrix"`
	// Jitter is the median last-mile RTT.
	Jitter time.Duration `yaml:"jitter"`
	// Loss is the packet loss rate, in thousandths.
	Loss core.Permille `yaml:"loss"`
}

// Clients describes the client population.
type Clients struct {
	// Places lists client locations. In a file, "world" selects all countries.
	Places []Place `yaml:"places"`
	// Prefixes is the number of client networks, each an IPv4 /24.
	Prefixes int `yaml:"prefixes"`
	// Resolvers is the mix of DNS resolvers that clients use.
	Resolvers []Resolver `yaml:"resolvers"`
	SDK       SDK        `yaml:"sdk"`
	// TimedAtGateway measures the time to the first byte as gateways record it: without DNS, connecting and the distance to
	// the client. It applies only in virtual time.
	TimedAtGateway bool `yaml:"timed_at_gateway"`
	// Unlocated hides the clients' locations from directors, as private addresses do. It applies only in virtual time.
	Unlocated bool `yaml:"unlocated"`
}

// Speed is a pod's measured performance. A response without text counts as one token.
type Speed struct {
	// First, plus Prompt for each input token, is the time to the first token on an idle pod. FirstCrowd is the fraction
	// that each further running request adds.
	First      time.Duration `yaml:"first"`
	Prompt     time.Duration `yaml:"prompt"`
	FirstCrowd float64       `yaml:"first_crowd"`
	// Token is the time between tokens on an idle pod. Crowd is what each further running request adds.
	Token time.Duration `yaml:"token"`
	Crowd time.Duration `yaml:"crowd"`
}

// Place is a client location with a relative weight.
type Place struct {
	At     string `yaml:"at"`
	Weight int64  `yaml:"weight"`
}

// Resolver describes a class of DNS resolvers.
type Resolver struct {
	// Kind is a preset from [Kinds] that supplies defaults for the other fields. It may be
	// empty.
	Kind string `yaml:"kind"`
	// Share is the fraction of clients that use this class, in thousandths.
	Share core.Permille `yaml:"share"`
	// Clients is the number of client networks that share a cache. Zero means that all share one.
	Clients int `yaml:"clients"`
	// ECS makes the resolver send the client's /24 and cache answers by scope.
	ECS bool `yaml:"ecs"`
	// At is the resolver's location. Empty means the same as its clients.
	At string `yaml:"at"`
	// Cap and Floor are the maximum and minimum cache times, overriding the TTL. Zero means no
	// limit.
	Cap   time.Duration `yaml:"cap"`
	Floor time.Duration `yaml:"floor"`
	// Prefetch refreshes an answer in the last tenth of its lifetime.
	Prefetch bool `yaml:"prefetch"`
	// Stale is how long expired answers are served while no name server responds (RFC 8767).
	Stale time.Duration `yaml:"stale"`
}

// SDK describes the clients' HTTP behaviour.
type SDK struct {
	// By is how clients find a region: "dns", "redirect", "route" (GET /v1/route) or
	// "connect" (through rhumb connect, in virtual time only).
	By string `yaml:"by"`
	// Name is the name that clients look up in DNS: "zone" for the zone's own name, or else "model" or empty.
	Name string `yaml:"name"`
	// Reuse is the idle timeout of keep-alive connections. Zero disables keep-alive.
	Reuse time.Duration `yaml:"reuse"`
	// Retries is the number of retries after an error or a lost connection. Backoff is the
	// first delay, which then doubles.
	Retries int           `yaml:"retries"`
	Backoff time.Duration `yaml:"backoff"`
	// Connect is the connect timeout, and First is the first-byte timeout.
	Connect time.Duration `yaml:"connect"`
	First   time.Duration `yaml:"first"`
	// Fallback makes clients try an answer's other addresses (Happy Eyeballs, HTTPS records).
	Fallback bool `yaml:"fallback"`
}

// Load is a stream of requests for one model.
type Load struct {
	Model core.ModelName `yaml:"model"`
	// Geography, if not empty, makes the clients use a name that is bound to the regions with this label.
	Geography string `yaml:"geography"`
	// Priority is "high", "low", or "normal" if empty. A drill's measures of requests leave out those of low priority.
	Priority string `yaml:"priority"`
	// Rate is the total requests per second. Alternatively, Fill is the mean fraction of all
	// slots in use, in thousandths. A trace with neither is replayed at its original speed.
	Rate float64       `yaml:"rate"`
	Fill core.Permille `yaml:"fill"`
	// Shape is "constant", "diurnal" or "trace". A diurnal load follows local time, with a
	// peak-to-mean ratio of Peak. Trace names a file of recorded requests, in a format that package
	// engine/trace reads.
	Shape string  `yaml:"shape"`
	Trace string  `yaml:"trace"`
	Peak  float64 `yaml:"peak"`
	// Day is the period of a diurnal load.
	Day time.Duration `yaml:"day"`
	// Prompt and Answer are the input and output lengths in tokens.
	Prompt Lengths `yaml:"prompt"`
	Answer Lengths `yaml:"answer"`
	// Shared describes common prompt prefixes, which pods can cache.
	Shared Shared `yaml:"shared"`
	// Streams is the fraction of requests with a streamed response, in thousandths.
	Streams core.Permille `yaml:"streams"`
}

// Shared describes prompt prefixes that requests have in common. They come before each request's
// own [Load.Prompt] tokens.
type Shared struct {
	// Prompts is the number of equally likely system prompts, or 0. Tokens is their length.
	Prompts int `yaml:"prompts"`
	Tokens  int `yaml:"tokens"`
	// Turns is the mean number of requests per conversation, or 0 for no conversations. Each
	// prompt includes all earlier turns.
	Turns float64 `yaml:"turns"`
}

// Lengths is a lognormal distribution of token counts. Sigma is the standard deviation of their
// logarithm.
type Lengths struct {
	Median float64 `yaml:"median"`
	Sigma  float64 `yaml:"sigma"`
}
