package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Beside returns a lease on l's pod even if that is full or out of rotation, for a request that can neither wait nor go
// elsewhere. l may have been released.
func (l *Lease) Beside(now time.Time, req regions.Request) *Lease {
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.claims++
	return p.occupyLocked(now, l.backend, &req, 0)
}
