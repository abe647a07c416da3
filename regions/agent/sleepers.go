package agent

import (
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// awakeFor is how long a pod is still checked after its last request, so that its models and load are read.
	awakeFor = 2 * time.Second
	// wakingFor is how long a pod that has failed is checked after the last client has needed it.
	wakingFor = 30 * time.Second
	// firstWakingFor is how long a new pod is checked if it does not pass. It covers a cold start.
	firstWakingFor = 10 * time.Minute
)

// sleepPhase says which requests of the agent's own a pod gets.
type sleepPhase uint8

const (
	// asleep pods get none, and are presumed ready. A pod stays asleep while it holds its first requests without output,
	// because checks would time out during its cold start.
	asleep sleepPhase = iota
	waking            // it is new or has failed, and is checked until it passes
	awake             // it is in use, and gets all
)

// sleeper is the state of a pod that may sleep.
type sleeper struct {
	phase sleepPhase
	until time.Time // when it falls asleep
}

// demandOnPod is what clients want of a pod.
type demandOnPod struct {
	running bool // it has requests
	queued  bool // requests for its models are queued
}

// advance returns the state at the start of a round.
func (s sleeper) advance(now time.Time, d demandOnPod) sleeper {
	switch {
	case s.phase == awake && d.running:
		return s.afterOutput(now)
	case s.phase != awake && d.queued && !d.running:
		return s.wake(now)
	case now.Before(s.until):
		return s
	default:
		return sleeper{}
	}
}

// afterOutput returns the state of a pod that is serving.
func (sleeper) afterOutput(now time.Time) sleeper { return sleeper{awake, now.Add(awakeFor)} }

// wake returns the state of a pod that a client needs, but that may not be ready.
func (s sleeper) wake(now time.Time) sleeper {
	return sleeper{waking, slices.MaxFunc([]time.Time{s.until, now.Add(wakingFor)}, time.Time.Compare)}
}

// afterCheck returns the state after a round. Checks alone never prolong a phase.
func (s sleeper) afterCheck(now time.Time, passed bool) sleeper {
	switch {
	case s.phase == waking && passed:
		return s.afterOutput(now)
	case s.phase == awake && !passed:
		return s.wake(now)
	default:
		return s
	}
}

// sleepers holds the state of each pod. A nil *sleepers records nothing.
type sleepers struct {
	mu      sync.Mutex
	pods    map[core.PodID]sleeper
	unknown []core.PodID // those without models
}

// setPods replaces the pods. A new one is woken, to find its engine and models.
func (s *sleepers) setPods(now time.Time, pods []core.Pod) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.pods
	s.pods, s.unknown = make(map[core.PodID]sleeper, len(pods)), nil
	for _, p := range pods {
		state, known := last[p.ID]
		if !known {
			state = sleeper{waking, now.Add(firstWakingFor)}
		}
		s.pods[p.ID] = state
		if len(p.Models) == 0 {
			s.unknown = append(s.unknown, p.ID)
		}
	}
}

// wakeUnknown wakes the pods whose models are unknown.
func (s *sleepers) wakeUnknown(now time.Time) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range s.unknown {
		s.pods[id] = s.pods[id].wake(now)
	}
}

// record applies an event on the request path to a pod.
func (s *sleepers) record(now func() time.Time, id core.PodID, event func(sleeper, time.Time) sleeper) {
	if s != nil {
		s.update(id, func(state sleeper) sleeper { return event(state, now()) })
	}
}

func (s *sleepers) update(id core.PodID, change func(sleeper) sleeper) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if state, known := s.pods[id]; known {
		s.pods[id] = change(state)
	}
}

func (s *sleepers) phase(id core.PodID) sleepPhase {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pods[id].phase
}
