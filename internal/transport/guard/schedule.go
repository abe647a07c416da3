package guard

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// jitter is the fraction by which a connection's maximum age varies in either direction, so that
// connections opened together, such as after an outage, do not reconnect together.
const jitter = 0.2

// Random returns a uniformly distributed number in [0, n).
type Random func(n int64) int64

// Schedule decides when one connection is closed gracefully. It reads no clock, so the simulator
// uses it too. [Schedule.Due] may be called concurrently with the other methods, which must be
// serialized.
type Schedule struct {
	rank       core.Permille  // random; Leave closes the connection if given a larger share
	opened     int64          // in Unix ns, as are expires and closeAt
	expires    int64          // time of the close for age or Rehome, which Leave cannot cancel
	closeAt    atomic.Int64   // the earliest scheduled close
	closingFor core.ModelName // model for which Leave scheduled a close, if any
	rehomed    bool
}

// Open starts the schedule of a new connection. A maxAge of zero means no limit.
func (s *Schedule) Open(now time.Time, maxAge time.Duration, random Random) {
	s.rank, s.opened, s.expires = core.Permille(random(int64(core.Whole))), now.UnixNano(), math.MaxInt64
	if spread := time.Duration(jitter * float64(maxAge)); maxAge > 0 {
		s.expires = randomTime(now.Add(maxAge-spread), 2*spread, random)
	}
	s.closeAt.Store(s.expires)
}

// Due reports whether the next response should close the connection.
func (s *Schedule) Due(now time.Time) bool { return now.UnixNano() >= s.closeAt.Load() }

// Leave applies [Guard.Leave] to the connection and reports whether it scheduled a close.
func (s *Schedule) Leave(now time.Time, model core.ModelName, share core.Permille, over time.Duration, random Random) bool {
	switch selected := s.rank < share; {
	case selected && s.closingFor == "":
		s.closingFor = model
		s.closeBy(randomTime(now, over, random))
		return true
	case !selected && s.closingFor == model && !s.Due(now):
		s.closingFor = ""
		s.closeAt.Store(s.expires)
	}
	return false
}

// Rehome applies [Guard.Rehome] to the connection and reports whether it scheduled a close.
func (s *Schedule) Rehome(now time.Time, ages core.AgeRange, over time.Duration, random Random) bool {
	if s.rehomed || !ages.Contains(time.Duration(now.UnixNano()-s.opened)) {
		return false
	}
	s.rehomed, s.expires = true, min(s.expires, randomTime(now, over, random))
	s.closeBy(s.expires)
	return true
}

// closeBy schedules a close, unless an earlier one is scheduled.
func (s *Schedule) closeBy(at int64) { s.closeAt.Store(min(at, s.closeAt.Load())) }

// randomTime returns a time in the period that starts at from and lasts for over, in Unix ns.
func randomTime(from time.Time, over time.Duration, random Random) int64 {
	if over <= 0 {
		return from.UnixNano()
	}
	return from.UnixNano() + random(int64(over))
}
