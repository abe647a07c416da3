package proxy

import (
	"maps"
	"sync"

	"github.com/rhumb-lb/rhumb/regions"
)

// failureCounts counts failed requests per model. Successful requests do not take its lock.
type failureCounts struct {
	mu      sync.Mutex
	byModel map[regions.ModelName]uint64
}

// count records how a request ended. Callers pass only known models, so clients cannot grow the map.
func (f *failureCounts) count(model regions.ModelName, end regions.End) {
	if end == regions.EndServed || end == regions.EndClientGone {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.byModel[model]++
}

// Failures returns, per model, the number of requests that were rejected or failed since the proxy was created. It
// excludes attempts that a retry made up for, invalid requests, and requests that the client canceled.
func (p *Proxy) Failures() map[regions.ModelName]uint64 {
	f := &p.metrics.failures
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.byModel)
}

// forget frees the counts of removed models.
func (f *failureCounts) forget(isRemoved func(regions.ModelName) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.byModel, func(m regions.ModelName, _ uint64) bool { return isRemoved(m) })
}
