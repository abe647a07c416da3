package engine

import (
	"bytes"
	"net/http"
	"net/netip"
	"net/url"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// readinessPath is where the SGLang router and its fork, the vLLM router, say whether they have a healthy worker. On the
// latter, /health fails if any worker does.
const readinessPath = "/readiness"

// listingRouter describes one of those two. They know of no queue, and count requests only under some policies.
func listingRouter(fronts ...string) *Router {
	return &Router{
		Fronts: fronts,
		Detect: func(f Frontend) (bool, error) {
			status, body, err := f.Get(readinessPath)
			return status == http.StatusOK && bytes.Contains(body, []byte(`"healthy_workers"`)) ||
				status == http.StatusServiceUnavailable && bytes.Contains(body, []byte("healthy workers")), err
		},
		Workers: listedWorkers,
	}
}

// listedWorker is an entry of the page /workers.
type listedWorker struct {
	URL     string         `json:"url"`
	Model   core.ModelName `json:"model_id"`
	Type    string         `json:"worker_type"`
	Healthy bool           `json:"is_healthy"`
}

func listedWorkers(f Frontend, models []core.ModelName) (map[core.ModelName]Workers, error) {
	var page struct {
		Workers []listedWorker `json:"workers"`
	}
	if err := f.getJSON("/workers", &page); err != nil {
		return nil, err
	}
	all := map[core.ModelName]Workers{}
	for _, name := range models {
		// The router may not know its workers' models, or know them by other names.
		named := slices.ContainsFunc(page.Workers, func(w listedWorker) bool { return w.Model == name })
		count, ids := 0, []string(nil)
		for _, w := range page.Workers {
			if w.Type == "prefill" || named && w.Model != name {
				continue
			}
			if ids = append(ids, w.id(f.Addr)); w.Healthy {
				count++
			}
		}
		if len(ids) > 0 {
			all[name] = newWorkers(count, ids)
		}
	}
	return all, nil
}

// id returns the worker's URL. A loopback URL means another worker on each machine.
func (w listedWorker) id(frontend netip.Addr) string {
	u, err := url.Parse(w.URL)
	if err != nil || frontend.IsLoopback() {
		return w.URL
	}
	if addr, _ := netip.ParseAddr(u.Hostname()); addr.IsLoopback() || addr.IsUnspecified() || u.Hostname() == "localhost" {
		return frontend.String() + " " + w.URL
	}
	return w.URL
}
