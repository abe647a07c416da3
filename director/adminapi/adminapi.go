// Package adminapi defines the JSON responses of a director's admin API, for the server and its clients.
//
// Times are RFC 3339, durations are milliseconds, and capacity and load are slots (concurrent requests).
package adminapi

import "time"

// Region is an element of the response to GET /api/v1/regions.
type Region struct {
	ID         string    `json:"id"`
	State      string    `json:"state"`
	Confidence float64   `json:"confidence"` // fraction of the capacity that plans use, 0 to 1
	Reason     string    `json:"reason"`
	Endpoints  []string  `json:"endpoints"`
	Lat        float64   `json:"lat"`
	Lon        float64   `json:"lon"`
	StatusAge  float64   `json:"status_age_ms"`
	Heard      string    `json:"heard"`                 // status source: "gossip", "link", "probe", "local", or "not" if stale
	Doubt      string    `json:"doubt,omitempty"`       // why the region's client RTTs are ignored, and the remedy
	Empty      *float64  `json:"empty_in_ms,omitempty"` // estimated time until a drained region is idle
	Share      float64   `json:"traffic_share"`         // fraction of the fleet's recent requests that clients sent here, 0 to 1
	Models     []Model   `json:"models"`
	Addresses  []Address `json:"addresses,omitempty"`
	// Forwarded counts the requests that arrive here for models that only other regions have. Its entries have no pods.
	Forwarded []Model `json:"forwarded,omitempty"`
	// Geographies are the region's labels for data residency.
	Geographies []string `json:"geographies,omitempty"`
	// LastingDrain is set if the setting agent.draining drains the region.
	LastingDrain bool `json:"lasting_drain,omitempty"`
	// Stale is set if the status is too old to be current. Models then holds the last known figures, without rates.
	Stale bool `json:"stale,omitempty"`
}

// Address is the health of one address of a region's endpoint.
type Address struct {
	Endpoint string `json:"endpoint"`
	Address  string `json:"address"`
	// State is "up", "down" (withdrawn from answers), "failing" (served because no other address works),
	// "unverified" (served, but not confirmed by its checks) or "not-granted" (outside the region's certificate).
	State  string `json:"state"`
	Reason string `json:"reason,omitempty"`
}

// Model is a region's reported capacity and load for one model.
type Model struct {
	Name     string  `json:"name"`
	Pods     int     `json:"pods_taking"` // pods that accept requests
	Slots    float64 `json:"slots"`
	InFlight uint32  `json:"in_flight"`
	Queued   uint32  `json:"queued"`
	Wait     float64 `json:"wait_ms"`
	TTFT     float64 `json:"ttft_ms,omitempty"` // recent time to first token, without queue time
	// ClientTTFT is the recent time to first token with queue time. Without a measurement, it is TTFT plus Wait.
	ClientTTFT float64 `json:"client_ttft_ms,omitempty"`
	// Proven is set while Slots is a guess. It is how many requests the pods have shown to run at once.
	Proven *float64 `json:"proven_slots,omitempty"`
	// Concurrency is that number whether or not Slots is a guess. Slots can be higher, because a full pod gets requests in advance.
	Concurrency float64 `json:"concurrency,omitempty"`
	// LowInFlight and LowQueued are the parts of InFlight and Queued that have low priority.
	LowInFlight uint32 `json:"low_in_flight,omitempty"`
	LowQueued   uint32 `json:"low_queued,omitempty"`
	// Failing is 1 while the model's pods fail or stall requests, and falls to 0 as they recover. It is the fraction
	// of new requests that the region's gateways send elsewhere.
	Failing float64 `json:"failing,omitempty"`
	// HeldDown is 1 while the model takes only overflow here because its pods have crashed repeatedly, and falls to 0 as
	// its clients return. Crashes is how often crashes have left it without pods. It is absent unless HeldDown is set.
	HeldDown float64 `json:"held_down,omitempty"`
	Crashes  int     `json:"crashes,omitempty"`
	// Slowdown is what plans add to the region's RTT because its first tokens or whole responses are slow for like requests.
	Slowdown float64 `json:"slowdown_ms,omitempty"`
	// Rate and Errors count the requests that arrived at the region's gateways, and those that were rejected or failed.
	// Both are averaged over about five seconds.
	Rate   float64 `json:"requests_per_second"`
	Errors float64 `json:"errors_per_second"`
	// SpilledInRate and SpilledInErrors are the parts of Rate and Errors that are counted elsewhere: other regions sent them, or
	// they went on to another model or a provider.
	SpilledInRate   float64   `json:"spilled_in_per_second,omitempty"`
	SpilledInErrors float64   `json:"spilled_in_errors_per_second,omitempty"`
	Share           float64   `json:"traffic_share"`      // fraction of the model's recent requests that clients sent here, 0 to 1
	KV              *float64  `json:"kv_cache,omitempty"` // mean KV cache utilization, 0 to 1; absent if no pod reports it
	States          PodCounts `json:"pods"`
	Spills          []Spill   `json:"spillover,omitempty"`
	// CacheHitRate is the fraction of the last five minutes' prompt tokens that were in a prefix cache. It is absent if
	// no pod has reported it.
	CacheHitRate *float64 `json:"cache_hit_rate,omitempty"`
	// Caches is absent for an alias or follower, and for a model that shows no sign of a KV cache.
	Caches *Caches `json:"caches,omitempty"`
	// Follows is set for a LoRA adapter or an idle model whose figures are those of another model, which it names.
	Follows string `json:"follows,omitempty"`
}

