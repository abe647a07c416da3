package inventory

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/apipath"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// This file handles servers without a model list, whose models come from the configuration, or from another page.

// signsOfLife are the paths that tell such a server from a proxy with a wrong route, in order of preference.
var signsOfLife = []string{"/health", "/v1/embeddings", "/v1/chat/completions", "/v1/completions"}

// lacksList reports whether a request for the model list has found that there is none.
func lacksList(err error) bool {
	return statusOf(err) == http.StatusNotFound || statusOf(err) == http.StatusMethodNotAllowed
}

// withAddressRemedy adds to such an error the settings that can cause it.
func withAddressRemedy(pod *core.Pod, err error) error {
	if pod.Engine != "" {
		return fmt.Errorf("%w; check the port and path, and that the engine is %s as stated", err, pod.Engine)
	}
	return fmt.Errorf("%w; check the port, and give the path if the server is below one", err)
}

// showsLife reports whether the status of a GET request shows that its path exists.
func showsLife(status int) bool {
	return status == http.StatusOK || status == http.StatusMethodNotAllowed
}

// inspectUnlisted identifies a server whose model list has failed with listErr.
func (inv *Inventory) inspectUnlisted(ctx context.Context, pod *core.Pod, listErr error) (Server, error) {
	at := pod.OpenAI
	if pod.Engine == "" || pod.Engine == engine.Infinity {
		if s, err := inv.inspectInfinity(ctx, at); s.identified() || err != nil {
			return s, err
		}
	}
	_, err := inv.get(ctx, at, engine.AbsentPath)
	absent := responseStatus(err)
	if absent == 0 {
		return Server{}, err
	}
	for _, path := range signsOfLife {
		_, err := inv.get(ctx, at, path)
		switch status := responseStatus(err); {
		case status == 0, status >= http.StatusInternalServerError:
			return Server{}, err
		case status != absent && showsLife(status):
			s, err := inv.describeUnlisted(ctx, pod)
			if err != nil {
				return Server{}, err
			}
			s.Engine.HealthPath = path
			if apipath.Has(path) {
				return s, nil
			}
			return inv.findAPI(ctx, at, s)
		}
	}
	return Server{}, listErr
}

// describeUnlisted tells Text Embeddings Inference, which names its model, from other servers without a list.
func (inv *Inventory) describeUnlisted(ctx context.Context, pod *core.Pod) (Server, error) {
	s := Server{Engine: engine.Named(cmp.Or(pod.Engine, engine.Generic)), unlisted: true}
	if pod.Engine != "" && pod.Engine != engine.TEI {
		return s, nil
	}
	body, err := inv.get(ctx, pod.OpenAI, apipath.Info)
	if responseStatus(err) == 0 {
		return Server{}, err
	}
	var info struct {
		ID     core.ModelName  `json:"model_id"`
		Served core.ModelName  `json:"served_model_name"`
		Type   json.RawMessage `json:"model_type"`
	}
	if json.Unmarshal(body, &info) == nil && info.ID != "" && info.Type != nil {
		s.Engine = engine.Named(engine.TEI)
		if name := cmp.Or(info.Served, info.ID); name.Valid() {
			s.Models = []engine.Model{{Name: name}}
		}
	}
	return s, nil
}

var errNoAPI = errors.New("it has /health, but responds with 404 to every request for inference; " +
	"if it is a worker of a multi-node server, select only the leaders, and otherwise check its port and path")

// findAPI sets s.lacksAPI. Some servers give 404 for a wrong method or model, so it sends a POST that is no request.
func (inv *Inventory) findAPI(ctx context.Context, at netip.AddrPort, s Server) (Server, error) {
	paths := slices.DeleteFunc(apipath.All(), func(path string) bool { return apipath.Of(path).Kind == apipath.Tokenize })
	if inv.ExtraPaths != nil {
		paths = slices.Concat(paths, inv.ExtraPaths())
	}
	for _, path := range paths {
		_, observed, err := inv.client.Fetch(ctx, at, path, "[]")
		if mayOnlyBeBusy(observed) {
			return Server{}, err
		}
		if responseStatus(err) != http.StatusNotFound { // a server may also fail on that request
			return s, nil
		}
	}
	s.lacksAPI = true
	return s, errNoAPI
}

// recordSignOfLife returns the health that a request for a pod's sign of life has shown. After a failure, every round
// asks again, unless the pod may only be busy: the health check of Text Embeddings Inference waits for the running batch.
func (inv *Inventory) recordSignOfLife(e *entry, err error) core.ObservationKind {
	if showsLife(responseStatus(err)) {
		return core.SawReady
	}
	if mayOnlyBeBusy(healthOf(err)) && inv.requests(inv.snapshot(e).pod.ID) > 0 {
		return healthOf(err)
	}
	inv.mu.Lock()
	defer inv.mu.Unlock()
	e.listIsFresh = false
	return healthOf(err)
}

// configuredList returns the list that a pod without one would have.
func configuredList(pod *core.Pod) engine.List {
	list := engine.List{Engine: engine.Named(engine.Generic)}
	for _, m := range pod.Models {
		list.Models = append(list.Models, engine.Model{Name: m.Name})
	}
	return list
}
