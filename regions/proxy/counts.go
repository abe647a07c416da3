package proxy

import (
	"maps"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// modelCounts counts one kind of request for each model. Callers pass only known models, so clients cannot grow the map.
type modelCounts struct {
	mu      sync.Mutex
	byModel map[core.ModelName]uint64
}

func (c *modelCounts) add(model core.ModelName) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byModel == nil {
		c.byModel = map[core.ModelName]uint64{}
	}
	c.byModel[model]++
}

func (c *modelCounts) all() map[core.ModelName]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.byModel)
}

func (c *modelCounts) forget(isRemoved func(core.ModelName) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byModel, func(m core.ModelName, _ uint64) bool { return isRemoved(m) })
}

func (c *modelCounts) has(model core.ModelName) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byModel[model] > 0
}

// requestCounts holds the counts of a status that the pool does not have; see [core.ModelStatus]. forwarded counts the
// arrivals for models that the pool lacks. A client's request that the pool serves takes no lock here.
type requestCounts struct{ forwarded, failures, spilledIn, spilledInFailures modelCounts }

// forget frees the counts of removed models.
func (c *requestCounts) forget(isRemoved func(core.ModelName) bool) {
	c.forwarded.forget(isRemoved)
	c.failures.forget(isRemoved)
	c.spilledIn.forget(isRemoved)
	c.spilledInFailures.forget(isRemoved)
}

// countArrival counts a new request for a model, and reports whether the pool has that model.
func (x *exchange) countArrival(model core.ModelName) bool {
	counts := &x.proxy.metrics.counts
	isLocal := x.proxy.local.Pool.CountArrival(model)
	switch {
	case isLocal && x.req.From != "":
		counts.spilledIn.add(model)
	case !isLocal && x.isForwarded():
		counts.forwarded.add(model)
	}
	return isLocal
}

// isForwarded reports whether a client's request counts here even if the pool lacks its model. A model that has
// counted before still does when its last region stops listing it.
func (x *exchange) isForwarded() bool {
	return x.req.From == "" && !x.req.NoSlot && (x.req.IsListed || x.proxy.metrics.counts.forwarded.has(x.req.Model))
}

// countLeg counts the arrival of a request that the gateway may have sent before, and reports whether the pool has its
// model. A request counts once, under its last model, and only its last result can be a failure.
func (x *exchange) countLeg() (isLocal bool) {
	counts, account := &x.proxy.metrics.counts, x.account
	if account.FailedFor != "" {
		counts.spilledInFailures.add(account.FailedFor)
		account.FailedFor = ""
	}
	if x.fleet != nil || x.req.NoSlot {
		return false
	}
	isLocal = x.countArrival(x.req.Model)
	if x.req.From == "" && (isLocal || x.isForwarded()) {
		if account.ArrivedFor != "" {
			counts.spilledIn.add(account.ArrivedFor)
		}
		account.ArrivedFor = x.req.Model
	}
	return isLocal
}

// countFailure counts a finished request if it was rejected or has failed.
func (x *exchange) countFailure() {
	if x.end == core.EndServed || x.end == core.EndClientGone {
		return
	}
	counts := &x.proxy.metrics.counts
	counts.failures.add(x.req.Model)
	if x.req.From != "" {
		counts.spilledInFailures.add(x.req.Model)
	} else {
		x.account.FailedFor = x.req.Model
	}
}

// Forwarded returns, per model, the number of clients' requests that have arrived while the pool lacked that model.
func (p *Proxy) Forwarded() map[core.ModelName]uint64 { return p.metrics.counts.forwarded.all() }

// Failures returns, per model, the number of requests that were rejected or failed since the proxy was created. It
// excludes attempts that a retry made up for, invalid requests, and requests that the client canceled.
func (p *Proxy) Failures() map[core.ModelName]uint64 { return p.metrics.counts.failures.all() }

// SpilledInCounts returns, per model, the number of requests that are counted elsewhere, and how many failures are.
// See [core.ModelStatus.SpilledIn].
func (p *Proxy) SpilledInCounts() (arrivals, failures map[core.ModelName]uint64) {
	return p.metrics.counts.spilledIn.all(), p.metrics.counts.spilledInFailures.all()
}
