package core

import "time"

// ProtocolVersion is the version of the status record that this code writes. Code at version N can
// read records of versions N-1 and N+1, because new versions only add fields.
const ProtocolVersion = 1

// StatusEvery is the agent's heartbeat interval. The status is sent even if
// unchanged, so the work is constant and directors can treat silence as
// failure.
const StatusEvery = 500 * time.Millisecond

// SecondHand is the minimum age assigned to a status that was relayed by a member outside the
// status's region. Such a status may be the last one of a dead region, and the age that the relay
// gives may be too low if its machine was suspended. No director treats a status five intervals old
// as a sign of life, so only direct contact proves that a region is alive.
const SecondHand = 5 * StatusEvery

// SlotsSource is the origin of a slot count, ordered from most to least
// certain.
type SlotsSource uint8

// Sources of a slot count.
const (
	SlotsConfigured SlotsSource = iota + 1 // set by the operator
	SlotsReported                          // reported by the pod
	SlotsLearned                           // estimated from latency under load
)

// String is the source's name in logs, metrics and the admin API.
func (s SlotsSource) String() string {
	switch s {
	case SlotsConfigured:
		return "configured"
	case SlotsReported:
		return "reported"
	case SlotsLearned:
		return "learned"
	default:
		return "unknown"
	}
}

// Status is an agent's report on its region. It is immutable once published.
// One agent's statuses are ordered by (Epoch, Version).
type Status struct {
	Agent     AgentID       `json:"Agent"`
	Region    RegionID      `json:"Region"`
	Epoch     uint64        `json:"Epoch"`   // increases with each start of the agent
	Version   uint64        `json:"Version"` // increases with each status within an epoch
	Protocol  uint32        `json:"Protocol"`
	Location  Location      `json:"Location"`
	Endpoints []Endpoint    `json:"Endpoints"`
	Models    []ModelStatus `json:"Models"`   // sorted by Name
	Draining  bool          `json:"Draining"` // an operator has drained the region
	// LastingDrain is set with Draining if the agent's settings ask for the drain. Such a region may disappear.
	LastingDrain bool `json:"LastingDrain,omitempty"`
	// Stopping is set while the agent shuts down. As in a drain it gets no new
	// clients, but its heartbeats are expected to end.
	Stopping bool `json:"Stopping"`
	// ConfigHash is a hash of the API keys and issuers in the agent's files.
	ConfigHash uint64 `json:"ConfigHash"`
	// Access describes the keys and routes in effect.
	Access Access `json:"Access,omitzero"`
	// TicketKey is the public key to which directors encrypt redirect tickets, which carry a
	// client's API key across an HTTP redirect. It is empty if the agent cannot decrypt tickets.
	TicketKey []byte `json:"TicketKey,omitempty"`
	// ExtraPaths are the paths that the gateway serves besides the built-in routes.
	ExtraPaths []string `json:"ExtraPaths,omitempty"`
	// Spills are the requests that this agent has sent to other regions and that are still running. They are reported for
	// operators; plans do not depend on them.
	Spills []Spill `json:"Spills,omitempty"`
	// Forwarded counts the requests for models that only other regions have. Its entries have only a name, Queued and
	// the counts of arrivals and failures. Plans do not depend on them.
	Forwarded []ModelStatus `json:"Forwarded,omitempty"`
	// Geographies are the labels in the agent's certificate. An agent that does not enforce them reports none.
	Geographies []string `json:"Geographies,omitempty"`
	// Restricted is set if the agent serves requests that only certain regions may take; see [SpillRow.Further].
	Restricted bool `json:"Restricted,omitempty"`
	// Roster identifies the list of LoRA adapters and idle models that the agent serves besides Models. It is empty if
	// there are none.
	Roster RosterID `json:"Roster,omitzero"`
}

// RosterID is the hash of a roster: a list of names that is sent only when it changes.
type RosterID [16]byte

// Access describes the API keys and model routes that an agent uses.
type Access struct {
	Changes  uint64 `json:"Changes"`  // digest of the operators' changes that the agent has applied
	Keys     uint64 `json:"Keys"`     // hash of the keys, pepper and issuers in effect
	Routes   uint64 `json:"Routes"`   // hash of the routes in effect
	Open     bool   `json:"Open"`     // the agent requires no keys
	Unusable uint32 `json:"Unusable"` // changes that the agent cannot read
	Unsaved  bool   `json:"Unsaved"`  // the agent could not save the changes
	// Audiences is a hash of the issuers' lists of audiences, which Keys leaves out.
	Audiences uint64 `json:"Audiences,omitempty"`
}

// Spill counts an agent's running spillover requests for one model in one other region.
type Spill struct {
	Model    ModelName `json:"Model"`
	To       RegionID  `json:"To"`
	InFlight uint32    `json:"InFlight"`
}

