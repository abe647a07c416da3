package agent

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/triton"
)

// Canary says how often a pod whose requests don't show that it serves is asked to
// generate one token, and from what text. Every 0 asks for none.
type Canary struct {
	Every time.Duration
	Text  string
}

// canary has pods generate a token.
type canary struct {
	generate func(context.Context, regions.Pod, regions.ModelName, string) (regions.Sight, error)
	full     func(regions.PodID) bool
	text     string
	log      *slog.Logger
	warned   sync.Map // models of which it was said that no canary can be made
	good     sync.Map // models whose canaries some pod has answered well
}

// Probe implements probe.Prober.
func (c *canary) Probe(ctx context.Context, pod regions.Pod, model regions.ModelName) regions.Observation {
	sight, err := c.generate(ctx, pod, model, c.text)
	if sight == regions.SawTimeout && !pod.HTTP.IsValid() && c.full(pod.ID) {
		return regions.Observation{} // it waited in the engine's queue behind long requests
	}
	if sight == regions.SawReady {
		c.good.Store(model, true)
	}
	if refused, ok := errors.AsType[*triton.StatusError](err); ok && refused.Status == http.StatusBadRequest {
		// Triton answers so to a question that it can't take, and also for a backend
		// that has died. A question that another pod has taken is the former no more.
		if _, good := c.good.Load(model); good {
			sight = regions.SawNotReady
		}
	}
	if sight == 0 && ctx.Err() == nil {
		// Once for each model: what it lacks it lacks on all pods.
		if _, said := c.warned.LoadOrStore(model, true); !said {
			c.log.Warn("canary probe was inconclusive", "pod", pod.ID, "model", model, "error", err)
		}
	}
	return regions.Observation{Pod: pod.ID, Model: model, Sight: sight}
}
