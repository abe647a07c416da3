package agent

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/engines/inventory"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// catalog lists the models and pods of the region, combining the configuration with the results of
// pod inspection. It is immutable.
type catalog struct {
	inventory.Catalog
	configured []Model
	// settings holds the settings of each configured or discovered model. It has no entries for
	// LoRA adapters.
	settings map[core.ModelName]Model
	names    []core.ModelName // of models and adapters, sorted
	listing  *listing.Listing // describes those names
	// adapterGroups holds the adapters by base model and pods.
	adapterGroups []adapterGroup
	// retired lists the models that operators have retired, and withdrawn those that the configuration or the pods
	// still have.
	retired, withdrawn []core.ModelName
	// unwanted lists the models that operators have retired or removed from the configuration.
	unwanted []core.ModelName
}

// model returns the settings that apply to a model or an adapter.
func (c *catalog) model(name core.ModelName) Model {
	return c.settings[cmp.Or(c.Adapters[name].Base, name)]
}

// newCatalog merges the models found on pods with the configured models.
func newCatalog(found inventory.Catalog, configured []Model, last *catalog) *catalog {
	c := &catalog{Catalog: found, configured: configured, settings: map[core.ModelName]Model{}}
	for _, p := range c.Pods {
		for _, m := range p.Models {
			c.settings[m.Name] = Model{Name: m.Name}
		}
	}
	if len(c.settings) == 0 {
		// Keep the previous models, so that a region that has lost all pods still spills requests.
		maps.Copy(c.settings, last.settings)
		for name := range c.takenOff(last) {
			delete(c.settings, name)
		}
		for _, m := range last.configured {
			delete(c.settings, m.Name)
		}
	}
	fullNames := map[core.ModelName]core.ModelName{}
	for name, m := range c.Described {
		if _, isOwnName := c.Described[m.Short]; m.Short != "" && !isOwnName {
			fullNames[m.Short] = name
		}
	}
	for _, m := range c.withinLimit() {
		m.Name = cmp.Or(fullNames[m.Name], m.Name)
		if _, adapter := c.Adapters[m.Name]; !adapter {
			c.settings[m.Name] = m
		}
	}
	c.leaveOutExcess()
	c.configureDiscovered()
	return c
}

// configureDiscovered gives the pods their models' slots, unless they have their own. A pod without a model list
// gets the configured model that no pod has, if there is exactly one, and the pod's own name for its model is not configured.
func (c *catalog) configureDiscovered() {
	served := map[core.ModelName]bool{}
	for _, p := range c.Pods {
		for i, m := range p.Models {
			served[m.Name], served[c.Described[m.Name].Short] = true, true
			p.Models[i].Slots = cmp.Or(m.Slots, c.settings[m.Name].Slots)
		}
	}
	unserved := slices.DeleteFunc(slices.Clone(c.withinLimit()), func(m Model) bool { return served[m.Name] || c.Adapters[m.Name].Base != "" })
	if len(unserved) != 1 {
		return
	}
	isConfigured := func(own core.PodModel) bool {
		return slices.ContainsFunc(c.configured, func(m Model) bool { return m.Name == own.Name })
	}
	for i, p := range c.Pods {
		if slices.Contains(c.Unlisted, p.ID) && !slices.ContainsFunc(p.Models, isConfigured) {
			c.Pods[i].Models = []core.PodModel{{Name: unserved[0].Name, Slots: unserved[0].Slots}}
			for _, own := range p.Models {
				c.forgetIfUnserved(own.Name)
			}
		}
	}
}

// forgetIfUnserved removes a discovered model that no pod has.
func (c *catalog) forgetIfUnserved(name core.ModelName) {
	hasModel := func(p core.Pod) bool {
		return slices.ContainsFunc(p.Models, func(m core.PodModel) bool { return m.Name == name })
	}
	if !slices.ContainsFunc(c.Pods, hasModel) {
		delete(c.settings, name)
		delete(c.Described, name)
		delete(c.Discovered, name)
	}
}

// lacksModel reports whether a pod has no model list, and the configuration does not make up for that.
func (c *catalog) lacksModel(id core.PodID) bool {
	return slices.Contains(c.Unlisted, id) && slices.ContainsFunc(c.Pods, func(p core.Pod) bool { return p.ID == id && len(p.Models) == 0 })
}

