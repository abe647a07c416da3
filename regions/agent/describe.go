package agent

import (
	"context"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/modelstats"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// forwarder is the gateway's Forwarder. It wraps the proxy so that a request for a LoRA adapter counts against the
// adapter's base model and goes only to pods that have the adapter. It also tells what the pods report about their models.
type forwarder struct {
	*proxy.Proxy
	agent      *Agent
	statistics *modelstats.Collector
	ollama     *ollamaCollector
}

func (a *Agent) newForwarder() *forwarder {
	client := triton.New(triton.Options{Dial: a.inventory.Dial, Prepare: a.inventory.Prepare})
	return &forwarder{a.proxy, a, modelstats.NewCollector(a.tritonPods, a.inventory.Statistics), a.newOllamaCollector(client)}
}

// loading reports whether a model that is unknown now may be that of a pod that is still starting. It is called
// for a client that asks for such a model.
func (a *Agent) loading() bool {
	a.sleepers.wakeUnknown(a.opts.Now())
	return a.inventory.Loading(a.opts.Now(), len(a.models()) > 0)
}

// Loading tells the gateway the result of [Agent.loading].
func (p *forwarder) Loading() bool { return p.agent.loading() }

// Statistics returns the sum of the Triton pods' statistics.
func (p *forwarder) Statistics(ctx context.Context) (modelstats.Report, error) {
	return p.statistics.Collect(ctx)
}

func (a *Agent) podsInRotation() map[core.PodID]bool {
	inRotation := map[core.PodID]bool{}
	for _, p := range a.pool.Pods() {
		inRotation[p.ID] = inRotation[p.ID] || p.State.Takes()
	}
	return inRotation
}

func (a *Agent) tritonPods() []modelstats.Pod {
	inRotation := a.podsInRotation()
	var pods []modelstats.Pod
	for _, p := range a.catalog.Load().Pods {
		if p.HTTP.IsValid() {
			pods = append(pods, modelstats.Pod{Address: p.HTTP, Out: !inRotation[p.ID]})
		}
	}
	return pods
}
