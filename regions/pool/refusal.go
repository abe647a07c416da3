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

// refusals holds the requests that a pod has recently refused as full.
type refusals struct {
	bySender    []refused // each sender's latest, oldest first
	pausedUntil time.Time // the pod gets no requests until then
	whileIdle   bool      // the pod last refused a request while it held none, and has served none since
}

// add records that the pod refused a request of the sender by while it held that many other requests. senders is the number
// of the model's recent senders. If enough of them were refused, add returns the load to which the pod's limit falls for
// all. Otherwise it lowers the limit of this sender alone, and returns 0. If held is 0, the number of requests cannot be the
// cause, so only a pause follows.
func (rs *refusals) add(now time.Time, by sender.ID, held, senders int) (agreed int) {
	others := slices.DeleteFunc(rs.bySender, func(r refused) bool { return r.by == by || now.Sub(r.at) >= evidenceFor })
	others = others[max(0, len(others)-sender.Few):]
	own := refused{by: by, at: now, held: held, alone: true}
	if len(others) >= sender.Doubted(senders) {
		agreed = own.held // the highest load at which any of these senders was refused
		for _, r := range others {
			agreed = max(agreed, r.held)
		}
		own.alone = own.held < agreed
	}
	if !own.alone {
		rs.pausedUntil = now.Add(refusalPause)
	} else if own.held > 0 {
		own.limit = own.limit.Refused(own.held, now)
	}
	rs.whileIdle = own.held == 0
	rs.bySender = slices.Concat(others, []refused{own})
	return agreed
}

// isPaused reports whether the pod gets no requests from any sender, because it has just refused one.
func (rs *refusals) isPaused(now time.Time) bool { return now.Before(rs.pausedUntil) }

// endPause records that the pod has served a request.
func (rs *refusals) endPause() { rs.pausedUntil, rs.whileIdle = time.Time{}, false }

// forget drops the limits of single senders.
func (rs *refusals) forget() { rs.bySender, rs.whileIdle = nil, false }

// limits reports whether r may still leave its sender less room than other senders, whose limit is admits.
func (rs *refusals) limits(r *refused, admits int) bool {
	mayBePaused := r.alone && rs.whileIdle
	return mayBePaused || r.limit.Slots(admits) < admits
}

// raiseLimits gradually raises the limits of single senders. load is the pod's present load.
func (rs *refusals) raiseLimits(now time.Time, load int) {
	rs.whileIdle = rs.whileIdle && now.Sub(rs.bySender[len(rs.bySender)-1].at) < refusalPause+evidenceFor
	for i, r := range rs.bySender {
		rs.bySender[i].limit, _ = r.limit.Recover(load, now)
	}
}

// recordRefusal records that the pod refused a request as full. by is the request's sender, and held is the number of other
// requests that the pod held. The pod's limit falls to held, for that sender alone or, if enough senders were refused, for all.
func (b *backend) recordRefusal(now time.Time, by sender.ID, held int, o *Options) {
	if agreed := b.refusals.add(now, by, held, b.model.traffic.recentSenders(now)); agreed > 0 {
		b.size.estimator.Refusals = b.size.estimator.Refusals.Refused(agreed, now)
		b.updateSlots(now, o)
	}
}

// limitsSender reports whether any sender may have less room on the pod than the others, because of a refusal.
func (b *backend) limitsSender() bool {
	return slices.ContainsFunc(b.refusals.bySender, func(r refused) bool { return b.refusals.limits(&r, b.size.Admits) })
}

// refuses reports whether the pod has no room for one sender, given as by, because of a limit or pause that applies only to
// that sender.
func (b *backend) refuses(now time.Time, by sender.ID) bool {
	for _, r := range b.refusals.bySender {
		if r.by == by && b.refusals.limits(&r, b.size.Admits) {
			paused := b.refusals.whileIdle && now.Sub(r.at) < refusalPause
			return paused || b.load(now) >= r.limit.Slots(b.size.Admits)
		}
	}
	return false
}

// recoverFromRefusal gradually raises the limits that were lowered because the pod refused requests as full.
func (b *backend) recoverFromRefusal(now time.Time) {
	if len(b.refusals.bySender) == 0 {
		return
	}
	load := b.load(now)
	b.refusals.raiseLimits(now, load)
	b.size.estimator.Refusals, _ = b.size.estimator.Refusals.Recover(load, now)
}

// RecordRefusal records that the pod refused the request because it is full. Call it before [Lease.Done], which then lowers
// the pod's limit to the number of other requests that the pod holds. At first the lower limit applies only to this
// request's sender. It applies to all senders once the pod has recently refused three senders, or all recent senders. The
// refusal does not count against the pod's health.
func (l *Lease) RecordRefusal() {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.state.full = true
}
