package inventory

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/engine"
)

// Limits on discovered names. Together they fit in a region's gossiped status.
const (
	maxModels   = 64
	maxAdapters = 128
)

// Catalog is what a region serves.
type Catalog struct {
	// Pods have the addresses that were found to serve, and no adapters among their models.
	Pods     []regions.Pod
	Adapters map[regions.ModelName]Adapter
	// Discovered holds the models and adapters that were taken from pods' lists.
	Discovered map[regions.ModelName]bool
	// Dropped is the number of names beyond the limits.
	Dropped int
}

// Adapter is a LoRA adapter. Its requests use the slots of its base model.
type Adapter struct {
	Base regions.ModelName
	Pods []regions.PodID // that have the adapter; never nil
}

// Catalog combines discovery and inspection. bases maps adapters to their
// configured base models. Names in the last catalog take precedence over new ones.
func (v *Inventory) Catalog(bases map[regions.ModelName]regions.ModelName, last *Catalog) Catalog {
	v.mu.RLock()
	states := make([]state, len(v.entries))
	for i, e := range v.entries {
		states[i] = e.state
	}
	v.mu.RUnlock()
	return resolve(states, bases, last.Discovered)
}

func resolve(states []state, bases map[regions.ModelName]regions.ModelName, known map[regions.ModelName]bool) Catalog {
	c := Catalog{Adapters: map[regions.ModelName]Adapter{}}
	c.discover(states, known)
	for name, base := range bases {
		c.Adapters[name] = Adapter{Base: base, Pods: []regions.PodID{}}
	}
	for _, s := range states {
		pod := s.addresses()
		pod.Models = slices.Clone(pod.Models)
		if slots, ok := wildcard(pod); ok {
			pod.Models = nil
			for _, m := range s.server.Models {
				if c.Discovered[m.Name] {
					pod.Models = append(pod.Models, regions.PodModel{Name: m.Name, Slots: slots})
				}
			}
		}
		for _, m := range s.server.Models {
			base := cmp.Or(bases[m.Name], m.Base)
			if base == "" || !mayServe(pod, m.Name) || !mayServe(pod, base) {
				continue
			}
			if parent, _ := findModel(s.server.Models, base); parent.Base != "" {
				continue
			}
			if a, ok := c.Adapters[m.Name]; !ok || a.Base == base {
				c.Adapters[m.Name] = Adapter{Base: base, Pods: append(a.Pods, pod.ID)}
			}
		}
		c.Pods = append(c.Pods, pod)
	}
	for i := range c.Pods {
		c.Pods[i].Models = slices.DeleteFunc(c.Pods[i].Models, func(m regions.PodModel) bool { return c.Adapters[m.Name].Base != "" })
	}
	return c
}

// discover selects the names to take from pods' lists.
func (c *Catalog) discover(states []state, known map[regions.ModelName]bool) {
	isAdapter := map[regions.ModelName]bool{}
	for _, s := range states {
		if _, ok := wildcard(s.pod); ok {
			for _, m := range s.server.Models {
				isAdapter[m.Name] = m.Base != ""
			}
		}
	}
	c.Discovered = map[regions.ModelName]bool{}
	room := map[bool]int{false: maxModels, true: maxAdapters}
	for _, names := range [...]map[regions.ModelName]bool{known, isAdapter} {
		for _, name := range slices.Sorted(maps.Keys(names)) {
			if kind, listed := isAdapter[name]; listed && !c.Discovered[name] && room[kind] > 0 {
				c.Discovered[name] = true
				room[kind]--
			}
		}
	}
	c.Dropped = len(isAdapter) - len(c.Discovered)
}

// addresses returns the pod with the addresses that were found to serve.
func (s *state) addresses() regions.Pod {
	p := s.pod
	if s.server.identified() && !s.server.KServe {
		p.HTTP, p.OpenAI = netip.AddrPort{}, cmp.Or(p.OpenAI, p.HTTP)
	}
	switch {
	case p.HTTP.IsValid():
	case s.server.Engine.Name == engine.Triton:
		p.Metrics = cmp.Or(p.Metrics, p.OpenAI)
	default:
		p.Metrics = netip.AddrPort{} // only Triton's metrics are read
	}
	if s.ports[regions.GRPC] == portUnused {
		p.GRPC = netip.AddrPort{}
	}
	if s.ports[regions.OpenAI] == portUnused && p.HTTP.IsValid() {
		p.OpenAI = netip.AddrPort{}
	}
	return p
}

// wildcard reports whether a pod's models are to be discovered, and their configured slots.
func wildcard(p regions.Pod) (slots int, ok bool) {
	if len(p.Models) == 1 && p.Models[0].Name == regions.AnyModel {
		return p.Models[0].Slots, true
	}
	return 0, false
}

func mayServe(p regions.Pod, name regions.ModelName) bool {
	return slices.ContainsFunc(p.Models, func(m regions.PodModel) bool { return m.Name == name })
}
