package agent

import (
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// addIndicators sets the fields of each model's status that directors show to operators but do not plan with: failed
// and spilled-in requests, prefix cache hits and KV cache utilization.
func (a *Agent) addIndicators(models []regions.ModelStatus) {
	type usage struct{ sum, pods int }
	kv := map[regions.ModelName]usage{}
	for at, full := range a.signals.KVUsage() {
		if p, known := a.pool.Pod(at.Pod, at.Model); known && p.State.Takes() {
			kv[p.Model] = usage{kv[p.Model].sum + int(min(full, regions.Whole)), kv[p.Model].pods + 1}
		}
	}
	failures := a.proxy.Failures()
	spilledIn, spilledInFailures := a.proxy.SpilledInCounts()
	cacheUse := a.cacheHits.Recent(a.opts.Now())
	for i := range models {
		m := &models[i]
		m.Failures = failures[m.Name]
		m.SpilledIn = spilledIn[m.Name]
		m.SpilledInFailures = spilledInFailures[m.Name]
		m.CacheQueries = cacheUse[m.Name].Prompt
		m.CacheHits = cacheUse[m.Name].Cached
		if u := kv[m.Name]; u.pods > 0 {
			m.KV, m.HasKV = regions.Permille(u.sum/u.pods), true
		}
	}
}

// largestSpills returns as many of the agent's spillover counts as fit in a status.
func (a *Agent) largestSpills() []regions.Spill {
	if a.spill == nil {
		return nil
	}
	all := a.spill.Running()
	return all[:min(len(all), wire.MaxSpills)]
}
