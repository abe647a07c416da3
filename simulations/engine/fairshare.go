package engine

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// This file tells the queue what it needs to share a model between keys, and to recognize clients that are about to give up.

// notableWait is the shortest wait or attempt that the proxy reports to the queue.
const notableWait = 50 * time.Millisecond

// setFairShare sets the number of places that the request holds or waits for, which is 0 or 1.
func (s *exchange) setFairShare(places int) {
	if places != s.places && !s.agent.w.takesTurns {
		s.agent.queues.Count(s.now(), &s.req.Request, places-s.places)
		s.places = places
	}
}

// reportWork tells the queue how much of an attempt's time its tokens account for.
func (s *exchange) reportWork(out *core.Outcome) {
	if out.Took >= notableWait && s.agent.w.native() {
		s.agent.queues.Served(s.now(), &s.req.Request, out, int64(out.OutputTokens))
	}
}

// reportWait tells the queue how the client's wait for output has ended. left means that the client has disconnected.
func (s *exchange) reportWait(left bool) {
	if _, isCopy := s.caller.(copyCaller); isCopy || s.queued < notableWait || !s.agent.w.native() {
		return
	}
	switch now := s.now(); {
	case s.started:
		s.agent.queues.Ended(now, &s.req.Request, s.waited, max(0, s.waited-s.queued), false)
	case left:
		var ran time.Duration
		if s.lease != nil || s.spillLease != nil {
			ran = now.Sub(s.began)
		}
		s.agent.queues.Ended(now, &s.req.Request, now.Sub(s.begun)+s.turn.age, ran, true)
	}
}
