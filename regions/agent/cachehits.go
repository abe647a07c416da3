package agent

import (
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/hitrate"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

func (a *Agent) countScrapedHits(model core.ModelName, growth hitrate.Tokens) {
	a.cacheHits.AddScraped(a.opts.Now(), model, growth)
}

// watchResponseHits makes a gateway with the given options also pass its records to countResponseHits.
func (a *Agent) watchResponseHits(o *gateway.Options) {
	store := o.Record
	o.Record = func(r *usage.Record) {
		a.countResponseHits(r)
		store(r)
	}
}

// countResponseHits counts a request's prompt if a local pod has served it and reported its size.
func (a *Agent) countResponseHits(r *usage.Record) {
	isLocal := r.Pod != "" && r.SpilledTo == "" && r.Provider == ""
	if isLocal && !r.Estimated {
		tokens := hitrate.Tokens{Prompt: uint64(r.Input), Cached: uint64(r.PodCached)}
		a.cacheHits.AddResponse(r.Time, core.ModelName(r.Model), core.PodID(r.Pod), tokens)
	}
}
