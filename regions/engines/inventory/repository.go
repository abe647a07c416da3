package inventory

import (
	"context"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
)

// indexRest is how many times as long as its last reading took an index is left alone, if it only saves other requests.
// Triton lists its storage for each reading, which takes seconds in a cloud bucket.
const indexRest = 50

// repository holds the models that Triton's repository index lists as ready, with their versions where it gives them.
// It is nil if the index is unknown, and never modified.
type repository map[core.ModelName][]int64

// lacks reports whether the index is known, and does not list a model as ready.
func (r repository) lacks(name core.ModelName) bool {
	_, ready := r[name]
	return r != nil && !ready
}

// readRepository reads a pod's index, and also returns its ready models in order.
func (inv *Inventory) readRepository(ctx context.Context, pod core.Pod) (repository, []engine.Model, error) {
	index, err := inv.client.Index(ctx, pod.HTTP)
	if err != nil {
		return nil, nil, err
	}
	ready := make(repository, len(index))
	models := make([]engine.Model, 0, len(index))
	for _, m := range index {
		if m.State != triton.StateReady {
			continue
		}
		versions, listed := ready[m.Name]
		if !listed && m.Name.Valid() {
			models = append(models, engine.Model{Name: m.Name})
		}
		if n, err := strconv.ParseInt(m.Version, 10, 64); err == nil {
			versions = append(versions, n)
		}
		ready[m.Name] = versions
	}
	return ready, models, nil
}

// addRepository reads the index of a KServe pod into s. The index is the list of models of a pod that is configured
// with [core.AnyModel], or whose model to rename must be found, and has no OpenAI model list.
// Other pods need none, and are asked only if they have many models.
func (inv *Inventory) addRepository(ctx context.Context, last *state, s *Server) error {
	pod := last.pod
	_, needsList := wildcard(pod)
	if pod.ServeAs != "" && pod.OwnName == "" {
		needsList = true
	}
	if needsList && s.Engine.Name == "" {
		return inv.listRepository(ctx, last, s)
	}
	began := time.Now()
	if max(len(pod.Models), len(s.Models)) <= modelsPerRound {
		return nil
	}
	if began.Before(last.indexDue) {
		s.index = last.server.index
		return nil
	}
	ctx, cancel := inv.withTimeout(ctx, pod.HTTP, inspectTimeout/2, 1)
	defer cancel()
	s.index, _, _ = inv.readRepository(ctx, pod) // without it, the models are asked about one by one
	due := began.Add(indexRest * time.Since(began))
	inv.updateAt(pod.HTTP, func(known *state) { known.indexDue = due })
	return nil
}

// listRepository takes the models of s from the pod's index.
func (inv *Inventory) listRepository(ctx context.Context, last *state, s *Server) error {
	if known := &last.server; known.index != nil && known.Engine.Name == "" && time.Now().Before(last.indexPace.due) {
		s.index, s.Models, s.Unread = known.index, known.Models, known.Unread
		return nil
	}
	next, err := inv.callAtPace(ctx, last.pod.HTTP, last.indexPace, func(ctx context.Context) (err error) {
		s.index, s.Models, err = inv.readRepository(ctx, last.pod)
		return err
	})
	inv.updateAt(last.pod.HTTP, func(known *state) { known.indexPace = next })
	s.Unread = max(0, len(s.Models)-engine.MaxListed)
	s.Models = s.Models[:len(s.Models)-s.Unread]
	return err
}
