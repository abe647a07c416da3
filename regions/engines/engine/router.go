package engine

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Router describes a server that passes requests on to a pool of workers. A pool may have several such frontends.
type Router struct {
	// Fronts names the engines that its model list can suggest. If it is empty, the router serves its pages on a
	// metrics address of its own, and may front any engine.
	Fronts []string
	// Owner, if not empty, is the owned_by value of the models that it lists.
	Owner string
	// Detect reports whether the frontend is this router.
	Detect func(Frontend) (bool, error)
	// Workers reads the workers of each model. It leaves out a model whose workers the router does not count.
	Workers func(f Frontend, models []core.ModelName) (map[core.ModelName]Workers, error)
	// Load converts a model's gauges to the running and the waiting requests. It is nil if there are no such gauges.
	Load func(g Gauges, page *Page, workers int) Gauges
	// Prioritize sets the headers that give a request its priority. It is nil if there are none.
	Prioritize func(http.Header, core.Class)
	// ForgetsModels reports that the router responds with 404 as soon as a model has no workers.
	ForgetsModels bool
	// ListsOneWorker reports that each model list comes from a random worker, and lacks the adapters of the others.
	ListsOneWorker bool
}

// Frontend gives access to the pages of a router.
type Frontend struct {
	Addr    netip.Addr
	Metrics Metrics
	// Get returns an error only if there is no response. For a status other than 200, body may be shortened.
	Get func(path string) (status int, body []byte, err error)
}

func (f Frontend) getJSON(path string, page any) error {
	body, err := f.getOK(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(body, page); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}

func (f Frontend) getOK(path string) ([]byte, error) {
	status, body, err := f.Get(path)
	if err == nil && status != http.StatusOK {
		return nil, fmt.Errorf("GET %s: status %d: %q", path, status, body)
	}
	return body, err
}

// Workers describes the workers that serve one model behind a frontend.
type Workers struct {
	// Count is the number that are ready, without those that only read prompts.
	Count int
	// IDs are sorted. Frontends that have an ID in common share their workers.
	IDs []string
	// Slots is how many sequences one worker runs, or 0 if that is unknown.
	Slots  int
	Source core.SlotsSource
	// LoadIsShared reports that the gauges count the requests of all frontends.
	LoadIsShared bool
}

// maxWorkers limits [Workers.Count] and the number of IDs.
const maxWorkers = 4096

// newWorkers returns workers within maxWorkers. It takes ownership of ids.
func newWorkers(count int, ids []string) Workers {
	slices.Sort(ids)
	ids = slices.Compact(ids)
	return Workers{Count: min(max(0, count), maxWorkers), IDs: ids[:min(len(ids), maxWorkers)]}
}

// Routers returns the routers that a server with this model list may be. separateMetrics means that it has a metrics
// address of its own.
func (l *List) Routers(separateMetrics bool) (all []Engine) {
	for _, row := range engines {
		switch r := row.Router; {
		case r == nil:
			continue
		case len(r.Fronts) == 0 && separateMetrics:
			row = row.withWorkers(l.Engine)
		case !r.mayList(l):
			continue
		}
		row.AdapterSelector = l.Engine.AdapterSelector // the names in the list depend on it
		all = append(all, row)
	}
	return all
}

// mayList reports whether a model list may be the router's.
func (r *Router) mayList(l *List) bool {
	ownerFits := r.Owner == "" || r.Owner == l.owner || len(l.Models) == 0
	return ownerFits && slices.Contains(r.Fronts, l.Engine.Name)
}
