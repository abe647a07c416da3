package engine

import (
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	dynamoOwner          = "nvidia"      // in its model list
	dynamoTenant         = "X-Tenant-Id" // overrides the cache salts in a request's body
	dynamoPriority       = "X-Dynamo-Request-Priority"
	dynamoStrictPriority = "X-Dynamo-Request-Strict-Priority"
)

var dynamoRouter = &Router{
	Fronts: []string{Generic}, // other servers also list their models as owned by nvidia
	Owner:  dynamoOwner,       // spares all others a request for /health
	Detect: func(f Frontend) (bool, error) {
		status, body, err := f.Get("/health")
		var page dynamoHealth
		return status == http.StatusOK && json.Unmarshal(body, &page) == nil && page.Instances != nil && page.Endpoints != nil, err
	},
	Workers: dynamoWorkers,
	// The frontend counts a request as queued until its first token, so one for each worker may just be starting.
	Load: func(g Gauges, _ *Page, workers int) Gauges {
		waiting := max(0, g.Waiting-float64(workers))
		return Gauges{Running: max(0, g.Running-waiting), Waiting: waiting, KVCache: -1}
	},
	// Both headers are always set, because they override the priorities in a request's body.
	Prioritize: func(h http.Header, class core.Class) {
		h.Set(dynamoPriority, strconv.Itoa(int(class)))
		h.Set(dynamoStrictPriority, strconv.Itoa(max(0, int(class))))
	},
	ForgetsModels: true,
}

// dynamoHealth is the page /health.
type dynamoHealth struct {
	Endpoints []string `json:"endpoints"`
	Instances []struct {
		Namespace string `json:"namespace"`
		Component string `json:"component"`
		Endpoint  string `json:"endpoint"`
		ID        uint64 `json:"instance_id"`
	} `json:"instances"`
}

// ids returns the IDs of the workers that decode, in the namespaces for which in is true.
func (h *dynamoHealth) ids(in func(namespace string) bool) (ids []string) {
	for _, i := range h.Instances {
		if i.Endpoint == "generate" && i.Component != "prefill" && in(i.Namespace) {
			ids = append(ids, strconv.FormatUint(i.ID, 16))
		}
	}
	return ids
}

// dynamoReadiness is the page /v1/models/MODEL/ready.
type dynamoReadiness struct {
	Namespaces map[string]struct {
		Ready bool `json:"ready"`
		Types map[string]struct {
			Workers int `json:"workers"`
		} `json:"worker_types"`
	} `json:"namespaces"`
}

func dynamoWorkers(f Frontend, models []core.ModelName) (map[core.ModelName]Workers, error) {
	var health dynamoHealth
	if err := f.getJSON("/health", &health); err != nil {
		return nil, err
	}
	all := map[core.ModelName]Workers{}
	for _, name := range models {
		status, body, err := f.Get(ModelsPath + "/" + string(name) + "/ready")
		if err != nil {
			return nil, err
		}
		var page dynamoReadiness
		if status != http.StatusOK || json.Unmarshal(body, &page) != nil {
			page = dynamoReadiness{}
		}
		count := 0
		for _, n := range page.Namespaces {
			if n.Ready {
				count += n.Types["aggregated"].Workers + n.Types["decode"].Workers
			}
		}
		// Without that page, nothing tells which model a worker has. The model list says whether there are any.
		if count > 0 {
			all[name] = newWorkers(count, health.ids(func(namespace string) bool { return page.Namespaces[namespace].Ready }))
		} else if ids := health.ids(func(string) bool { return true }); len(models) == 1 && len(ids) > 0 {
			all[name] = newWorkers(len(ids), ids)
		}
	}
	return all, nil
}