// Newer reports whether s supersedes old, a status from the same agent.
func (s *Status) Newer(old *Status) bool {
	if old == nil {
		return true
	}
	return s.Epoch > old.Epoch || s.Epoch == old.Epoch && s.Version > old.Version
}

// Model returns the status of a model, or nil if the agent does not report it.
func (s *Status) Model(name ModelName) *ModelStatus { return findModel(s.Models, name) }

func findModel(models []ModelStatus, name ModelName) *ModelStatus {
	for i := range models {
		if models[i].Name == name {
			return &models[i]
		}
	}
	return nil
}

// ModelStatus is one agent's view of one model's pool. Pods and slots cover the
// whole pool. Request counts cover only this agent, so they can be summed over
// a region's agents.
type ModelStatus struct {
	Name        ModelName   `json:"Name"`
	Host        string      `json:"Host"` // configured DNS label; empty means Name.Label()
	Fingerprint Fingerprint `json:"Fingerprint"`
	PoolID      uint64      `json:"PoolID"` // hash of the pods' IDs: two agents with one PoolID see the same pods
	Pods        PodCounts   `json:"Pods"`
	Slots       MilliSlots  `json:"Slots"` // total over the pods in rotation
	SlotsSource SlotsSource `json:"SlotsSource"`
	InFlight    uint32      `json:"InFlight"`    // this agent's requests on pods
	Queued      uint32      `json:"Queued"`      // this agent's requests waiting for a slot
	Wait        Micros      `json:"Wait"`        // expected queue time of a new request
	TTFT        Micros      `json:"TTFT"`        // recent time to first byte, excluding queue time
	Residence   Micros      `json:"Residence"`   // recent service time (how long a request holds a slot); 0 if unknown
	Arrivals    uint64      `json:"Arrivals"`    // at this agent, since it started
	Completions uint64      `json:"Completions"` // at this agent, since it started
	// Failures counts the requests that this agent rejected or failed to complete since it started.
	Failures uint64 `json:"Failures,omitempty"`
	// SpilledIn and SpilledInFailures are the parts of Arrivals and Failures that are counted elsewhere: other regions sent
	// them, or they went on to another model or a provider.
	SpilledIn         uint64 `json:"SpilledIn,omitempty"`
	SpilledInFailures uint64 `json:"SpilledInFailures,omitempty"`
	// KV is the mean KV cache utilization of the pods in rotation. It is valid only if HasKV is set.
	KV    Permille `json:"KV,omitempty"`
	HasKV bool     `json:"HasKV,omitempty"`
	// CacheHits of CacheQueries recent prompt tokens were in a prefix cache. Both are 0 if that is unknown. Only their ratio
	// has meaning for a region, because agents that scrape the same pods report the same tokens.
	CacheQueries uint64 `json:"CacheQueries,omitempty"`
	CacheHits    uint64 `json:"CacheHits,omitempty"`
	// CacheTokens is the size of the prefix caches of the pods in rotation, or 0 if it is unknown. ContextTokens estimates
	// what the active conversations of all the region's agents need of those caches, also between their turns.
	CacheTokens   uint64 `json:"CacheTokens,omitempty"`
	ContextTokens uint64 `json:"ContextTokens,omitempty"`
	// LowContextTokens is the part of ContextTokens that only conversations of low priority need.
	LowContextTokens uint64 `json:"LowContextTokens,omitempty"`
	// NewcomerTokens is the cache room needed by recent long prompts that may be the first turns of conversations. It is not part
	// of ContextTokens.
	NewcomerTokens uint64 `json:"NewcomerTokens,omitempty"`
	// CacheUnproven means that CacheTokens is a guess or unknown. The caches are then known to hold only ProvenCache tokens.
	CacheUnproven bool   `json:"CacheUnproven,omitempty"`
	ProvenCache   uint64 `json:"ProvenCache,omitempty"`
	// HeldBack counts this agent's requests that wait for room in a cache, which are not part of Queued. HoldsBack means that
	// the model's settings allow such waits.
	HeldBack  uint32 `json:"HeldBack,omitempty"`
	HoldsBack bool   `json:"HoldsBack,omitempty"`
	// Failing is the share of new requests that the agent sends to other regions because its pods fail or
	// stall them. It is [Whole] while they do, and falls to zero as the region recovers. It is one less than
	// Whole while the pods are only silent, and may be busy.
	Failing Permille `json:"Failing,omitempty"`
	// Crashed means that no pod takes requests, and that one has just died without notice.
	Crashed bool `json:"Crashed,omitempty"`
	// Speed is measured on whole requests, streamed or not, and StartSpeed on the first tokens of streams.
	Speed      Speed `json:"Speed,omitzero"`
	StartSpeed Speed `json:"StartSpeed,omitzero"`
	// AliasOf is the model whose pods the status of a route describes.
	AliasOf ModelName `json:"AliasOf,omitempty"`
	// LowInFlight and LowQueued are the parts of InFlight and Queued that have low priority. Directors move no clients for them.
	LowInFlight uint32 `json:"LowInFlight,omitempty"`
	LowQueued   uint32 `json:"LowQueued,omitempty"`
	// Reserves means that the agent has recently had requests above low priority, for which its region keeps slots free.
	Reserves bool `json:"Reserves,omitempty"`
	// Proven is the part of learned Slots that the pods have been seen to run at once. Unproven means that some pods have never
	// been full, so that the rest of Slots is a guess.
	Proven   MilliSlots `json:"Proven,omitempty"`
	Unproven bool       `json:"Unproven,omitempty"`
	// CanForward means that the agent sends each request to the region that will finish it soonest, and that most of the model's
	// requests can be sent to another region cheaply.
	CanForward bool `json:"Portable,omitempty"`
	// StickyShare is the share of its clients' load that a region with CanForward offers to forward itself. Directors then need
	// not move those clients, whose conversations would lose their caches.
	StickyShare Permille `json:"Anchor,omitempty"`
	// Conversing names a few client networks that have conversations in progress. Directors leave them in this region when they
	// move other clients because of load.
	Conversing NetworkTags `json:"Conversing,omitzero"`
	// Follows is set for an adapter or an idle model, whose entry is derived from that of the model named here. It is not
	// gossiped.
	Follows ModelName `json:"Follows,omitempty"`
}

