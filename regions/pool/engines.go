package pool

import "time"

// Several models of a Triton pod may run on one engine, as an ensemble and a BLS model do on TensorRT-LLM. Each has
// the engine's slots, and the requests of all of them fill those slots.

// linkEngines sets the sharers of each of the pod's backends.
func (p *pod) linkEngines() {
	for _, s := range p.backends {
		s.sharers = nil
		for _, other := range p.backends {
			if other != s && s.sharesEngineWith(other) {
				s.sharers = append(s.sharers, other)
			}
		}
	}
}

// sharesEngineWith reports whether two models use the same slots. Slots that the operator gives a model are its own.
func (s *backend) sharesEngineWith(other *backend) bool {
	return s.facts.Engine != "" && s.facts.Engine == other.facts.Engine && s.configured <= 0 && other.configured <= 0
}

// sharedLoad returns the requests that all agents have on the backend's engine for other models.
func (s *backend) sharedLoad(now time.Time) (load int) {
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
