package scale

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Traffic holds an agent's per-model counts that are not part of its status. See [Model] for their meaning.
type Traffic struct {
	Refused, SpilledIn   map[core.ModelName]int
	SpilledOut, Diverted map[core.ModelName]core.MilliSlots
	LowSpilledOut        map[core.ModelName]core.MilliSlots
	// Failover lacks the models whose figure is unknown.
	Failover map[core.ModelName]core.MilliSlots
	// FailoverContexts, if not nil, returns [core.SpillRow.FailoverContexts].
	FailoverContexts func(time.Time, core.ModelName) uint64
	// PodSize returns [Model.PodSlots] and [Model.ConfiguredSlots].
	PodSize func(core.ModelName) (fitting, configured core.MilliSlots)
	// ContextPods, if not nil, returns the pods whose caches the agent's active conversations would fill, and the part of
	// them that has low priority.
	ContextPods func(core.ModelName) (pods, low float64)
	// Unwanted lists the models whose demand ends as soon as they are no longer listed.
	Unwanted []core.ModelName
	// Previous is the agent's last result of [NewFacts], or nil.
	Previous *Facts
}

// NewFacts returns the facts for the given models. It ignores traffic for other models, since more local pods
// would not serve it.
func NewFacts(now time.Time, complete bool, models []core.ModelStatus, t Traffic) *Facts {
	f := &Facts{At: now, Complete: complete}
	f.Models = slices.Grow(f.Models, len(models))
	largest := map[core.ModelName]core.MilliSlots{}
	cacheSizes := map[core.ModelName]uint64{}
	if t.Previous != nil {
		for _, m := range t.Previous.Models {
			largest[m.Name] = m.largestPod
			if m.podCache > 0 {
				cacheSizes[m.Name] = m.podCache
			}
		}
	}
	for _, m := range models {
		fitting, configured := t.PodSize(m.Name)
		failover, hasFailover := t.Failover[m.Name]
		var contextPods, lowContextPods float64
		if t.ContextPods != nil {
			contextPods, lowContextPods = t.ContextPods(m.Name)
		}
		podCache := cacheSizes[m.Name]
		if pods := m.Pods.Taking(); pods > 0 {
			podCache = m.CacheTokens / uint64(pods)
		}
		var failoverContexts uint64
		if t.FailoverContexts != nil && podCache > 0 {
			failoverContexts = t.FailoverContexts(now, m.Name)
		}
		f.Models = append(f.Models, Model{
			Name: m.Name, InFlight: m.InFlight, Queued: m.Queued + m.HeldBack,
			Refused: uint32(t.Refused[m.Name]), SpilledOut: t.SpilledOut[m.Name], SpilledIn: uint32(max(0, t.SpilledIn[m.Name])),
			Diverted: t.Diverted[m.Name], PodSlots: fitting, ConfiguredSlots: configured,
			Low: m.LowInFlight + m.LowQueued, LowSpilledOut: t.LowSpilledOut[m.Name],
			Failover: failover, HasFailover: hasFailover,
			contexts:    core.MilliSlots(contextPods * float64(fitting)),
			lowContexts: core.MilliSlots(lowContextPods * float64(fitting)),
			backlog:     backlogOf(&m), largestPod: largestPod(&m, fitting, largest[m.Name]),
			podCache: podCache, failoverContexts: failoverContexts,
		})
	}
	f.noteUse(models, t.Previous, t.Unwanted)
	return f
}

// largestPod returns the next value of that field of [Model]. Pods that have run nothing begin with their first guess.
func largestPod(m *core.ModelStatus, fitting, before core.MilliSlots) core.MilliSlots {
	const firstGuess = 8
	switch pods := core.MilliSlots(m.Pods.Taking()); {
	case pods == 0:
		return before
	case m.Unproven:
		return max(m.Proven/pods, cmp.Or(before, min(m.Slots/pods, core.Slots(firstGuess))))
	default:
		return fitting
	}
}
