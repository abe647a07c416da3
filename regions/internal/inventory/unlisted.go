package inventory

import (
	"context"
	"net/http"
	"net/netip"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/engine"
)

// This file handles servers without a model list, whose models come from the configuration.

// signsOfLife are the paths that tell such a server from a proxy with a wrong route, in order of preference.
var signsOfLife = []string{"/health", "/v1/embeddings", "/v1/chat/completions", "/v1/completions"}

// lacksList reports whether a request for the model list has found that there is none.
func lacksList(err error) bool {
	return statusOf(err) == http.StatusNotFound || statusOf(err) == http.StatusMethodNotAllowed
}

// showsLife reports whether the status of a GET request shows that its path exists.
func showsLife(status int) bool {
	return status == http.StatusOK || status == http.StatusMethodNotAllowed
}

// inspectUnlisted identifies a server whose model list has failed with listErr.
func (v *Inventory) inspectUnlisted(ctx context.Context, at netip.AddrPort, listErr error) (Server, error) {
	_, err := v.get(ctx, at, engine.AbsentPath)
	absent := responseStatus(err)
	if absent == 0 {
		return Server{}, err
	}
	for _, path := range signsOfLife {
		_, err := v.get(ctx, at, path)
		switch status := responseStatus(err); {
		case status == 0, status >= http.StatusInternalServerError:
			return Server{}, err
		case status != absent && showsLife(status):
			s := Server{Engine: engine.Named(engine.Generic), unlisted: true}
			s.Engine.HealthPath = path
			return s, nil
		}
	}
	return Server{}, listErr
}

// recordSignOfLife returns the health that a request for a pod's sign of life has shown. After a failure, every round
// asks again, as it would for a model list.
func (v *Inventory) recordSignOfLife(e *entry, err error) regions.Sight {
	if showsLife(responseStatus(err)) {
		return regions.SawReady
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	e.listIsFresh = false
	return healthOf(err)
}

// configuredList returns the list that a pod without one would have.
func configuredList(pod *regions.Pod) engine.List {
	list := engine.List{Engine: engine.Named(engine.Generic)}
	for _, m := range pod.Models {
		list.Models = append(list.Models, engine.Model{Name: m.Name})
	}
	return list
}
