package inventory

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
)

// surveyEvery is the least interval at which a router is asked for its workers. It comes to every second round.
const surveyEvery = 800 * time.Millisecond

// survey is what a router has said of its workers. Its maps are never modified.
type survey struct {
	at      time.Time // when the last began
	ok      bool      // the last succeeded; otherwise workers is older
	workers map[core.ModelName]engine.Workers
	slots   map[core.ModelName]int // of one worker, according to the last metrics
}

// lacksWorkers reports whether the router has just said that a model has no ready worker.
func (s *survey) lacksWorkers(name core.ModelName) bool {
	w, counted := s.workers[name]
	return s.ok && counted && w.Count == 0
}

// mostWorkers returns the largest number of workers of any model.
func (s *survey) mostWorkers() (most int) {
	for _, w := range s.workers {
		most = max(most, w.Count)
	}
	return most
}

// frontend gives a router's row access to a pod's pages.
func (inv *Inventory) frontend(ctx context.Context, pod *core.Pod, row *engine.Engine) engine.Frontend {
	at := cmp.Or(pod.OpenAI, pod.HTTP)
	if len(row.Router.Fronts) == 0 {
		at = pod.Metrics
	}
	return engine.Frontend{Addr: at.Addr(), Metrics: row.Metrics, Get: func(path string) (int, []byte, error) {
		body, err := inv.get(ctx, at, path)
		if e, ok := errors.AsType[*triton.StatusError](err); ok {
			return e.Status, []byte(e.Message), nil
		} else if err != nil {
			return 0, nil, err
		}
		return http.StatusOK, body, nil
	}}
}

// findRouter returns the router that a pod is, or the zero Engine. last is the one found before, which stays while
// it cannot be asked.
func (inv *Inventory) findRouter(ctx context.Context, pod *core.Pod, list *engine.List, last *engine.Engine) (engine.Engine, error) {
	if pod.Engine != "" {
		return engine.Engine{}, nil
	}
	for _, row := range list.Routers(hasMetricsAddress(pod)) {
		is, err := inv.detect(ctx, pod, &row)
		switch {
		case is:
			return row, nil
		case err == nil:
		case row.Router == last.Router:
			return *last, nil
		case len(row.Router.Fronts) > 0: // an engine can serve without its metrics address; see Inventory.Metrics
			return engine.Engine{}, err
		}
	}
	return engine.Engine{}, nil
}

// detect asks a pod whether it is a router. A metrics address that hangs must leave time for the rest of the inspection.
func (inv *Inventory) detect(ctx context.Context, pod *core.Pod, row *engine.Engine) (bool, error) {
	if len(row.Router.Fronts) == 0 {
		var cancel context.CancelFunc
		ctx, cancel = inv.withTimeout(ctx, pod.Addr(), inv.timeouts.Answer/4, 1)
		defer cancel()
	}
	return row.Router.Detect(inv.frontend(ctx, pod, row))
}

func hasMetricsAddress(pod *core.Pod) bool {
	return pod.Metrics.IsValid() && pod.Metrics != cmp.Or(pod.OpenAI, pod.HTTP)
}

// noticeRouter has a pod inspected again if a router answers at its metrics address, having been down before.
func (inv *Inventory) noticeRouter(s *state, at netip.AddrPort, page []byte) {
	if s.server.Engine.Router != nil || s.pod.Engine != "" || !hasMetricsAddress(&s.pod) {
		return
	}
	get := func(string) (int, []byte, error) { return http.StatusOK, page, nil }
	for _, row := range s.list.Routers(true) {
		if len(row.Router.Fronts) > 0 {
			continue
		}
		if is, _ := row.Router.Detect(engine.Frontend{Addr: at.Addr(), Metrics: row.Metrics, Get: get}); is {
			inv.Refresh(s.pod.ID)
		}
	}
}

// Survey asks a router for its workers, if that is due, and returns them by model. Call it after each round of
// [Inventory.Check]. known is false if no pod has ever been a router.
func (inv *Inventory) Survey(ctx context.Context, id core.PodID) (_ map[core.ModelName]engine.Workers, known bool) {
	e := inv.entry(id)
	if e == nil || !inv.anyRouter.Load() {
		return nil, false
	}
	s := inv.snapshot(e)
	if s.server.Engine.Router == nil {
		return nil, true
	}
	if time.Since(s.survey.at) >= surveyEvery {
		s.survey = inv.askWorkers(ctx, e, &s)
	}
	all := map[core.ModelName]engine.Workers{}
	for name, w := range s.survey.workers {
		if w.Slots = s.survey.slots[name]; w.Slots > 0 {
			w.Source = core.SlotsReported
		}
		all[name] = w
	}
	return withServedKey(&s, all), true
}

// askWorkers runs a survey. If it fails, the previous workers stay.
func (inv *Inventory) askWorkers(ctx context.Context, e *entry, s *state) survey {
	var models []core.ModelName
	for _, m := range s.server.Models {
		if m.Base == "" && len(models) < roster.MaxNames {
			models = append(models, m.Name)
		}
	}
	began := time.Now()
	within, cancel := inv.withTimeout(ctx, s.pod.Addr(), inspectTimeout, requestsPerInspection)
	defer cancel()
	workers, err := s.server.Engine.Router.Workers(inv.frontend(within, &s.pod, &s.server.Engine), models)
	if ctx.Err() == nil {
		inv.report(e, "workers", err)
	}
	inv.mu.Lock()
	defer inv.mu.Unlock()
	if e.survey.at, e.survey.ok = began, err == nil; err == nil {
		e.survey.workers = workers
	}
	return e.survey
}

// Prioritize sets the headers with which a router learns a request's class.
func (inv *Inventory) Prioritize(id core.PodID, class core.Class, h http.Header) {
	if !inv.anyRouter.Load() {
		return
	}
	if r := inv.Server(id).Engine.Router; r != nil && r.Prioritize != nil {
		r.Prioritize(h, class)
	}
}
