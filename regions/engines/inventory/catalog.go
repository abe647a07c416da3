package inventory

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// Catalog lists the pods, models and LoRA adapters of a region.
type Catalog struct {
	// Pods are the discovered pods, without the ports that they turned out not to serve. Their
	// Models exclude adapters.
	Pods     []core.Pod
	Adapters map[core.ModelName]Adapter
	// Described holds the models and adapters that pods are known to have.
	Described map[core.ModelName]listing.Model
	// Inspected holds the pods that are known to have no models but those in Pods.
	Inspected map[core.PodID]bool
	// Versions holds the loaded versions of the models on KServe pods, where they are known.
	Versions map[core.BackendID][]int64
	// Contexts holds the context sizes that pods list, in tokens.
	Contexts map[core.BackendID]int64
	// Sharing holds whether the requests on a pod share that context.
	Sharing map[core.BackendID]engine.Sharing
	// Discovered holds the models and adapters that were taken from the pods' model lists.
	Discovered map[core.ModelName]bool
	// Unlisted holds the pods whose models are to be discovered, but which have no model list.
	Unlisted []core.PodID
	// Excess describes the listed names that are left out because of the limit.
	Excess roster.Excess
}

// Adapter is a LoRA adapter. Its requests use the slots of its base model.
type Adapter struct {
	Base core.ModelName
	Pods []core.PodID // pods that have the adapter; never nil
}

// Catalog builds a catalog from the discovered pods and their inspection results. bases maps
// adapters to their configured base models, and only, unless nil, lists the only names to include. If pods list more than
// [roster.MaxNames] names, those already in last are kept in preference to new ones.
func (inv *Inventory) Catalog(bases map[core.ModelName]core.ModelName, only []core.ModelName, last *Catalog) Catalog {
	allowed := map[core.ModelName]bool{core.AnyModel: true}
	for _, name := range only {
		allowed[name] = true
	}
	inv.mu.RLock()
	states := make([]state, len(inv.entries))
	for i, e := range inv.entries {
		if states[i] = e.underServedName(); only != nil {
			states[i].keepOnly(allowed)
		}
	}
	inv.mu.RUnlock()
	return resolve(states, bases, last.Discovered)
}

// keepOnly makes a copy of a state look as if its pod had only the allowed models, by their full or their short names.
func (s *state) keepOnly(allowed map[core.ModelName]bool) {
	s.pod.Models = slices.DeleteFunc(slices.Clone(s.pod.Models), func(m core.PodModel) bool { return !allowed[m.Name] })
	s.server.Models = slices.DeleteFunc(slices.Clone(s.server.Models), func(m engine.Model) bool {
		return !allowed[m.Name] && !allowed[s.server.Engine.ShortName(m)]
	})
}

func resolve(states []state, bases map[core.ModelName]core.ModelName, known map[core.ModelName]bool) Catalog {
	c := Catalog{Adapters: map[core.ModelName]Adapter{}, Described: map[core.ModelName]listing.Model{}}
	c.Inspected = map[core.PodID]bool{}
	c.Versions = map[core.BackendID][]int64{}
	c.Contexts = map[core.BackendID]int64{}
	c.Sharing = map[core.BackendID]engine.Sharing{}
	c.discover(states, known)
	for name, base := range bases {
		c.Adapters[name] = Adapter{Base: base, Pods: []core.PodID{}}
	}
	for _, s := range states {
		pod := s.addresses()
		pod.Models = s.withAdapterNames(pod.Models)
		if s.server.lacksAPI {
			pod.Models = nil
		}
		if slots, ok := wildcard(pod); ok {
			pod.Models = nil
			if s.server.unlisted && pod.ServeAs == "" {
				c.Unlisted = append(c.Unlisted, pod.ID)
			}
			for _, m := range s.server.Models {
				if c.Discovered[m.Name] {
					pod.Models = append(pod.Models, core.PodModel{Name: m.Name, Slots: slots})
				}
			}
		}
		mayServe, served := namesOf(pod.Models), engine.Index(s.server.Models)
		for _, m := range s.server.Models {
			if mayServe[m.Name] || mayServe[m.Base] {
				c.Contexts[core.BackendID{Pod: pod.ID, Model: m.Name}] = m.Context()
				c.Sharing[core.BackendID{Pod: pod.ID, Model: m.Name}] = s.sharing(&m)
			}
			base := cmp.Or(bases[m.Name], m.Base)
			if !mayServe[m.Name] || !mayServe[base] || served.BaseOf(base) != "" {
				continue
			}
			if a, ok := c.Adapters[m.Name]; !ok || a.Base == base {
				c.Adapters[m.Name] = Adapter{Base: base, Pods: append(a.Pods, pod.ID)}
			}
		}
		for name, versions := range s.server.versions {
			c.Versions[core.BackendID{Pod: pod.ID, Model: name}] = versions
		}
		c.describe(&s.server, served, pod)
		c.Inspected[pod.ID] = s.server.listsOwnModels()
		c.Pods = append(c.Pods, pod)
	}
	for i := range c.Pods {
		c.Pods[i].Models = slices.DeleteFunc(c.Pods[i].Models, func(m core.PodModel) bool { return c.Adapters[m.Name].Base != "" })
	}
	return c
}

// discover fills c.Discovered from the pods' model lists, up to the limit. Names in known are taken first, and models
// before adapters, which are of no use without them.
func (c *Catalog) discover(states []state, known map[core.ModelName]bool) {
	isAdapter, unread := map[core.ModelName]bool{}, 0
	for _, s := range states {
		if _, ok := wildcard(s.pod); ok {
			unread = max(unread, s.server.Unread)
			for _, m := range s.server.Models {
				isAdapter[m.Name] = m.Base != ""
			}
		}
	}
	rank := func(name core.ModelName) (n int) {
		if !known[name] {
			n += 2
		}
		if isAdapter[name] {
			n++
		}
		return n
	}
	names := slices.Collect(maps.Keys(isAdapter))
	if len(names) > roster.MaxNames {
		slices.SortFunc(names, func(a, b core.ModelName) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b)) })
	}
	c.Excess = roster.ExcessOf(names, func(name core.ModelName) string { return string(name) })
	c.Excess.Count += unread
	c.Discovered = make(map[core.ModelName]bool, len(names))
	for _, name := range names[:min(len(names), roster.MaxNames)] {
		c.Discovered[name] = true
	}
}

// addresses returns the pod with its addresses corrected to match the protocols that it was found
// to serve.
func (s *state) addresses() core.Pod {
	p := s.pod
	if s.server.identified() && !s.server.KServe {
		p.HTTP, p.OpenAI = netip.AddrPort{}, cmp.Or(p.OpenAI, p.HTTP)
	}
	switch {
	case p.HTTP.IsValid():
	case s.server.Engine.Metrics.Path != "":
		p.Metrics = cmp.Or(p.Metrics, p.OpenAI)
	default:
		p.Metrics = netip.AddrPort{} // the engine's metrics are unknown
	}
	if s.ports[core.GRPC] == portUnused {
		p.GRPC = netip.AddrPort{}
	}
	if s.ports[core.OpenAI] == portUnused && p.HTTP.IsValid() {
		p.OpenAI = netip.AddrPort{}
	}
	return p
}

// wildcard reports whether a pod is configured with [core.AnyModel], meaning that its models are
// discovered. slots is the slot count configured for those models.
func wildcard(p core.Pod) (slots int, ok bool) {
	if len(p.Models) == 1 && p.Models[0].Name == core.AnyModel {
		return p.Models[0].Slots, true
	}
	return 0, false
}
