package pool

import "github.com/rhumb-lb/rhumb/regions"

// Facts returns what the lease's pod has last reported about the model. configured is the number of slots that the operator
// has set, or 0 if none is set.
func (l *Lease) Facts() (reported regions.Facts, configured int) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.facts, max(0, l.backend.configured)
}
