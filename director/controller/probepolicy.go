package controller

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// This file decides when a director's probe of a region needs more than a plain request on an open connection.
// Directors and drills share it. It performs no I/O.

const (
	// holdFor is how long a connection is used. It makes every fourth probe open a new one, so a listener that takes
	// no more connections is noticed up to 2 s later than an address that does not respond at all.
	holdFor = 1900 * time.Millisecond

	// signEvery is the longest interval between signed probes. They find agents that gossip does not deliver, and
	// a load balancer that does not forward them.
	signEvery = 10 * time.Second

	// overdueAfter is the age at which a status should have been replaced by gossip, allowing for jitter.
	overdueAfter = core.StatusEvery + 100*time.Millisecond
)

// NeedsConnection reports whether a request must open a new connection, given when the held one was dialed. The
// latter can outlive its listener, and then says nothing about what clients get.
func NeedsConnection(dialed, now time.Time) bool { return now.Sub(dialed) >= holdFor }

// NeedsStatus reports whether a probe must ask for the region's signed statuses. It need not while every live agent
// delivers its own on time. signed is when the last such probe began, or zero if a probe has failed since.
func NeedsStatus(s core.Snapshot, r *core.Region, signed, now time.Time) bool {
	if now.Sub(signed) >= signEvery || now.Sub(r.Said) >= overdueAfter {
		return true
	}
	live := s.Agents(r.ID, r.Heard)
	return slices.ContainsFunc(s.Reports, func(x core.Report) bool {
		return now.Sub(x.Said) >= overdueAfter && slices.Contains(live, x.Status.Agent)
	})
}
