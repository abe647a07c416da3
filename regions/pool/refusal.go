package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// This file handles requests that a pod refuses because it is full. An engine may refuse certain requests in that way
// whatever its load, so a refusal at first limits only the request's sender. The pod's slots fall for everyone once the pod
// has refused more than a few senders, or all recent senders.

// refusalPause is how long a pod gets no requests after it has refused one as full, unless it completes a request sooner.
// Lowering the slots is not enough, because a pod that refuses its only request would still seem to have room.
const refusalPause = 250 * time.Millisecond

// refused describes a sender's latest request that a pod has refused as full.
type refused struct {
	by    sender.ID
	at    time.Time
	held  int            // the number of other requests that the pod held at that time
	alone bool           // this sender has a lower limit than the pod's other senders
	limit capacity.Limit // the pod's load at which this sender gets no slot
}

// recordRefusal records that the pod refused a request as full. by is the request's sender, and held is the number of other
// requests that the pod held. The pod's limit falls to held, for that sender alone or, if enough senders were refused, for
// all. If held is 0, the number of requests cannot be the cause, so no limit falls and only a pause follows.
func (b *backend) recordRefusal(now time.Time, by sender.ID, held int, o *Options) {
	others := slices.DeleteFunc(b.refused, func(r refused) bool { return r.by == by || now.Sub(r.at) >= evidenceFor })
	others = others[max(0, len(others)-sender.Few):]
	own := refused{by: by, at: now, held: held, alone: true}
	if len(others) >= sender.Doubted(b.model.senders.Since(now.Add(-evidenceFor))) {
		agreed := own.held // the highest load at which any of these senders was refused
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

// limits reports whether r, a request that the pod refused as full, may still leave its sender less room than other senders.
func (b *backend) limits(r refused) bool {
	mayBePaused := r.alone && b.refusesIdle
	return mayBePaused || r.limit.Slots(b.size.Admits) < b.size.Admits
}

// limitsSender reports whether any sender may have less room on the pod than the others, because of a refusal.
func (b *backend) limitsSender() bool { return slices.ContainsFunc(b.refused, b.limits) }

// refuses reports whether the pod has no room for one sender, given as by, because of a limit or pause that applies only to
// that sender.
func (b *backend) refuses(now time.Time, by sender.ID) bool {
	for _, r := range b.refused {
		if r.by == by && b.limits(r) {
			paused := b.refusesIdle && now.Sub(r.at) < refusalPause
			return paused || b.load(now) >= r.limit.Slots(b.size.Admits)
		}
	}
	return false
}

// recoverFromRefusal gradually raises the limits that were lowered because the pod refused requests as full.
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

// Full records that the pod refused the request because it is full. Call it before [Lease.Done], which then lowers the pod's
// limit to the number of other requests that the pod holds. At first the lower limit applies only to this request's sender.
// It applies to all senders once the pod has recently refused three senders, or all recent senders. The refusal does not
// count against the pod's health.
func (l *Lease) Full() {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.full = true
}
