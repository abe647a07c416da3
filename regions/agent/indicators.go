package agent

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// addIndicators sets the fields of each model's status that directors show to operators but do not plan with: failed
// and spilled-in requests, prefix cache hits and KV cache utilization.
func (a *Agent) addIndicators(models []core.ModelStatus) {
	type usage struct{ sum, pods int }
	kv := map[core.ModelName]usage{}
	for at, full := range a.signals.KVUsage() {
		if p, known := a.pool.Pod(at.Pod, at.Model); known && p.State.Takes() {
			kv[p.Model] = usage{kv[p.Model].sum + int(min(full, core.Whole)), kv[p.Model].pods + 1}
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
			m.KV, m.HasKV = core.Permille(u.sum/u.pods), true
		}
	}
}

// forwardedModels returns the request counts of the models that have no entry in listed. If they do not all fit in a status, it
// returns the busiest.
func (a *Agent) forwardedModels(listed []core.ModelStatus) (out []core.ModelStatus) {
	failures := a.proxy.Failures()
	repeats, repeatedFailures := a.proxy.SpilledInCounts()
	for name, arrivals := range a.proxy.Forwarded() {
		if roster.FindEntry(listed, name) == nil {
			out = append(out, core.ModelStatus{
				Name: name, Queued: uint32(min(a.local.Queue.WaitingFor(name), wire.MaxRequests)), Arrivals: arrivals, Failures: failures[name],
				SpilledIn: repeats[name], SpilledInFailures: repeatedFailures[name],
			})
		}
	}
	slices.SortFunc(out, func(x, y core.ModelStatus) int {
		return cmp.Or(cmp.Compare(y.Arrivals, x.Arrivals), cmp.Compare(x.Name, y.Name))
	})
	return out[:min(len(out), wire.MaxForwarded)]
}

// largestSpills returns as many of the agent's spillover counts as fit in a status.
func (a *Agent) largestSpills() []core.Spill {
	if a.spill == nil {
		return nil
	}
	all := a.spill.Running()
	return all[:min(len(all), wire.MaxSpills)]
}
