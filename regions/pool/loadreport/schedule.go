// Package loadreport decides when an agent tells the region's other agents how many requests it has on each pod.
package loadreport

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

const (
	// packetSize is the size in bytes of the largest load report that fits in a gossip packet.
	// Larger reports are sent over a stream and proportionally less often, which bounds the
	// bandwidth.
	packetSize = 1000
	// repeatEvery is how often an unchanged report is repeated. The receiving pool starts to give a
	// report less weight once it is four such intervals old.
	repeatEvery = regions.StatusEvery
	// repeatEmptyFor is how long an agent keeps repeating an empty report after its last request ends.
	// If it sent that report only once and the packet were lost, its peers would still count its
	// slots as taken.
	repeatEmptyFor = 4 * repeatEvery
)

// Schedule decides when to send load reports to peer agents.
type Schedule struct {
	Changed bool          // the load changed since the last report
	busy    bool          // the last report had requests in flight
	last    time.Time     // time of the last report
	gap     time.Duration // minimum delay after the last report
	end     time.Time     // when to stop repeating an empty report
}

// MarkSent records that a report of size bytes was sent.
func (s *Schedule) MarkSent(now time.Time, busy bool, size int) {
	if s.Changed || busy {
		s.end = now.Add(repeatEmptyFor)
	}
	s.Changed, s.busy, s.last = false, busy, now
	s.gap = min(pool.ShareEvery*time.Duration(1+size/packetSize), repeatEvery)
}

// Wait returns the time until the next report, or a negative value if none is
// needed.
func (s *Schedule) Wait(now time.Time) time.Duration {
	switch {
	case s.Changed:
		return max(0, s.last.Add(s.gap).Sub(now))
	case s.busy || now.Before(s.end):
		return max(0, s.last.Add(repeatEvery).Sub(now))
	default:
		return -1
	}
}
