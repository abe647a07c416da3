package signals

import (
	"context"
	"net/netip"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
)

// refreshLayout reads a model's layout. After an error, the previous one still applies.
func (s *Signals) refreshLayout(ctx context.Context, w *watch, at netip.AddrPort, name core.ModelName) {
	within, cancel := context.WithTimeout(ctx, s.options.Timeout)
	defer cancel()
	layout, err := s.asker.Layout(within, at, name)
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.models[name]
	if w.stopped || m == nil || ctx.Err() != nil {
		return
	}
	if err != nil && !m.layoutFails {
		s.options.Logger.Warn("failed to read the model's batching configuration", "pod", w.pod.ID, "model", name, "error", err)
	}
	if m.layoutFails = err != nil; err == nil && layout.Engine != "" {
		m.layout = layout
		w.applyMetricsLocked(name, m)
		s.publishLocked(w, name, m, s.options.Now())
	}
}

// llmEngines returns the models for which an LLM backend reports metrics of its own.
func llmEngines(page triton.Metrics) (engines []core.ModelName) {
	for name, m := range page.Models {
		if hasEngineMetrics(m) {
			engines = append(engines, name)
		}
	}
	return engines
}

func hasEngineMetrics(m triton.ModelMetrics) bool {
	return m.Batch != nil || m.KV != nil || m.Tokens != nil
}

// engineLocked returns the model under whose name an LLM backend reports on the given model's requests, or "".
func (w *watch) engineLocked(name core.ModelName) core.ModelName {
	switch {
	case hasEngineMetrics(w.page.Models[name]):
		return name
	case len(w.models) == 1 && len(w.engines) == 1:
		return w.engines[0]
	default:
		return w.models[name].layout.Calls(w.engines)
	}
}

// modelMetricsLocked returns a model's metrics from the last scrape, with the queues of its steps and the metrics of
// its engine.
func (w *watch) modelMetricsLocked(name core.ModelName) triton.ModelMetrics {
	on, met := w.page.Models[name]
	if !met {
		on.Pending = -1
	}
	if engine, has := w.page.Models[w.engineLocked(name)]; has {
		on.Batch, on.KV, on.Tokens = engine.Batch, engine.KV, engine.Tokens
		return on
	}
	for _, step := range w.models[name].layout.Steps {
		if inner, has := w.page.Models[step]; has && step != name && inner.Pending >= 0 {
			on.Pending = max(0, on.Pending) + inner.Pending
		}
	}
	return on
}

// applyMetricsLocked records what the last scrape shows about a model for good.
func (w *watch) applyMetricsLocked(name core.ModelName, m *model) {
	on := w.modelMetricsLocked(name)
	m.queues = m.queues || on.Pending > 0 || m.layout.Batch > 0
	if on.Batch != nil && on.Batch.Max > 0 {
		m.reported = int(min(on.Batch.Max, maxReported))
	}
}
