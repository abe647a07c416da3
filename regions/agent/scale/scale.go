// Package scale computes a region's demand in slots. An autoscaler divides it
// by the slots per pod to get a replica count.
//
// Demand is a total for the region. A per-pod figure would change with the replica count, and so
// feed the autoscaler's output back into its input. A region without pods still has demand, from
// diverted, spilled, queued and refused requests. Unknown demand is an error rather than zero, so that a
// stuck agent does not scale its region down.
package scale

import (
	"errors"
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
)

// MaxAge is the maximum age of [Facts]: ten status intervals, or 5 s. Ten missed updates mean that
// the agent is stuck, not slow. MaxAge is shorter than the Kubernetes autoscaler's 15 s period, so
// the autoscaler reads stale demand at most once.
const MaxAge = 10 * core.StatusEvery

// The errors of [Demand].
var (
	ErrUnknown = errors.New("demand is not known yet")
	ErrStale   = errors.New("demand is out of date")
)

// Facts is a snapshot of one agent's request counts.
type Facts struct {
	// At is the time of the snapshot.
	At time.Time
	// Complete is true once every discovery source has reported. Until then, a
	// new agent would mistake missing data for zero demand.
	Complete bool
	Models   []Model

	started time.Time // the time of the agent's first snapshot
}

// Model holds one agent's request counts for one model.
type Model struct {
	Name core.ModelName
	// InFlight and Queued count the requests running and waiting in this region,
	// from any origin.
	InFlight, Queued uint32
	// Refused counts requests recently rejected because they could not be
	// queued.
	Refused uint32
	// SpilledOut is the load that this agent has in flight in other regions and at hosted providers.
	SpilledOut core.MilliSlots
	// Low is the part of InFlight and Queued that has low priority, and LowSpilledOut that of SpilledOut.
	Low           uint32
	LowSpilledOut core.MilliSlots
	// Diverted is this agent's share of the load that directors send to other
	// regions because this one has too few pods.
	Diverted core.MilliSlots
	// SpilledIn is how many of InFlight and Queued came from another region's
	// gateway. Those requests count as demand like any other.
	SpilledIn uint32
	// PodSlots is how many requests fit in one pod, and ConfiguredSlots is the operator's maximum.
	// Each is zero if unknown.
	PodSlots, ConfiguredSlots core.MilliSlots
	// Failover is the capacity that the whole region needs so that the loss of any one region still
	// fits. It comes from the directors, and is valid only if HasFailover is set.
	Failover    core.MilliSlots
	HasFailover bool

	backlog backlog
	use     use
	// mayBeInUse means that the model may have had a request shortly before the agent started.
	mayBeInUse bool
	// contexts is the slots of the pods in [Traffic.ContextPods], and lowContexts the part of low priority.
	contexts, lowContexts core.MilliSlots
	// largestPod is the most that a pod has counted for since its size was last known.
	largestPod core.MilliSlots
	// podCache is the tokens in one pod's cache, or 0 if that is unknown. failoverContexts is like Failover, in tokens.
	podCache, failoverContexts uint64
}

// Slots is the demand for one model.
type Slots struct {
	Model  core.ModelName
	Demand core.MilliSlots
}

// Demand returns the slots per model that the region needs: its running, queued and recently refused
// requests, plus the load that other regions carry for it.
//
// Load that one region carries for another counts in both. The first needs the pods now, and for as
// long as the second cannot get any. Once the second has scaled up, the load returns to it and the first
// scales down again.
//
// A backlog counts as the slots that clear it in two minutes. The demand is at least the slots of the pods whose caches
// hold the active conversations, and is above zero for [InUseFor] after any request.
//
// A request normally counts as one slot. If pods become full before all their configured slots are
// in use, it counts as proportionally more, so that dividing by the configured slots still gives
// the pods needed.
//
// Each agent reports its own share. Their sum is the region's demand.
func Demand(f *Facts, now time.Time) ([]Slots, error) {
	if f == nil || !f.Complete {
		return nil, ErrUnknown
	}
	// A clock step in either direction makes the age unreliable.
	if age := now.Sub(f.At).Abs(); age > MaxAge {
		return nil, fmt.Errorf("%w: it was measured %v ago, and the maximum age is %v", ErrStale, age, MaxAge)
	}
	out := make([]Slots, 0, len(f.Models))
	for _, m := range f.Models {
		out = append(out, Slots{m.Name, max(m.demand(), m.least())})
	}
	return out, nil
}

// firstPod is the demand in pods while a pod's capacity is unknown. It makes an autoscaler whose target
// is between 0.5 and 1 start exactly one pod, whose capacity then sizes the rest.
const firstPod = 0.5

// PodsOrFirst returns how many pods the model's demand would fill. In a region that has not had a pod yet, that is zero
// without demand, and otherwise enough to start one pod. Like [Demand], it is above zero while the model is in use.
func (m *Model) PodsOrFirst() float64 {
	return max(m.podsOrFirst(m.requests()), float64(m.least())/float64(core.Slots(1)))
}

// LowPods returns the part of [Model.PodsOrFirst] that is due to requests of low priority.
func (m *Model) LowPods() float64 {
	others := m.requestsHere(int(m.Low)) + max(0, m.SpilledOut-m.LowSpilledOut, m.Diverted)
	return m.podsOrFirst(m.requests()) - m.podsOrFirst(max(others, m.contexts-m.lowContexts))
}

// FailoverPods converts [Model.Failover] to pods as [Model.PodsOrFirst] does for demand. The result is at least the pods whose caches
// hold the region's conversations after that loss. It returns false if the figure is unknown.
//
// Each added pod gets less load, and so proves less. An unproven size therefore does not shrink, or the figure would rise
// with the pods that follow it.
func (m *Model) FailoverPods() (float64, bool) {
	sized := Model{PodSlots: max(m.PodSlots, m.largestPod)}
	byCache := float64(m.failoverContexts) / (regionloss.UsableCache * float64(max(1, m.podCache)))
	return max(sized.podsOrFirst(m.Failover), byCache), m.HasFailover
}

func (m *Model) podsOrFirst(load core.MilliSlots) float64 {
	if m.PodSlots <= 0 && load > 0 {
		return firstPod
	}
	return float64(load) / float64(max(1, m.PodSlots))
}

// demand returns a model's requests in units of configured slots.
func (m *Model) demand() core.MilliSlots {
	if m.PodSlots <= 0 || m.ConfiguredSlots <= m.PodSlots {
		return m.requests()
	}
	return core.MilliSlots(int64(m.requests()) * int64(m.ConfiguredSlots) / int64(m.PodSlots))
}

// requests totals a model's requests. Directors measure Diverted by where clients are, so it includes the
// requests that still arrive here and are spilled out. Adding the two would count those twice.
func (m *Model) requests() core.MilliSlots {
	return max(m.requestsHere(0)+max(0, m.SpilledOut, m.Diverted), m.contexts)
}

// requestsHere returns the demand of the requests in this region, but for so many.
func (m *Model) requestsHere(without int) core.MilliSlots {
	return m.backlog.demand(int(m.InFlight)+int(m.Queued)-without) + core.Slots(int(m.Refused))
}
