package engine

import (
	"errors"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

// acquire finds a pod or another region for the request, queueing if necessary. A long prompt first needs room in a cache.
func (s *exchange) acquire() {
	if s.isCopy() { // it never queues
		s.end(busy)
		return
	}
	s.dropCopy()
	s.search.Begin(s.now())
	s.search.BusyWait = s.busyWait()
	if !s.search.Announce(s.now()) {
		s.awaitSlot()
		return
	}
	s.agent.loadChanged()
	s.wait(s.entry(core.ForCache), s.search.TryRoom, func(err error) {
		if notify := s.agent.w.observer.HeldForCache; notify != nil {
			notify(s.now().Sub(s.offered))
		}
		if to, _ := s.search.Found(); err != nil || !to.None() || s.search.Resorted() {
			s.dispatch(err)
			return
		}
		s.awaitSlot()
	})
}

func (s *exchange) awaitSlot() {
	s.setFairShare(1)
	entry := s.entry(core.ForSlot)
	if s.search.SkipsQueue() && s.search.Try(s.now(), admit.QueueState{}) == admit.Done {
		s.dispatch(nil)
		return
	}
	s.wait(entry, s.search.Try, s.dispatch)
}

// entry returns the request as the queue for a resource sees it.
func (s *exchange) entry(resource core.Resource) admit.Entry {
	entry := s.search.Queued(s.now(), s.agent.local.QueueLimits().WaitLimit(s.req.Request))
	entry.Awaits, entry.Timeout = resource, s.work.timeout
	return entry
}

// wait queues the request for a resource, and calls then with the result.
func (s *exchange) wait(entry admit.Entry, try admit.Try, then func(error)) {
	now, a, resource := s.now(), s.agent, entry.Awaits
	queue, poll := a.queues, a.local.QueueLimits().PollEvery(resource)
	s.offered = now
	ticket, err := queue.Offer(now, entry, s.begun.Add(-s.turn.age), try, func(_ time.Time, err error) {
		s.leaveQueue()
		s.after(0, func() { then(err) }) // do not re-enter the queue from its callback
	})
	if ticket == nil {
		then(err)
		return
	}
	s.ticket = ticket
	if ticket.Polls() {
		a.w.clock.Every(a.w.clock.Now()+poll, poll, func() bool {
			return !a.ended && queue.Poll(a.w.clock.Time(), s.req.Model, resource)
		})
	}
	s.withdrawWhenDue(ticket, then)
}

// withdrawWhenDue ends the wait at the ticket's deadline, unless that has been extended.
func (s *exchange) withdrawWhenDue(ticket *admit.Ticket, then func(error)) {
	s.agent.w.clock.After(max(0, ticket.Due().Sub(s.now())), func() {
		switch {
		case s.ticket != ticket:
		case ticket.Extend(s.now()):
			s.withdrawWhenDue(ticket, then)
		default:
			s.leaveQueue()
			then(s.agent.queues.Withdraw(s.now(), ticket, admit.Late))
		}
	})
}

// leaveQueue records the end of a wait.
func (s *exchange) leaveQueue() {
	s.ticket = nil
	s.queued += s.now().Sub(s.offered)
}

// dispatch sends the request to the destination found, or rejects it if there is none.
func (s *exchange) dispatch(err error) {
	s.conclude()
	if to, _ := s.search.Found(); err == nil && !to.None() {
		s.send(to)
		return
	}
	if refusal, ok := errors.AsType[*admit.RefusedError](err); ok && !s.isCopy() {
		s.caller.notify(requestEvent{retryAfter: refusal.RetryAfter})
	}
	s.setFairShare(0)
	s.turn.over = s.turn.granted && err != nil
	s.reject()
}

// conclude tells the ledger of conversations where an announced request has gone.
func (s *exchange) conclude() {
	if s.req.Announced != 0 {
		s.search.Conclude(s.now())
		s.agent.loadChanged()
	}
}
