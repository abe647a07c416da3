package admit

import "github.com/rhumb-lb/rhumb/internal/core"

// WaitingLow returns the number of queued requests of low priority per model.
func (ls *Queues) WaitingLow() map[core.ModelName]int {
	out := map[core.ModelName]int{}
	for m, l := range ls.byModel {
		for _, c := range l.classes.all {
			if c.priority < core.ClassNormal && c.queued > 0 {
				out[m] += c.queued
			}
		}
	}
	return out
}

// Queued returns, for each model, the number of queued requests and how many of those have low priority. Both maps are
// taken at the same moment.
func (a *Admission) Queued() (all, low map[core.ModelName]int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.queues.Waiting(), a.queues.WaitingLow()
}
