package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/regions/engines/variants"
)

const (
	compareEvery   = 5 * time.Second
	variantsRemedy = "If they are different models, give each its own name with serve_as on its backend or discovery source. Otherwise finish the rollout, or give all pods the same model path."
)

// modelOnEngine names the pods whose fingerprints can be compared. Those of two engines differ even for equal weights.
type modelOnEngine struct {
	model  core.ModelName
	engine string
}

// watchVariants reports the models whose pods have different weights, until ctx is done.
func (a *Agent) watchVariants(ctx context.Context) error {
	var histories map[modelOnEngine]variants.History
	var reported []string
	for range wakeup.Every(ctx, compareEvery) {
		next := map[modelOnEngine]variants.History{}
		var found []string
		for key, pods := range a.weightsOfPods() {
			h := histories[key]
			if h.Observe(a.opts.Now(), pods) {
				found = append(found, describeVariants(key.model, pods))
			}
			next[key] = h
		}
		slices.Sort(found)
		var err error
		if len(found) > 0 {
			err = errors.New(strings.Join(found, "\n"))
		}
		if err != nil && !slices.Equal(found, reported) {
			a.log.Warn("pods serve different models under one name", "error", err, "remedy", variantsRemedy)
		}
		diagnostics.Set(a.log, "variants", diagnostics.Problem{Kind: diagnostics.Other, Title: "Pods serve different models under one name", Remedy: variantsRemedy}, err)
		histories, reported = next, found
	}
	return nil
}

// weightsOfPods returns the known weights of the pods that stay.
func (a *Agent) weightsOfPods() map[modelOnEngine]map[core.PodID]variants.Pod {
	sources := map[core.PodID]int{}
	a.podsMu.Lock()
	for source, pods := range a.podsBySource {
		for _, p := range pods {
			sources[p.ID] = max(sources[p.ID], source)
		}
	}
	a.podsMu.Unlock()
	all := map[modelOnEngine]map[core.PodID]variants.Pod{}
	for _, p := range a.catalog.Load().Pods {
		engine := a.engine(p.ID)
		for _, m := range p.Models {
			reading, _ := a.signals.Reading(p.ID, m.Name)
			if p.Terminating || reading.Facts.Fingerprint == (core.Fingerprint{}) {
				continue
			}
			key := modelOnEngine{m.Name, engine}
			if all[key] == nil {
				all[key] = map[core.PodID]variants.Pod{}
			}
			all[key][p.ID] = variants.Pod{Source: sources[p.ID], Weights: reading.Facts.Fingerprint}
		}
	}
	return all
}

// describeVariants names two of the pods, which must not all be alike.
func describeVariants(model core.ModelName, pods map[core.PodID]variants.Pod) string {
	ids := slices.Sorted(maps.Keys(pods))
	other := slices.IndexFunc(ids, func(id core.PodID) bool { return pods[id].Weights != pods[ids[0]].Weights })
	return fmt.Sprintf("%s has other weights or settings on %s than on %s", model, ids[other], ids[0])
}
