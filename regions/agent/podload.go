package agent

import (
	"context"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// maxGaugeRequests bounds the pods that wait for an extra scrape. The pool asks again for those that find no room.
const maxGaugeRequests = 64

// wantGauges implements pool.Options.WantGauges.
func (a *Agent) wantGauges(pod core.PodID) {
	select {
	case a.gaugeRequests <- pod:
	default:
	}
}

// scrapeOnRequest makes the extra scrapes until ctx is canceled.
func (a *Agent) scrapeOnRequest(ctx context.Context) error {
	var scrapes sync.WaitGroup
	defer scrapes.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case pod := <-a.gaugeRequests:
			scrapes.Go(func() { a.signals.ScrapeNow(ctx, pod) })
		}
	}
}

// surveyLoaded tells the pool which models a pod has in memory.
func (a *Agent) surveyLoaded(ctx context.Context, pod core.PodID) {
	asked := a.opts.Now()
	if models, known := a.inventory.Loaded(ctx, pod); known {
		a.pool.SetLoadedModels(asked, pod, models)
	}
}
