package agent

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
)

// Canary configures synthetic inference probes. A pod that has served no
// request for the duration Every is asked to generate one token from the prompt
// Text. If Every is zero, a pod gets one only after requests have failed or stalled.
type Canary struct {
	Every time.Duration
	Text  string
}

// canary is a probe.Prober that sends a synthetic inference request, which makes a pod generate one
// token.
type canary struct {
	generate   func(context.Context, core.Pod, core.ModelName, string) (core.ObservationKind, error)
	requestsOn func(core.PodID) int
	text       string
	log        *slog.Logger
	warned     sync.Map // models for which an inconclusive canary was logged
	good       sync.Map // models whose canary has succeeded on some pod
}

// defaultCanaryText is the prompt of canaries if [Canary.Text] is empty.
const defaultCanaryText = "Hello"

// send has the pod generate one token. The result is zero if it is inconclusive.
func (c *canary) send(ctx context.Context, pod core.Pod, model core.ModelName) (core.ObservationKind, error) {
	observed, err := c.generate(ctx, pod, model, c.text)
	if observed == core.SawReady {
		c.good.Store(model, true)
	}
	if refused, ok := errors.AsType[*triton.StatusError](err); ok && refused.Status == http.StatusBadRequest {
		// Triton returns 400 both for an invalid request and for a dead backend. If the same
		// request has succeeded before, it is valid, so the backend must be dead.
		if _, good := c.good.Load(model); good {
			observed = core.SawNotReady
		}
	}
	return observed, err
}

// Probe implements probe.Prober.
func (c *canary) Probe(ctx context.Context, pod core.Pod, model core.ModelName) core.Observation {
	observed, err := c.send(ctx, pod, model)
	if observed == core.SawTimeout && c.requestsOn(pod.ID) > 0 {
		return core.Observation{} // inconclusive: the canary may have waited behind real work
	}
	if observed == 0 && ctx.Err() == nil {
		// Warn once per model, since the cause is the same on all of the model's
		// pods.
		if _, seen := c.warned.LoadOrStore(model, true); !seen {
			c.log.Warn("canary probe was inconclusive", "pod", pod.ID, "model", model, "error", err)
		}
	}
	return core.Observation{Pod: pod.ID, Model: model, Kind: observed}
}

// forget frees what is known of removed models.
func (c *canary) forget(ended metricseries.Ended) {
	for _, models := range []*sync.Map{&c.warned, &c.good} {
		for model := range models.Range {
			if ended.Model(model.(core.ModelName)) {
				models.Delete(model)
			}
		}
	}
}
