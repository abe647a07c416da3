package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/pods/verdict"
)

// Alone reports whether the lease's request is the only one that its pod is known to hold.
func (l *Lease) Alone(now time.Time) bool {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.load(now) <= 1
}

// LastAnswered returns when the latest health check that the lease's pod passed began, and whether the pod's checks time
// out now. began is meaningful only if timesOut is true.
func (l *Lease) LastAnswered() (began time.Time, timesOut bool) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.probed.Passed, l.backend.probed.Finding == verdict.Unanswered
}
