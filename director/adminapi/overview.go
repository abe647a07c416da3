package adminapi

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
)

// Overview is the response to GET /api/v1/overview, and the data of each event of GET /api/v1/stream.
type Overview struct {
	Director string    `json:"director"` // name of the responding director
	Zone     string    `json:"zone"`
	Time     time.Time `json:"time"`    // when the overview was built, by the director's clock
	Planned  time.Time `json:"planned"` // when the current plan was computed
	// Standalone is set if an agent outside any fleet responds. It is the only region, and has no plan.
	Standalone bool `json:"standalone,omitempty"`
	// Gateway is the URL on which such an agent listens for clients.
	Gateway string `json:"gateway,omitempty"`
	// Demo is set if the director is part of rhumb demo and serves POST /api/v1/demo.
	Demo      bool             `json:"demo,omitempty"`
	Attention []Finding        `json:"attention"` // most harmful first
	Regions   []Region         `json:"regions"`
	Models    []Traffic        `json:"models"`
	Overrides []ActiveOverride `json:"overrides"`
	// Aliases maps the names in Models that have no pods of their own to their model, or to the largest target of a split.
	Aliases map[string]string `json:"aliases,omitempty"`
	// Retired lists the models that operators have retired within 31 days. They appear nowhere else.
	Retired []RetiredModel `json:"retired,omitempty"`
	// Providers has each agent's view of each model at a hosted provider, from a few seconds ago.
	Providers []backends.Backend `json:"providers,omitempty"`
	// LeftOut has each agent's pods that get no requests, with the reason, from a few seconds ago.
	LeftOut []backends.LeftOut `json:"left_out,omitempty"`
	// Busy has the keys that hold and wait for each model that is full in a region, from a few seconds ago.
	Busy []overload.Busy `json:"busy,omitempty"`
	// Members are the daemons, with their versions. Their problems are also in Attention.
	Members []diagnostics.Member `json:"members,omitempty"`
	// NameServers are those of the zone, as this director serves it.
	NameServers []NameServer `json:"name_servers,omitempty"`
	// Resilience is computed in the background while clients read the overview. It is absent until the first result is
	// ready.
	Resilience *Resilience `json:"resilience,omitempty"`
	// LastEvent is the ID of the newest event, so that a client can tell when to read /api/v1/events again.
	LastEvent uint64 `json:"last_event"`
}

// RetiredModel is a model that directors and agents ignore at an operator's request.
type RetiredModel struct {
	Model   string    `json:"model"`
	Owner   string    `json:"owner"`
	Reason  string    `json:"reason"`
	Since   time.Time `json:"since"`
	Expires time.Time `json:"expires"`
	// Regions still have the model in their configuration or on their pods, so it would return there at Expires.
	Regions []string `json:"regions,omitempty"`
}

// NameServer is an NS record of the zone.
type NameServer struct {
	Name      string   `json:"name"`
	Addresses []string `json:"addresses,omitempty"` // absent for a name outside the zone
}

// Severity is "critical" (clients are affected or a region is lost), "warning" or "info".
type Severity string

// The severities, most severe first.
const (
	Critical Severity = "critical"
	Warning  Severity = "warning"
	Info     Severity = "info"
)

// Finding is something that needs an operator's attention. Its texts put names in backticks.
type Finding struct {
	Severity Severity `json:"severity"`
	Region   string   `json:"region,omitempty"`
	Model    string   `json:"model,omitempty"`
	Title    string   `json:"title"`
	Detail   string   `json:"detail,omitempty"` // one or more lines
	// Kind names the class of the problem, such as "region-lost" or "pods-down".
	Kind string `json:"kind,omitempty"`
	// Since is when the problem began or, if the director cannot know that, when it first saw the problem.
	Since   time.Time `json:"since,omitzero"`
	Rate    float64   `json:"requests_per_second,omitempty"` // of the model or region concerned
	Runbook string    `json:"runbook,omitempty"`             // URL of the runbook's entry
}

// Traffic describes one model's load and where the plan sends its clients.
type Traffic struct {
	Model string `json:"model"`
	// Unavailable is set if no region that accepts new clients has a pod for the model.
	Unavailable bool     `json:"unavailable,omitempty"`
	Capacity    float64  `json:"capacity"`                    // slots in the regions that accept new clients
	Load        float64  `json:"load"`                        // running and queued requests in all regions that report
	Rate        float64  `json:"requests_per_second"`         // from clients; a request that spills over counts once
	Errors      float64  `json:"errors_per_second,omitempty"` // the part of Rate that was rejected or failed
	Regions     []Supply `json:"regions"`
	Flows       []Flow   `json:"flows"` // the largest only, in descending order
	Moves       []Move   `json:"moves"` // in descending order
	// Estimated is set if no recent request came from a known location, so that Flows and Moves weigh clients by
	// population.
	Estimated bool `json:"estimated,omitempty"`
	// Unlisted is set if no region lists the model, because it was removed from their configuration or pods. That is
	// an outage only if Missed is set too, which means that clients were using the model at the time.
	Unlisted bool `json:"unlisted,omitempty"`
	Missed   bool `json:"missed,omitempty"`
}

// Flow is the traffic that the plan sends from a cell (a country, city or network of clients) to a region.
type Flow struct {
	Cell     string  `json:"cell"`
	Lat      float64 `json:"lat"`
	Lon      float64 `json:"lon"`
	Region   string  `json:"region"`
	Share    float64 `json:"share"`              // fraction of the model's requests, 0 to 1
	Rerouted bool    `json:"rerouted,omitempty"` // another region with the model is nearer to the cell
}

