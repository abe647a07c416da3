package retry

import (
	"maps"
	"time"

	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// senderShare limits a sender's retries to this multiple of what is left of the budget. One sender can thus take two
// thirds of it, and two senders four fifths: something is always left for the others.
const senderShare = 2

// senders divides the budget for errors that a request may have caused.
type senders struct {
	retries map[sender.ID]*window // has no more entries than the budget has retries
	recent  sender.Recent
}

// take counts a retry, unless the sender has had its share. left is the unused part of the budget. A model's
// only sender may use all of it.
func (s *senders) take(now time.Time, from sender.ID, left int) bool {
	if left <= 0 {
		return false
	}
	own := s.retries[from]
	if own == nil {
		maps.DeleteFunc(s.retries, func(_ sender.ID, w *window) bool { return w.sum(now) == 0 })
		if s.retries == nil {
			s.retries = map[sender.ID]*window{}
		}
		own = new(window)
		s.retries[from] = own
	}
	if alone := s.recent.Since(now.Add(-budgetSpan)) <= 1; !alone && own.sum(now) >= senderShare*left {
		return false
	}
	own.add(now)
	return true
}

// refund removes a sender's latest retry.
func (s *senders) refund(now time.Time, from sender.ID) {
	if own := s.retries[from]; own != nil {
		own.refund(now)
	}
}
