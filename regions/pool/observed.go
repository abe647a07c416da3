package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// Alone reports whether the lease's request is the only one that its pod is known to hold. If such a pod refuses the request
// as full, its load cannot be the cause.
func (l *Lease) Alone(now time.Time) bool {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.load(now) <= 1
}

// LastAnswered reports whether the health checks of the lease's pod time out now. If so, began is the start of the latest
// check that the pod passed, and a request that was sent after that time may have caused the pod to pause.
func (l *Lease) LastAnswered() (began time.Time, timesOut bool) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.probed.Passed, l.backend.probed.Finding == verdict.Unanswered
}
