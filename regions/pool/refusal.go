package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/sender"
	"github.com/rhumb-lb/rhumb/regions/slots"
)

// An engine may refuse some requests as if it were full, whatever its load. A refusal therefore limits only its
// sender. The pod's slots fall once more than a few senders are refused, or all of them.

// refusalPause is how long a pod that has refused a request as full gets no other, unless it completes one. The
// lowered slots alone would leave room on a pod that refuses its only request.
const refusalPause = 250 * time.Millisecond

// refused describes a sender's latest request that a pod has refused as full.
type refused struct {
	by    sender.ID
	at    time.Time
	held  int         // the pod's other requests at that time
	alone bool        // the sender is limited further than the others
	limit slots.Limit // the pod's requests at which the sender gets no slot
}

// recordRefusal lowers the slots of a pod that has refused a request as full to the requests that it held. If it held
// none, the refusal has another cause than their number, and only a pause follows.
func (s *backend) recordRefusal(now time.Time, by sender.ID, held int, o *Options) {
	others := slices.DeleteFunc(s.refused, func(r refused) bool { return r.by == by || now.Sub(r.at) >= evidenceFor })
	others = others[max(0, len(others)-sender.Few):]
	own := refused{by: by, at: now, held: held, alone: true}
	if len(others) >= sender.Doubted(s.model.senders.Since(now.Add(-evidenceFor))) {
		agreed := own.held // the load at which all these senders were refused
		for _, r := range others {
			agreed = max(agreed, r.held)
		}
		own.alone = own.held < agreed
		if agreed > 0 {
			s.estimator.Refusals = s.estimator.Refusals.Refused(agreed, now)
			s.updateSlots(now, o)
		}
	}
	if !own.alone {
		s.fullUntil = now.Add(refusalPause)
	} else if own.held > 0 {
		own.limit = own.limit.Refused(own.held, now)
	}
	s.refusesIdle = own.held == 0
	s.refused = slices.Concat(others, []refused{own})
}

// limits reports whether the pod may have less room for the sender of r than for the others.
func (s *backend) limits(r refused) bool {
	mayBePaused := r.alone && s.refusesIdle
	return mayBePaused || r.limit.Slots(s.size.Admits) < s.size.Admits
}

// limitsSender reports whether the pod limits any sender.
func (s *backend) limitsSender() bool { return slices.ContainsFunc(s.refused, s.limits) }

// refuses reports whether the pod has no room for one sender in particular.
func (s *backend) refuses(now time.Time, by sender.ID) bool {
	for _, r := range s.refused {
		if r.by == by && s.limits(r) {
			paused := s.refusesIdle && now.Sub(r.at) < refusalPause
			return paused || s.load(now) >= r.limit.Slots(s.size.Admits)
		}
	}
	return false
}

// recoverFromRefusal gradually undoes recordRefusal.
func (s *backend) recoverFromRefusal(now time.Time) {
	if len(s.refused) == 0 {
		return
	}
	s.refusesIdle = s.refusesIdle && now.Sub(s.refused[len(s.refused)-1].at) < refusalPause+evidenceFor
	for i, r := range s.refused {
		s.refused[i].limit, _ = r.limit.Recover(s.load(now), now)
	}
	s.estimator.Refusals, _ = s.estimator.Refusals.Recover(s.load(now), now)
}
