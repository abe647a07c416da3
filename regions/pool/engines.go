package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Several models of a Triton pod may run on one engine, as an ensemble and a BLS model do on TensorRT-LLM. Each has
// the engine's slots, and the requests of all of them fill those slots.

// linkEngines sets the sharers of each of the pod's backends.
func (p *pod) linkEngines() {
	byEngine := map[regions.ModelName][]*backend{}
	for _, s := range p.backends {
		s.sharers = nil
		if s.facts.Engine != "" {
			s.link(byEngine[s.facts.Engine])
			byEngine[s.facts.Engine] = append(byEngine[s.facts.Engine], s)
		}
	}
}

// relinkLocked updates the sharers of a backend whose engine has changed.
func (p *Pool) relinkLocked(s *backend) {
	p.wakeLocked(s)
	s.unlink()
	if i := slices.IndexFunc(s.pod.backends, func(other *backend) bool { return other != s && s.sharesEngineWith(other) }); i >= 0 {
		p.wakeLocked(s.pod.backends[i])
		s.link(s.pod.backends[i:])
	}
}

// link makes s and those of the others that share its engine sharers of each other.
func (s *backend) link(others []*backend) {
	for _, other := range others {
		if other != s && s.sharesEngineWith(other) {
			s.sharers, other.sharers = append(s.sharers, other), append(other.sharers, s)
		}
	}
}

// unlink undoes link.
func (s *backend) unlink() {
	for _, other := range s.sharers {
		other.sharers = slices.DeleteFunc(other.sharers, func(sharer *backend) bool { return sharer == s })
	}
	s.sharers = nil
}

// sharesEngineWith reports whether two models use the same slots. Slots that the operator gives a model are its own.
func (s *backend) sharesEngineWith(other *backend) bool {
	return s.facts.Engine != "" && s.facts.Engine == other.facts.Engine && s.configured <= 0 && other.configured <= 0
}

// sharedLoad returns the requests that all agents have on the backend's engine for other models.
func (s *backend) sharedLoad(now time.Time) (load int) {
	if s.resting {
		return 0
	}
	for _, other := range s.sharers {
		load += other.inFlight + other.reportedByPeers(now)
	}
	return load
}

// ownLoad returns the requests that this agent has on the backend's engine.
func (s *backend) ownLoad() int {
	load := s.inFlight
	for _, other := range s.sharers {
		load += other.inFlight
	}
	return load
}

// standsForEngine reports whether this backend counts for its engine in a sum over the pod's models. That is the first
// by name, preferring those in rotation.
func (s *backend) standsForEngine() bool {
	for _, other := range s.sharers {
		precedes := other.model.name < s.model.name
		if takes := other.state().Takes(); takes != s.state().Takes() {
			precedes = takes
		}
		if precedes {
			return false
		}
	}
	return true
}
