package engine

import (
	"net/http"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestRoutersSetOnlyHeadersThatClientsCannot(t *testing.T) {
	for _, row := range engines {
		if row.Router == nil || row.Router.Prioritize == nil {
			continue
		}
		h := http.Header{}
		row.Router.Prioritize(h, core.ClassHigh)
		for name := range h {
			if !IsRouterControl(name) {
				t.Errorf("%s: clients can set %s", row.Name, name)
			}
		}
	}
}

func FuzzRouterPages(f *testing.F) {
	f.Add([]byte(`{"endpoints":[],"instances":[{"endpoint":"generate"}],"namespaces":{"":{"ready":true,"worker_types":{"decode":{"workers":99999}}}}}`))
	f.Add([]byte(`{"workers":[{"url":"http://localhost:1","is_healthy":true},{"url":"%"}]}`))
	f.Add([]byte("llm_d_epp_ready_endpoints{name=\"p\"} 1e6\nllm_d_epp_average_queue_size 0.5\n"))
	f.Fuzz(func(t *testing.T, page []byte) {
		for _, row := range engines {
			if row.Router == nil {
				continue
			}
			frontend := Frontend{Metrics: row.Metrics, Get: func(string) (int, []byte, error) { return http.StatusOK, page, nil }}
			if _, err := row.Router.Detect(frontend); err != nil {
				t.Errorf("%s: %v", row.Name, err)
			}
			all, _ := row.Router.Workers(frontend, []core.ModelName{"m"})
			if w := all["m"]; w.Count < 0 || w.Count > maxWorkers || len(w.IDs) > maxWorkers || !slices.IsSorted(w.IDs) {
				t.Errorf("%s: got %+v", row.Name, w)
			}
		}
	})
}
