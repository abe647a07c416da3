package inventory

import (
	"context"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// This file paces the calls that list a pod's models. Their time says nothing of its health: Triton lists its storage for
// each, which may be a cloud bucket, and other servers ask a database.

const (
	// slowCall is the time from which such a call is slow, on a pod that is near.
	slowCall = 500 * time.Millisecond
	// slowCallTimeout bounds a call that is known to be slow.
	slowCallTimeout = time.Minute
	// After a slow call, the pod is left alone restFactor times as long as it took, and at most maxRest.
	restFactor = 10
	maxRest    = 2 * time.Minute
)

// pace is how one call to one pod is made. The zero value is that of a quick call.
type pace struct {
	isSlow bool
	due    time.Time // until then, the last result applies
}

// wasSlow reports whether a call that began at the given time, and has just ended, was slow.
func (inv *Inventory) wasSlow(at netip.AddrPort, began time.Time) bool {
	return time.Since(began) >= inv.stretch(at, slowCall, requestsPerCheck)
}

// callAtPace makes a call, and returns the pace for the next one. A slow call gets more time, if the server responds to
// another request.
func (inv *Inventory) callAtPace(ctx context.Context, at netip.AddrPort, p pace, call func(context.Context) error) (pace, error) {
	within, cancel := inv.withTimeout(ctx, at, inspectTimeout, requestsPerInspection)
	defer cancel()
	if p.isSlow {
		if _, err := inv.get(within, at, engine.AbsentPath); responseStatus(err) == 0 {
			return pace{isSlow: mayOnlyBeBusy(observationOf(err))}, err
		}
		within, cancel = context.WithTimeout(ctx, slowCallTimeout)
		defer cancel()
	}
	began := time.Now()
	switch err := call(within); {
	case !inv.wasSlow(at, began):
		return pace{}, err
	case !p.isSlow: // once may be chance, or too little time
		return pace{isSlow: true}, err
	default:
		return pace{isSlow: true, due: time.Now().Add(min(restFactor*time.Since(began), maxRest))}, err
	}
}

// noteListTime leaves a pod's model list to readSlowList if a request for it, which has just ended, was slow.
func (inv *Inventory) noteListTime(at netip.AddrPort, began time.Time) {
	if inv.wasSlow(at, began) {
		inv.updateAt(at, func(s *state) { s.listPace.isSlow = true })
	}
}

// readSlowList reads a model list that is too slow for the rounds, if that is due.
func (inv *Inventory) readSlowList(ctx context.Context, e *entry) {
	s, now := inv.snapshot(e), time.Now()
	rests := s.listIsFresh && now.Before(s.listPace.due)
	if !s.listPace.isSlow || rests || !s.listIsDue(now, inv.requests(s.pod.ID)) {
		return
	}
	at := s.listAddress()
	var list engine.List
	next, err := inv.callAtPace(ctx, at, s.listPace, func(ctx context.Context) (err error) {
		list, err = inv.readList(ctx, inv.client, at)
		return err
	})
	if s.server.unlisted && lacksList(err) {
		next = pace{}
	} else {
		inv.recordList(e, list, err)
	}
	inv.updateAt(at, func(s *state) { s.listPace = next })
}
