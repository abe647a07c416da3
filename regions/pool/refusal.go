package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/tenants/sender"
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
func (b *backend) recordRefusal(now time.Time, by sender.ID, held int, o *Options) {
	others := slices.DeleteFunc(b.refused, func(r refused) bool { return r.by == by || now.Sub(r.at) >= evidenceFor })
	others = others[max(0, len(others)-sender.Few):]
	own := refused{by: by, at: now, held: held, alone: true}
	if len(others) >= sender.Doubted(b.model.senders.Since(now.Add(-evidenceFor))) {
		agreed := own.held // the load at which all these senders were refused
		for _, r := range others {
			agreed = max(agreed, r.held)
		}
		own.alone = own.held < agreed
		if agreed > 0 {
			b.estimator.Refusals = b.estimator.Refusals.Refused(agreed, now)
			b.updateSlots(now, o)
		}
	}
	if !own.alone {
		b.fullUntil = now.Add(refusalPause)
	} else if own.held > 0 {
		own.limit = own.limit.Refused(own.held, now)
	}
	b.refusesIdle = own.held == 0
	b.refused = slices.Concat(others, []refused{own})
}

// limits reports whether the pod may have less room for the sender of r than for the others.
func (b *backend) limits(r refused) bool {
	mayBePaused := r.alone && b.refusesIdle
	return mayBePaused || r.limit.Slots(b.size.Admits) < b.size.Admits
}

// limitsSender reports whether the pod limits any sender.
func (b *backend) limitsSender() bool { return slices.ContainsFunc(b.refused, b.limits) }

// refuses reports whether the pod has no room for one sender in particular.
func (b *backend) refuses(now time.Time, by sender.ID) bool {
	for _, r := range b.refused {
		if r.by == by && b.limits(r) {
			paused := b.refusesIdle && now.Sub(r.at) < refusalPause
			return paused || b.load(now) >= r.limit.Slots(b.size.Admits)
		}
	}
	return false
}

// recoverFromRefusal gradually undoes recordRefusal.
func (b *backend) recoverFromRefusal(now time.Time) {
	if len(b.refused) == 0 {
		return
	}
	b.refusesIdle = b.refusesIdle && now.Sub(b.refused[len(b.refused)-1].at) < refusalPause+evidenceFor
	for i, r := range b.refused {
		b.refused[i].limit, _ = r.limit.Recover(b.load(now), now)
	}
	b.estimator.Refusals, _ = b.estimator.Refusals.Recover(b.load(now), now)
}
