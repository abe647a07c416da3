package inventory

import (
	"maps"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/engine"
)

// withAdapterNames returns a copy of a pod's configured models, in which an adapter that is configured by its short
// name has the name that selects it on the pod's engine.
func (s *state) withAdapterNames(configured []regions.PodModel) []regions.PodModel {
	isConfigured := namesOf(configured)
	replaced := map[regions.ModelName]bool{}
	var full []regions.PodModel
	for _, m := range s.server.Models {
		short := s.server.Engine.ShortName(m)
		if m.Base == "" || !isConfigured[short] {
			continue
		}
		replaced[short] = true
		if !isConfigured[m.Name] {
			full = append(full, regions.PodModel{Name: m.Name})
		}
	}
	models := slices.DeleteFunc(slices.Clone(configured), func(c regions.PodModel) bool { return replaced[c.Name] })
	return append(models, full...)
}

// synonyms collects the short names of the models that pods serve. It maps a name to the model that it stands for,
// or to "" if pods disagree or one serves the name itself.
type synonyms map[regions.ModelName]regions.ModelName

// add records the names of one pod.
func (s synonyms) add(server *Server, served engine.ByName, pod regions.Pod) {
	for _, configured := range pod.Models {
		m, listed := server.Engine.Find(served, configured.Name)
		if !listed && !server.KServe {
			continue
		}
		s.mean(configured.Name, "")
		if short := server.Engine.ShortName(m); short != "" {
			s.mean(short, configured.Name)
		}
	}
}

func (s synonyms) mean(name, model regions.ModelName) {
	if earlier, seen := s[name]; seen && earlier != model {
		model = ""
	}
	s[name] = model
}

// unambiguous returns the short names that stand for exactly one model.
func (s synonyms) unambiguous() map[regions.ModelName]regions.ModelName {
	maps.DeleteFunc(s, func(_, model regions.ModelName) bool { return model == "" })
	return s
}
