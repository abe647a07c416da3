package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/sender"
	"github.com/rhumb-lb/rhumb/regions/slots"
)

// An engine may refuse some requests as if it were full, whatever its load. While a model has several senders, refusals
// of only one therefore limit only that sender. They lower the pod's slots once another is refused too.

// refusalPause is how long a pod that has refused a request as full gets no other, unless it completes one. The
// lowered slots alone would leave room on a pod that refuses its only request.
const refusalPause = 250 * time.Millisecond

// senders tracks whether a model's requests come from more than one sender.
type senders struct {
	last    sender.ID
	changed time.Time // when a request last had another sender than the one before
}

func (s *senders) add(now time.Time, by sender.ID) {
	if by != s.last && s.last != sender.Agent {
		s.changed = now
	}
	s.last = by
}

func (s *senders) several(now time.Time) bool { return now.Sub(s.changed) < evidenceFor }

// refused describes the sender whose request a pod has last refused as full.
type refused struct {
	by    sender.ID
	at    time.Time
	alone bool        // the refusal limits no other sender
	limit slots.Limit // the pod's requests at which the sender gets no slot
}

// recordRefusal lowers the slots of a pod that has refused a request as full to the requests that it holds.
func (s *backend) recordRefusal(now time.Time, by sender.ID, o *Options) {
	held, last := s.load(now), s.refused
	confirmed := last != nil && last.by != by && now.Sub(last.at) < evidenceFor
	s.refused = &refused{by: by, at: now, alone: s.model.senders.several(now) && !confirmed}
	limit := &s.refused.limit
	if !s.refused.alone {
		limit, s.fullUntil = &s.limit, now.Add(refusalPause)
	}
	if s.refusesIdle = held == 0; s.refusesIdle {
		return // the refusal has another cause than the number of requests
	}
	*limit = limit.Refused(held, now)
	s.updateSlots(o)
}

// limitsSender reports whether the pod may have less room for one sender than for the others.
func (s *backend) limitsSender() bool {
	r := s.refused
	return r != nil && r.alone && (s.refusesIdle || r.limit.Slots(s.slots) < s.slots)
}

// refuses reports whether the pod has no room for one sender in particular.
func (s *backend) refuses(now time.Time, by sender.ID) bool {
	if !s.limitsSender() || s.refused.by != by {
		return false
	}
	return s.refusesIdle && now.Sub(s.refused.at) < refusalPause || s.load(now) >= s.refused.limit.Slots(s.slots)
}

// recoverFromRefusal gradually undoes recordRefusal.
func (s *backend) recoverFromRefusal(now time.Time, o *Options) {
	r := s.refused
	if r == nil {
		return
	}
	s.refusesIdle = s.refusesIdle && now.Sub(r.at) < refusalPause+evidenceFor
	r.limit, _ = r.limit.Recover(s.load(now), now)
	if limit, raised := s.limit.Recover(s.load(now), now); raised {
		s.limit = limit
		s.updateSlots(o)
	}
}