// Caches says how full the prefix caches of a model's pods are.
type Caches struct {
	// SizeKnown is false if the size is neither reported, measured nor stated, or if the model's settings ignore it.
	SizeKnown   bool   `json:"size_known"`
	CacheTokens uint64 `json:"cache_tokens,omitempty"` // the size of the caches of the pods in rotation
	// Unproven means that the caches are known to hold only ProvenTokens, so that CacheTokens is a guess.
	Unproven     bool   `json:"unproven,omitempty"`
	ProvenTokens uint64 `json:"proven_tokens,omitempty"`
	// ContextTokens estimates what active conversations of 8,000 tokens or more need, also between their turns.
	ContextTokens uint64 `json:"context_tokens,omitempty"`
	// Fill is ContextTokens divided by CacheTokens, and may exceed 1. It is absent if the size is unknown.
	Fill *float64 `json:"fill,omitempty"`
	// Overflowing is set once Fill has exceeded 1 for ten seconds, until it is below 0.8 or has not exceeded 1 for a minute.
	Overflowing bool   `json:"overflowing,omitempty"`
	HeldBack    uint32 `json:"held_back"`            // requests that wait for room in a cache; they do not count as queued
	HoldsBack   bool   `json:"holds_back,omitempty"` // all the region's agents have cache_overflow: wait
}

// PodCounts counts a model's pods by state.
type PodCounts struct {
	Ready    int `json:"ready"`
	Warming  int `json:"warming"`
	Ejected  int `json:"ejected"`
	Draining int `json:"draining"`
	Gone     int `json:"gone"`
}

// Spill counts the running requests that a region's gateways have forwarded to another region.
type Spill struct {
	Region   string `json:"region"`
	InFlight uint32 `json:"in_flight"`
}

// Plan is the response to GET /api/v1/plan.
type Plan struct {
	Table    string    `json:"table"` // routing table hash, 16 hex digits
	Made     time.Time `json:"made"`
	TTL      float64   `json:"ttl_ms"`
	Services []Service `json:"services"`
}

// Service is the plan for one model, and an element of the response to GET /api/v1/models.
type Service struct {
	Model   string   `json:"model"`
	Label   string   `json:"label,omitempty"`
	AllLost bool     `json:"all_lost,omitempty"` // no region is healthy, so answers are a best guess
	Barred  bool     `json:"barred,omitempty"`   // operators have drained every region
	Regions []Supply `json:"regions"`
}

// Supply is one region's capacity, observed load and planned load for a model.
type Supply struct {
	Region   string  `json:"region"`
	Capacity float64 `json:"capacity"`
	Load     float64 `json:"load"`
	Planned  float64 `json:"planned"`
}

// Member is an element of the response to GET /api/v1/members.
type Member struct {
	Name   string    `json:"name"`
	Role   string    `json:"role"`
	Region string    `json:"region,omitempty"`
	Addr   string    `json:"addr"`
	State  string    `json:"state"`
	Since  time.Time `json:"since"`
	Linked bool      `json:"linked,omitempty"` // connected over a TLS stream that it opened, instead of gossip packets
}

// Explanation is the response to GET /api/v1/explain and GET /api/v1/decisions/{id}.
type Explanation struct {
	ID         string         `json:"decision"`
	Unit       string         `json:"client"` // client prefix (/24 or /48)
	Cell       string         `json:"cell"`
	Found      string         `json:"found,omitempty"` // source of the client's location
	Planned    time.Time      `json:"planned"`         // when the plan was computed
	Told       time.Time      `json:"told,omitzero"`   // when a replayed decision was originally served
	Bucket     int            `json:"bucket"`          // which of its cell's 256 traffic buckets the client is in
	Shares     map[string]int `json:"shares_of_256"`   // number of buckets routed to each region
	Turn       *Turn          `json:"turn,omitempty"`  // set for a resolver whose answers rotate among regions
	Candidates []Candidate    `json:"candidates"`
	Warnings   []string       `json:"warnings,omitempty"` // problems in the routing rules that applied, or in the replay
	// Recorded takes the place of Told if the replay gave another plan than the one that was served.
	Recorded *Recorded `json:"recorded,omitempty"`
}

// Recorded is a decision as the journal has it.
type Recorded struct {
	At     time.Time `json:"at"`
	Region string    `json:"region"`
}

// Turn is a period during which a resolver gets the same answer. A resolver that sends no client subnet stands for many
// clients, so its answers rotate among regions from one period to the next.
type Turn struct {
	From    time.Time `json:"from"`
	Until   time.Time `json:"until"`
	Regions []string  `json:"regions"` // returned with equal priority
}

// Candidate is one region of an [Explanation], in failover order.
type Candidate struct {
	Region string  `json:"region"`
	State  string  `json:"state"`
	RTT    float64 `json:"rtt_ms"`
	// By is the source of RTT: "clients" (measured), "map" (estimated from distance) or "nothing" (the cell has no
	// location).
	By   string  `json:"rtt_by"`
	Wait float64 `json:"wait_ms"`
	// TTFT is the typical time to first token of the region's own prompts. Slowdown is what counts against the region
	// because it is slow for like requests. Regions are compared by RTT, Wait and Slowdown.
	TTFT     float64 `json:"ttft_ms,omitempty"`
	Slowdown float64 `json:"slowdown_ms,omitempty"`
	Failing  float64 `json:"failing,omitempty"` // as in [Model]
	Load     float64 `json:"load"`              // requests in the region when the plan was computed
	Slots    float64 `json:"capacity"`
	Target   float64 `json:"target,omitempty"` // load at which clients start to overflow; 0 if pinned or frozen
	Reason   string  `json:"reason"`
}
