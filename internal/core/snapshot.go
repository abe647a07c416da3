package core

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sort"
	"time"
)

// Report is an agent's latest status and the time it was received.
type Report struct {
	Status *Status `json:"Status"`
	// Heard is the time of receipt by the local clock. For a relayed record it
	// is backdated by the record's age, so relaying cannot make a record look
	// fresher.
	Heard time.Time `json:"Heard"`
	// Said is when the agent last sent a status unprompted, as opposed to
	// answering a status probe. It is zero if it never has.
	Said time.Time `json:"Said"`
}

// Age returns the report's age at now. It is never negative.
func (r Report) Age(now time.Time) time.Duration { return max(0, now.Sub(r.Heard)) }

// Snapshot holds the latest report of every known agent, sorted by region and
// agent. It is immutable. Create it with [NewSnapshot].
type Snapshot struct {
	Reports []Report `json:"Reports"`
	merged  []Region
}

// NewSnapshot sorts and merges reports. It takes ownership of the slice.
func NewSnapshot(reports []Report) Snapshot {
	slices.SortFunc(reports, func(a, b Report) int {
		return cmp.Or(cmp.Compare(a.Status.Region, b.Status.Region), cmp.Compare(a.Status.Agent, b.Status.Agent))
	})
	s := Snapshot{Reports: reports}
	s.merged = s.merge()
	return s
}

// Region is the merged status of a region's agents.
type Region struct {
	// Forwarded sums [Status.Forwarded] for the models that none of the region's agents lists.
	Forwarded []ModelStatus `json:"Forwarded,omitempty"`

	ID        RegionID
	Location  Location
	Endpoints []Endpoint
	Draining  bool      // drained by an operator
	Stopping  bool      // all live agents are shutting down
	Heard     time.Time // latest Report.Heard of its agents
	Said      time.Time // latest Report.Said of its agents
	Models    []ModelStatus
	// Geographies are the labels that all live agents report, since any of them may get a request.
	Geographies []string `json:",omitempty"`
	Restricted  bool     `json:",omitempty"` // a live agent has set Status.Restricted
	// LastingDrain is set with Draining if a live agent has set Status.LastingDrain.
	LastingDrain bool `json:",omitempty"`
}

// RemovedAfter is how long a region with a lasting drain is silent before it counts as removed.
const RemovedAfter = 24 * time.Hour

// WithoutRemoved returns s without the regions that count as removed at now. Such a region returns with its next status.
func (s Snapshot) WithoutRemoved(now time.Time) Snapshot {
	isRemoved := func(r Region) bool { return r.LastingDrain && now.Sub(r.Heard) > RemovedAfter }
	if !slices.ContainsFunc(s.merged, isRemoved) {
		return s
	}
	return Snapshot{
		Reports: slices.DeleteFunc(slices.Clone(s.Reports), func(r Report) bool { return isRemoved(*s.Region(r.Status.Region)) }),
		merged:  slices.DeleteFunc(slices.Clone(s.merged), isRemoved),
	}
}

// Model returns the merged status of a model, or nil if no agent reports it.
func (r *Region) Model(name ModelName) *ModelStatus { return findModel(r.Models, name) }

// agentTimeout is how far an agent's report may lag its region's latest report
// and still count toward the region's load. After ten missed reports the agent
// and its requests are presumed dead; surviving agents still report the pods.
const agentTimeout = 5 * time.Second

// Agents returns, in order, the agents of a region that reported within 5 s of
// now.
func (s Snapshot) Agents(region RegionID, now time.Time) []AgentID {
	var out []AgentID
	for _, r := range s.Reports {
		if r.Status.Region == region && r.Age(now) <= agentTimeout {
			out = append(out, r.Status.Agent)
		}
	}
	return out
}

// Regions returns the merged status of each region, sorted by ID. The slice is
// shared and must not be modified.
//
// Agents of a region watch the same pods, so slots and pod counts come from the
// agent that reports the most slots. In-flight, queued and cumulative counts
// are summed. If no live agent accepts new clients, the region is Draining if
// any of them is drained, and otherwise Stopping.
func (s Snapshot) Regions() []Region { return s.merged }

// Region returns the merged status of one region, or nil if it is unknown. It must not be modified.
func (s Snapshot) Region(id RegionID) *Region {
	i := sort.Search(len(s.merged), func(i int) bool { return s.merged[i].ID >= id })
	if i < len(s.merged) && s.merged[i].ID == id {
		return &s.merged[i]
	}
	return nil
}

func (s Snapshot) merge() []Region {
	var out []Region
	for i := 0; i < len(s.Reports); {
		j := i + 1
		for j < len(s.Reports) && s.Reports[j].Status.Region == s.Reports[i].Status.Region {
			j++
		}
		out = append(out, mergeRegion(s.Reports[i:j]))
		i = j
	}
	return out
}

