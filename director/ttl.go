package director

import "time"

// answerLifetime returns how long clients may go on using an answer. That is longer than a very short TTL, which many
// resolvers raise.
func (in *Inputs) answerLifetime() time.Duration { return max(in.TTL, minTTL) }

// chooseTTL returns the TTL of a service's answers. A cached answer cannot be revoked, so the TTL is capped while any region
// is degraded, leaving, failing or recently lost.
func (p *planner) chooseTTL(s *Service) time.Duration {
	for i, have := range s.Supply {
		if v := p.places[i].Verdict; have.Tier != Absent && (s.AllLost || v.State == Degraded || v.State == Leaving || max(v.Aside, have.Aside) > 0 || have.Failing > 0) {
			return min(p.in.TTL, unstableTTL)
		}
	}
	return p.in.TTL
}

// shortestTTL returns the shortest TTL of the models that any region has.
func (p *planner) shortestTTL(t *Table) time.Duration {
	ttl := p.in.TTL
	for _, s := range t.Services {
		if s.best() != Absent {
			ttl = min(ttl, s.ttl)
		}
	}
	return ttl
}

// AnswerTTL returns the TTL of answers. If they rotate among regions (turns), it is at most [TurnEvery].
func (s *Service) AnswerTTL(turns bool) time.Duration {
	if turns {
		return min(s.ttl, TurnEvery)
	}
	return s.ttl
}
