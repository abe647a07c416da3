package spill

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// Warmer returns the region in which a conversation's next few turns are expected to start
// soonest, or false if that is the local one. It counts round trips and the time to read the prompt.
//
// Deprecated: Package place compares the regions itself, and also counts their load.
func (s *Spiller) Warmer(now time.Time, req regions.Request, local *prefix.Local) (regions.ID, bool) {
	home := soonest.Region{Cached: local.Cached, Continues: local.Longest.Continues, Evicted: local.Evicted}
	targets, _ := forwarder{s}.Targets(now, &req, nil)
	return chosenID(soonest.Choose(&soonest.Request{BytesPerSecond: local.BytesPerSecond}, &home, targets))
}

// Sooner returns a target that is expected to deliver a first token within backlog, the time until a local pod
// would begin to read the prompt.
//
// Deprecated: Package place compares the regions itself, and also counts their caches.
func (s *Spiller) Sooner(now time.Time, req regions.Request, backlog time.Duration) (regions.ID, bool) {
	targets, areCurrent := forwarder{s}.Targets(now, &req, nil)
	if !areCurrent {
		return "", false
	}
	return chosenID(soonest.Choose(&soonest.Request{}, &soonest.Region{Backlog: backlog}, targets))
}

func chosenID(choice soonest.Choice) (regions.ID, bool) {
	if choice.Region == nil {
		return "", false
	}
	return choice.Region.ID, true
}

// Beyond returns the request's targets in which it would not start within wait, given the round trip and their queues.
// It also reports whether any target is left. None is unless a director has just named it.
//
// Deprecated: Package place compares the regions itself, and also counts their caches.
func (s *Spiller) Beyond(now time.Time, req regions.Request, wait time.Duration) (far []regions.ID, anyNearer bool) {
	targets, areCurrent := forwarder{s}.Targets(now, &req, nil)
	if !areCurrent {
		return nil, false
	}
	for i := range targets {
		if t := &targets[i]; t.RTT+t.Wait < wait {
			anyNearer = true
		} else {
			far = append(far, t.ID)
		}
	}
	return far, anyNearer
}