// applyLocked rebuilds the catalog and passes it to the agent's components.
func (a *Agent) applyLocked(configured []Model) {
	now, last := a.opts.Now(), a.catalog.Load()
	bases := map[core.ModelName]core.ModelName{}
	for _, m := range configured[:min(len(configured), roster.MaxNames)] {
		if m.Base != "" {
			bases[m.Name] = m.Base
		}
	}
	offered := a.access.Load().offered
	isHidden := func(m Model) bool { return len(offered) > 0 && !slices.Contains(offered, m.Name) }
	found := a.inventory.Catalog(bases, allowedModels(a.onlyModels, offered), &last.Catalog)
	c := newCatalog(found, slices.DeleteFunc(slices.Clone(configured), isHidden), last)
	c.configured = configured // with the hidden ones, which may be offered again
	c.withdraw(a.retired)
	c.unwanted = slices.AppendSeq(slices.Clone(a.retired), maps.Keys(a.removed))
	a.reportExcess(c.Excess, last.Excess)
	for _, id := range c.Unlisted {
		if c.lacksModel(id) && !last.lacksModel(id) {
			a.log.Warn("pod is left out", "pod", id, "why", noModelList)
		}
	}
	for name, m := range c.settings {
		if old, ok := last.settings[name]; !ok || old.Balance != m.Balance {
			a.pool.AddModel(name, newSelector(cmp.Or(m.Balance, *a.balance.Load())))
		}
	}
	a.profiles.setCatalog(c)
	a.pool.SetPods(now, c.Pods)
	engines := a.enginesOf(c.Pods)
	a.pool.SetEngines(engines)
	a.pool.SetVersions(c.Versions)
	a.pool.SetContextSizes(c.Contexts, c.Sharing)
	for _, name := range last.names {
		if c.settings[name].Name == "" && (last.settings[name].Name != "" || c.Adapters[name].Base != "" || slices.Contains(a.retired, name)) {
			a.pool.RemoveModel(name)
		}
	}
	c.names = slices.Collect(maps.Keys(c.Adapters))
	for _, m := range a.pool.Models(now, nil) {
		c.names = append(c.names, m.Name)
	}
	slices.Sort(c.names)
	c.adapterGroups = groupAdapters(c)
	c.listing = c.newListing(last, engines, a.removed)
	a.catalog.Store(c)
	a.updateNames(now)
	a.reapplyPeersLocked()
	a.signals.SetPods(c.Pods)
	a.proxy.Keep(c.Pods)
	a.sleepers.setPods(now, c.Pods)
	a.runner.SetPods(c.Pods) // last, because probe results go to the components above
}

// followInventory applies the results of inspections until ctx is done.
func (a *Agent) followInventory(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-a.inventory.Changed():
		}
		a.podsMu.Lock()
		a.applyLocked(a.catalog.Load().configured)
		a.podsMu.Unlock()
		a.coalesce(ctx)
	}
}

// These limit work that visits every pod and model to a few percent of a core.
const (
	coalescePerPod   = 200 * time.Microsecond
	coalescePerModel = 100 * time.Microsecond
)

// coalesce waits after such work for a pod's change, so that further changes are handled together. A change to every
// pod, as at startup, would otherwise take quadratic time.
func (a *Agent) coalesce(ctx context.Context) {
	c := a.catalog.Load()
	forModels := min(time.Duration(len(c.settings))*coalescePerModel, core.StatusEvery/2)
	wakeup.Sleep(ctx, max(time.Duration(len(c.Pods))*coalescePerPod, forModels))
}

func (a *Agent) models() []core.ModelName { return a.catalog.Load().names }

func (a *Agent) affinity(name core.ModelName) core.Affinity {
	return a.catalog.Load().model(name).Affinity
}

// cacheAware reports whether a model uses cache-aware balancing.
func (a *Agent) cacheAware(name core.ModelName) bool {
	return a.algorithmOf(name) == balance.CacheAwareName
}

// algorithmOf returns the name of a model's balancing algorithm.
func (a *Agent) algorithmOf(name core.ModelName) string {
	return cmp.Or(a.catalog.Load().model(name).Balance, *a.balance.Load())
}

// generates reports whether a model is known to generate text.
func (a *Agent) generates(name core.ModelName) bool {
	return a.proxy.RouteOf(cmp.Or(a.catalog.Load().Adapters[name].Base, name)).Profile.Name != ""
}

// Ready returns a model that currently accepts requests and an API that serves
// the model, preferring [core.OpenAI]. ok is false if there is no such
// model.
func (a *Agent) Ready() (model core.ModelName, frontend core.Frontend, ok bool) {
	a.podsMu.Lock() // the pool gets new pods before the catalog does
	defer a.podsMu.Unlock()
	pods := a.catalog.Load().Pods
	for _, info := range a.pool.Pods() {
		if !info.State.Takes() {
			continue
		}
		if slices.ContainsFunc(pods, func(p core.Pod) bool { return p.ID == info.ID && p.OpenAI.IsValid() }) {
			return info.Model, core.OpenAI, true
		}
		model = cmp.Or(model, info.Model)
	}
	return model, core.HTTP, model != ""
}
