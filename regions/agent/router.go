package agent

import (
	"context"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// surveyWorkers tells the pool of the workers behind a pod, if it is a router.
func (a *Agent) surveyWorkers(ctx context.Context, pod core.PodID) {
	byModel, known := a.inventory.Survey(ctx, pod)
	if !known {
		return
	}
	c := a.catalog.Load()
	for name, w := range byModel {
		if configured := c.model(name).WorkerSlots; configured > 0 && (w.Slots == 0 || configured < w.Slots) {
			w.Slots, w.Source = configured, core.SlotsConfigured
			byModel[name] = w
		}
	}
	a.pool.SetWorkers(pod, byModel)
}

// routerSlots implements signals.Options.RouterSlots.
func (a *Agent) routerSlots(pod core.PodID, model core.ModelName) (int, core.SlotsSource) {
	if info, _ := a.pool.Pod(pod, model); info.Workers > 0 {
		return info.Slots, info.Source
	}
	return 0, 0
}