func mergeRegion(reports []Report) Region {
	newest := slices.MaxFunc(reports, func(a, b Report) int { return a.Heard.Compare(b.Heard) })
	out := Region{
		ID: newest.Status.Region, Location: newest.Status.Location,
		Endpoints: newest.Status.Endpoints, Heard: newest.Heard, Geographies: slices.Clone(newest.Status.Geographies),
	}
	out.Said = slices.MaxFunc(reports, func(a, b Report) int { return a.Said.Compare(b.Said) }).Said
	takes, drains, lasts := false, false, false
	models := map[ModelName]ModelStatus{}
	for _, r := range reports {
		if newest.Heard.Sub(r.Heard) > agentTimeout {
			continue
		}
		takes = takes || !r.Status.Draining && !r.Status.Stopping
		drains = drains || r.Status.Draining
		lasts = lasts || r.Status.LastingDrain
		out.Restricted = out.Restricted || r.Status.Restricted
		out.Geographies = slices.DeleteFunc(out.Geographies, func(label string) bool { return !slices.Contains(r.Status.Geographies, label) })
		for _, m := range r.Status.Models {
			if old, ok := models[m.Name]; ok {
				m = mergeModel(old, m)
			}
			models[m.Name] = m
		}
		for _, m := range r.Status.Forwarded {
			if i := slices.IndexFunc(out.Forwarded, func(x ModelStatus) bool { return x.Name == m.Name }); i >= 0 {
				out.Forwarded[i] = mergeModel(out.Forwarded[i], m)
			} else {
				out.Forwarded = append(out.Forwarded, m)
			}
		}
	}
	out.Forwarded = slices.DeleteFunc(out.Forwarded, func(m ModelStatus) bool { return models[m.Name].Name != "" })
	out.Draining, out.Stopping = !takes && drains, !takes && !drains
	out.LastingDrain = out.Draining && lasts
	out.Models = slices.SortedFunc(maps.Values(models), func(a, b ModelStatus) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// mergeModel combines two agents' statuses for one model. On equal slot counts
// the higher PoolID wins, so that the order of agents does not matter.
func mergeModel(a, b ModelStatus) ModelStatus {
	if b.Slots > a.Slots || b.Slots == a.Slots && b.PoolID > a.PoolID {
		a, b = b, a
	}
	a.InFlight = saturatingAdd(a.InFlight, b.InFlight)
	a.Queued = saturatingAdd(a.Queued, b.Queued)
	a.LowInFlight = saturatingAdd(a.LowInFlight, b.LowInFlight)
	a.LowQueued = saturatingAdd(a.LowQueued, b.LowQueued)
	a.Reserves = a.Reserves || b.Reserves
	a.Proven, a.Unproven = max(a.Proven, b.Proven), a.Unproven || b.Unproven
	a.Arrivals += b.Arrivals
	a.Completions += b.Completions
	a.Failures += b.Failures
	a.SpilledIn += b.SpilledIn
	a.SpilledInFailures += b.SpilledInFailures
	a.CacheQueries += b.CacheQueries
	a.CacheHits += b.CacheHits
	a.mergeCacheSize(&b)
	a.ContextTokens = max(a.ContextTokens, b.ContextTokens) // an agent that has just started knows of fewer conversations
	a.LowContextTokens = max(a.LowContextTokens, b.LowContextTokens)
	a.NewcomerTokens = max(a.NewcomerTokens, b.NewcomerTokens)
	a.HeldBack = saturatingAdd(a.HeldBack, b.HeldBack)
	a.HoldsBack = a.HoldsBack && b.HoldsBack
	a.CanForward = a.CanForward && b.CanForward
	a.StickyShare = max(a.StickyShare, b.StickyShare)
	tags := slices.Concat(a.Conversing.All(), b.Conversing.All())
	a.Conversing = NetworkTags{}
	for _, tag := range slices.Sorted(slices.Values(tags)) { // so that the order of agents does not matter
		a.Conversing.Add(tag)
	}
	a.KV, a.HasKV = max(a.KV, b.KV), a.HasKV || b.HasKV
	a.Wait = max(a.Wait, b.Wait)
	a.TTFT = max(a.TTFT, b.TTFT)
	a.Residence = max(a.Residence, b.Residence)
	a.Failing = max(a.Failing, b.Failing)
	a.Crashed = (a.Crashed || b.Crashed) && a.Pods.Taking() == 0
	a.Speed = a.Speed.faster(b.Speed) // a region is slow only if all its agents find it so
	a.StartSpeed = a.StartSpeed.faster(b.StartSpeed)
	return a
}

// mergeCacheSize takes the size of the caches from the agent that has proven more of it. An agent that has just started has only
// the engines' figure.
func (m *ModelStatus) mergeCacheSize(other *ModelStatus) {
	proof := func(s *ModelStatus) uint64 {
		if s.CacheUnproven {
			return s.ProvenCache + 1 // which ranks before an agent that reports no proof
		}
		return s.ProvenCache
	}
	if cmp.Or(cmp.Compare(proof(other), proof(m)), cmp.Compare(other.CacheTokens, m.CacheTokens)) > 0 {
		m.CacheTokens = other.CacheTokens
		m.CacheUnproven = other.CacheUnproven
		m.ProvenCache = other.ProvenCache
	}
}

// saturatingAdd returns a + b, or the maximum uint32 if the sum overflows. Wrapping around would
// make the busiest region look idle.
func saturatingAdd(a, b uint32) uint32 {
	if sum := a + b; sum >= a {
		return sum
	}
	return math.MaxUint32
}
