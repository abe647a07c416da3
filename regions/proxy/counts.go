package proxy

import (
	"maps"
	"sync"

	"github.com/rhumb-lb/rhumb/regions"
)

// modelCounts counts one kind of request for each model. Callers pass only known models, so clients cannot grow the map.
type modelCounts struct {
	mu      sync.Mutex
	byModel map[regions.ModelName]uint64
}

func (c *modelCounts) add(model regions.ModelName) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byModel == nil {
		c.byModel = map[regions.ModelName]uint64{}
	}
	c.byModel[model]++
}

func (c *modelCounts) all() map[regions.ModelName]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.byModel)
}

func (c *modelCounts) forget(isRemoved func(regions.ModelName) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byModel, func(m regions.ModelName, _ uint64) bool { return isRemoved(m) })
}

// requestCounts holds the counts of a status that the pool does not have. A client's request that is served takes no lock here.
type requestCounts struct{ failures, spilledIn, spilledInFailures modelCounts }

// countEnd records how a request ended.
func (c *requestCounts) countEnd(req *regions.Request, end regions.End) {
	if end == regions.EndServed || end == regions.EndClientGone {
		return
	}
	c.failures.add(req.Model)
	if req.From != "" {
		c.spilledInFailures.add(req.Model)
	}
}

// forget frees the counts of removed models.
func (c *requestCounts) forget(isRemoved func(regions.ModelName) bool) {
	c.failures.forget(isRemoved)
	c.spilledIn.forget(isRemoved)
	c.spilledInFailures.forget(isRemoved)
}

// countArrival counts a new request for a model, and reports whether that model is known.
func (x *exchange) countArrival(model regions.ModelName) bool {
	isKnown := x.proxy.opts.Pool.CountArrival(model)
	if isKnown && x.req.From != "" {
		x.proxy.metrics.counts.spilledIn.add(model)
	}
	return isKnown
}

// Failures returns, per model, the number of requests that were rejected or failed since the proxy was created. It
// excludes attempts that a retry made up for, invalid requests, and requests that the client canceled.
func (p *Proxy) Failures() map[regions.ModelName]uint64 { return p.metrics.counts.failures.all() }

// SpilledInCounts returns, per model, the number of requests that other regions have sent since the proxy was created, and how
// many of those count in [Proxy.Failures].
func (p *Proxy) SpilledInCounts() (arrivals, failures map[regions.ModelName]uint64) {
	return p.metrics.counts.spilledIn.all(), p.metrics.counts.spilledInFailures.all()
}
