package gpu

import (
	"math/rand/v2"
	"time"
)

// Distant is a [Server] across a network. A sequence takes one to two times Distance to arrive, and its end takes
// Distance to return.
type Distant struct {
	*Server
	Distance time.Duration
	Rand     *rand.Rand
}

// Add implements [Scheduler].
func (d *Distant) Add(s *Sequence) {
	done := s.Done
	s.Done = func() {
		d.clock.At(d.clock.Now()+d.Distance, func() {
			if !s.dropped {
				done()
			}
		})
	}
	d.clock.At(d.clock.Now()+d.Distance+time.Duration(d.Rand.Int64N(int64(d.Distance)+1)), func() { d.Server.Add(s) })
}
