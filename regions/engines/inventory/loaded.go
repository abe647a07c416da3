package inventory

import (
	"context"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Loaded returns the models that a pod has in memory, under each name that a pool may have for them. known is false if
// the pod does not say.
func (inv *Inventory) Loaded(ctx context.Context, pod core.PodID) (models []core.ModelName, known bool) {
	s := inv.find(pod)
	e, at := &s.server.Engine, s.addresses().OpenAI
	if e.LoadedPath == "" {
		return nil, false
	}
	ctx, cancel := inv.withTimeout(ctx, at, queryTimeout, requestsPerCheck)
	defer cancel()
	page, err := inv.get(ctx, at, e.LoadedPath)
	if err == nil {
		models, err = e.ParseLoaded(page)
	}
	if err != nil {
		return nil, false
	}
	for _, configured := range s.pod.Models {
		if m, has := e.Find(s.listed, configured.Name); has && slices.Contains(models, m.Name) {
			models = append(models, configured.Name)
		}
	}
	if m, has := e.Find(s.listed, s.ownName(s.pod.ServeAs)); has && slices.Contains(models, m.Name) {
		models = append(models, s.pod.ServeAs)
	}
	return models, true
}
