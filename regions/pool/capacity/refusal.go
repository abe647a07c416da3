package capacity

import "time"

// refusal is the part of a [Limit] that is learned from requests that the pod refused as full.
type refusal struct {
	limit    int // 0 if there is none
	step     int // the last increase at full load
	adjusted time.Time
}

// Refused returns the limit after the pod refused a request as full while it held that many others.
func (l Limit) Refused(held int, now time.Time) Limit {
	l.refusal = refusal{limit: max(1, held), adjusted: now}
	return l
}

// Recover raises a limit that [Limit.Refused] has set, if that is due, and reports whether it did. held is the
// pod's current number of requests.
//
// A refusal costs one round trip, and may have had a passing cause. A pod that runs at the limit is therefore tried
// with more requests after a second, and with twice as many more after each further second without a refusal.
func (l Limit) Recover(held int, now time.Time) (_ Limit, raised bool) {
	r := &l.refusal
	switch since := now.Sub(r.adjusted); {
	case r.limit == 0:
		return l, false
	case held >= r.limit && since >= raiseFull:
		r.step = max(1, 2*r.step)
		r.limit += r.step
	case since >= raiseIdle:
		r.step = 0
		r.limit += max(1, r.limit/4)
	default:
		return l, false
	}
	r.adjusted = now
	if r.limit > maxRefusalLimit {
		*r = refusal{}
	}
	return l, true
}

// maxRefusalLimit is the size at which a rising limit is dropped. It is above the slots of any pod.
const maxRefusalLimit = 1 << 16
