package engine

import (
	"fmt"
	"math"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// llmdPrefix, followed by the name of the workers' engine, names an llm-d whose workers do not run vLLM.
	llmdPrefix = LLMD + "/"

	llmdObjective    = "X-Llm-D-Inference-Objective"
	llmdOldObjective = "X-Gateway-Inference-Objective"
)

// llmdRouter describes llm-d's gateway, which passes all other paths to a random worker, and its endpoint picker, which
// has the metrics.
var llmdRouter = &Router{
	Detect: func(f Frontend) (bool, error) {
		_, body, err := f.Get(f.Metrics.Path)
		page, _ := f.Metrics.Parse(body) // another server's page has no pool
		return page.Pool != "", err
	},
	Workers:        llmdWorkers,
	ListsOneWorker: true,
	// The gauges are means over the workers. Some workers have a queue long before the pool is full.
	Load: func(g Gauges, page *Page, _ int) Gauges {
		workers := float64(page.Workers)
		waiting := math.Floor(max(0, g.Waiting)) * workers
		running := math.Round((max(0, g.Running)+max(0, g.Waiting))*workers) - waiting
		return Gauges{Running: running, Waiting: waiting + float64(page.Held), KVCache: g.KVCache}
	},
	// The picker gives the default priority to an objective that does not exist.
	Prioritize: func(h http.Header, class core.Class) {
		objective := "rhumb-" + class.String()
		h.Set(llmdObjective, objective)
		h.Set(llmdOldObjective, objective)
	},
}

// llmdRow returns the row for a picker whose gauges have the given names.
func llmdRow(prefix, workers, perWorker, held string) Engine {
	return Engine{
		Name: LLMD, Router: llmdRouter,
		Metrics: Metrics{
			Path: "/metrics", Running: prefix + "average_running_requests", Waiting: prefix + "average_queue_size",
			KVCache: prefix + "average_kv_cache_utilization", Workers: prefix + workers, Held: held,
			PerWorker: prefix + perWorker,
		},
	}.fronting(vllm)
}

// withWorkers returns llm-d's row for a pool whose workers run the given engine.
func (e Engine) withWorkers(worker Engine) Engine {
	if worker.Name != VLLM {
		e.Name = llmdPrefix + worker.Name
	}
	return e.fronting(worker)
}

// decodingWorkers returns the number of ready workers, without those that only read prompts. The picker exports no
// roles, so those are recognized by the names that llm-d's guides give their pods.
func decodingWorkers(page *Page) int {
	decoding := 0
	for _, name := range page.WorkerNames {
		if !strings.Contains(name, "prefill") || strings.Contains(name, "decode") {
			decoding++
		}
	}
	if decoding == 0 {
		return page.Workers // the names say nothing about roles
	}
	return min(decoding, page.Workers)
}

func llmdWorkers(f Frontend, models []core.ModelName) (map[core.ModelName]Workers, error) {
	body, err := f.getOK(f.Metrics.Path)
	if err != nil {
		return nil, err
	}
	page, err := f.Metrics.Parse(body)
	if err != nil {
		return nil, err
	}
	if page.Pool == "" {
		return nil, fmt.Errorf("the endpoint picker does not export %s", f.Metrics.Workers)
	}
	workers := newWorkers(decodingWorkers(&page), []string{"pool " + page.Pool})
	workers.LoadIsShared = true
	all := map[core.ModelName]Workers{}
	for _, name := range models {
		all[name] = workers
	}
	return all, nil
}
