package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/budget"
	"github.com/rhumb-lb/rhumb/regions/proxy/vigil"
)

// evacuate moves requests off a hung pod that probes have marked as gone, except those that may have caused the hang.
func (a *agent) evacuate(p *pod) {
	if p.state != hung {
		return
	}
	var unanswered []*exchange
	var requests []vigil.Unanswered
	for _, s := range slices.Clone(p.exchanges) {
		switch {
		case s.agent != a:
		case s.streaming:
			s.leaveHungPod(0)
		default:
			unanswered = append(unanswered, s)
			requests = append(requests, vigil.Unanswered{Bytes: s.work.prompt * bytesPerToken, Sent: s.began})
		}
	}
	if len(unanswered) == 0 {
		return
	}
	answered, _ := unanswered[0].lease.LastAnswered()
	for i, hold := range vigil.Holds(requests, answered) {
		if s := unanswered[i]; hold != vigil.Forever {
			s.leaveHungPod(max(0, hold-s.now().Sub(s.began)))
		}
	}
}

// leaveHungPod moves the request after a delay, or as soon after that as it has somewhere to go.
func (s *exchange) leaveHungPod(delay time.Duration) {
	p, lease := s.pod, s.lease
	s.after(delay, func() {
		if s.lease != lease || p.state != hung {
			return
		}
		others := pool.Stall{Others: len(s.agent.pool.Eligible(regions.Request{Model: s.req.Model})) > 0}
		if !s.search.Places.CanMove(s.now(), s.req, others, s.started) {
			s.leaveHungPod(time.Second)
			return
		}
		s.countTokens()
		s.abandon(regions.EndPodLost)
		s.search.Avoid(p.id, false)
		if s.started {
			s.resumeStream()
			return
		}
		s.retry(budget.Attempt{How: budget.Lost, Resendable: true, Paid: true})
	})
}