// Move is the traffic that is nearest to one region but that the plan sends to another.
type Move struct {
	From  string  `json:"from"`
	To    string  `json:"to"`
	Share float64 `json:"share"` // fraction of the model's requests, 0 to 1
}

// ActiveOverride is an operator's override that is in effect.
type ActiveOverride struct {
	Action      string    `json:"action"` // "drain", "weight", "pin" or "freeze"
	Region      string    `json:"region,omitempty"`
	Description string    `json:"description"` // as the rhumb command's arguments, such as "weight eu-west 50%"
	Owner       string    `json:"owner"`
	Reason      string    `json:"reason"`
	Expires     time.Time `json:"expires"`
}

// Resilience reports whether each model would survive the loss of any one region at its recorded peak. The worst
// result comes first.
type Resilience struct {
	Planned time.Time         `json:"planned"` // time of the plan whose load was used
	Models  []ModelResilience `json:"models"`
}

// ModelResilience is the result of planning one model without each of its regions in turn.
type ModelResilience struct {
	Model    string `json:"model"`
	Survives bool   `json:"survives"`
	// Needs lists the regions whose loss the model would not survive. It leaves out those for which that is unproven.
	Needs []string `json:"needs,omitempty"`
	// Worst is the loss with the worst outcome. It is absent if the model is already unavailable.
	Worst *Loss `json:"worst,omitempty"`
}

// Loss is the predicted effect on one model of losing or draining one region.
type Loss struct {
	Region string `json:"region"`
	// Survives is set if the model and all its hosts keep a region, and those regions have proven that they can carry the peak.
	Survives bool `json:"survives"`
	// Unproven is set if the pods have shown neither that they can carry the load nor that they cannot. It says how to find out,
	// or why nothing can. Commands are the shell commands that do so.
	Unproven string   `json:"unproven,omitempty"`
	Commands []string `json:"commands,omitempty"`
	// Unavailable is set if no region with pods would be left for the model, or for a host that restricts its regions.
	Unavailable bool    `json:"unavailable,omitempty"`
	Load        float64 `json:"load"`     // present load in all regions, as planned
	Capacity    float64 `json:"capacity"` // slots left
	// AddPods is the number of pods that would prevent the overload or outage, and AddIn is the region where they would
	// help most. AddIn is absent if the model needs a region that it does not have yet.
	AddPods int    `json:"add_pods,omitempty"`
	AddIn   string `json:"add_in,omitempty"`
	// Reason is the main reason for the verdict. Basis names the load that it is for. Both are absent if Unavailable is set.
	Reason string `json:"reason,omitempty"`
	Basis  string `json:"basis,omitempty"`
}

// WhatIf is the response to GET /api/v1/whatif: the plan that would apply without one region.
type WhatIf struct {
	Region  string    `json:"region"`
	Planned time.Time `json:"planned"` // time of the plan whose load was used
	// Strains are the warnings of the pre-flight check. If there are any, rhumb drain requires --force.
	Strains []string      `json:"strains"`
	Models  []ModelWhatIf `json:"models"` // the models that the region has
}

// ModelWhatIf is the part of a [WhatIf] for one model.
type ModelWhatIf struct {
	Model   string  `json:"model"`
	Loss    Loss    `json:"loss"`
	Regions []Shift `json:"regions"`
	Flows   []Flow  `json:"flows"`
	Moves   []Move  `json:"moves"`
}

// Shift is a region's planned load with and without the region of a [WhatIf].
type Shift struct {
	Region     string  `json:"region"`
	Capacity   float64 `json:"capacity"` // 0 if the region would accept no new clients
	Before     float64 `json:"before"`
	After      float64 `json:"after"`
	Overloaded bool    `json:"overloaded,omitempty"`
}

// History is the response to GET /api/v1/history: the last hour of one model in one region. A sum of
// several has no slots, TTFT or KV cache use.
type History struct {
	Step   float64 `json:"step_ms"` // the period that each sample covers
	Points []Point `json:"points"`  // oldest first; periods in which the region did not report are left out
}

// Point holds the means of one period of a [History].
type Point struct {
	Time     time.Time `json:"time"` // start of the period
	Slots    float32   `json:"slots"`
	InFlight float32   `json:"in_flight"`
	Queued   float32   `json:"queued"`
	TTFT     float32   `json:"ttft_ms,omitempty"`
	KV       *float32  `json:"kv_cache,omitempty"`
	Rate     float32   `json:"requests_per_second"`
	Errors   float32   `json:"errors_per_second"`
	// ClientTTFT includes queue time, which TTFT does not.
	ClientTTFT float32 `json:"client_ttft_ms,omitempty"`
}

// Event is an element of the response to GET /api/v1/events.
type Event struct {
	ID       uint64    `json:"id"` // increases with each event, and restarts with the director
	Time     time.Time `json:"time"`
	Kind     string    `json:"kind"` // "region", "pods", "override" or "config"
	Severity Severity  `json:"severity"`
	Region   string    `json:"region,omitempty"`
	Title    string    `json:"title"`
	Detail   string    `json:"detail,omitempty"`
}

// DemoAction is the request and response body of POST /api/v1/demo.
type DemoAction struct {
	Action string `json:"action"` // "lose", "drain" or "heal", as in rhumb demo
	Region string `json:"region"`
}