// PodCounts counts a pool's pods by state.
type PodCounts struct {
	Ready    uint16 `json:"Ready"`
	Warming  uint16 `json:"Warming"`
	Ejected  uint16 `json:"Ejected"`
	Draining uint16 `json:"Draining"`
	Gone     uint16 `json:"Gone"`
}

// Taking is the number of pods that take new requests.
func (c PodCounts) Taking() int { return int(c.Ready) + int(c.Warming) }

// SpillRow is the spillover plan for one region and model: where its gateways
// send requests that they cannot serve, and what share of its clients should
// move elsewhere.
type SpillRow struct {
	Source  RegionID
	Model   ModelName
	Targets []SpillTarget // best first
	// Further continues Targets, for requests that may not use some of those. Its entries have no Endpoint. It is
	// empty unless an agent of the source has set [Status.Restricted], has queued requests of low priority, or
	// cannot serve the model.
	Further []SpillTarget `json:",omitempty"`
	// Lifetime is how long after its receipt this SpillRow may be used.
	Lifetime time.Duration
	// Leave is the share of the region's load that the plan now assigns
	// elsewhere. The gateway gracefully closes that share of client connections.
	Leave Permille
	// Rehome is the age range of the client connections that the gateway should gracefully close
	// because their clients now have a nearer region. It covers the connections opened while the
	// plan was sending those clients here.
	Rehome AgeRange
	// Diverted is the load that directors would send to this region if it had enough pods, but
	// send to other regions instead. It counts toward the region's autoscaling demand.
	Diverted MilliSlots
	// Failover is the capacity that this region needs so that the load still fits after the loss of any
	// one region. It is valid only if HasFailover is set.
	Failover    MilliSlots `json:",omitempty"`
	HasFailover bool       `json:",omitempty"`
	// FailoverContexts is like Failover, but in tokens of cache. It is 0 without conversations.
	FailoverContexts uint64 `json:",omitempty"`
	// Table is the hash of the routing table that the row was derived from.
	Table uint64
}

// AgeRange holds the ages from Min up to, but not including, Max. The zero value
// is empty.
type AgeRange struct{ Min, Max time.Duration }

// Contains reports whether age is in the range.
func (r AgeRange) Contains(age time.Duration) bool { return r.Min <= age && age < r.Max }

// SpillTarget is one region to which the source may spill over.
type SpillTarget struct {
	Region   RegionID
	Endpoint Endpoint
	// Budget is the load that the source may send to this target, in addition to
	// requests already in flight there when the row was computed.
	Budget MilliSlots
	// Status holds the target's pods, slots, requests, times and use of its caches. It is nil while the model is idle, and in
	// [SpillRow.Further]. The next two fields are set only with it.
	Status *ModelStatus `json:",omitempty"`
	// RTT is the round-trip time from the source.
	RTT Micros `json:",omitempty"`
	// IsHelper means that the source may send requests there merely to finish them sooner, and that they may wait in its queue.
	IsHelper bool `json:"Helps,omitempty"`
}

// MaxModels is the maximum number of models with an entry in a status. With 40-byte names such a status is
// about 40 KB, which fits in one gossip record.
const MaxModels = 256
