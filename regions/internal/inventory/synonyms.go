package inventory

import (
	"maps"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// withAdapterNames returns a copy of a pod's configured models, in which an adapter that is configured by its short
// name has the name that selects it on the pod's engine.
func (s *state) withAdapterNames(configured []regions.PodModel) []regions.PodModel {
	models := slices.Clone(configured)
	for _, m := range s.server.Models {
		short := s.server.Engine.ShortName(m)
		if m.Base == "" || short == "" {
			continue
		}
		models = slices.DeleteFunc(models, func(c regions.PodModel) bool { return c.Name == short })
		if pod := (regions.Pod{Models: configured}); mayServe(pod, short) && !mayServe(pod, m.Name) {
			models = append(models, regions.PodModel{Name: m.Name})
		}
	}
	return models
}

// synonyms collects the short names of the models that pods serve. It maps a name to the model that it stands for,
// or to "" if pods disagree or one serves the name itself.
type synonyms map[regions.ModelName]regions.ModelName

// add records the names of one pod.
func (s synonyms) add(server *Server, pod regions.Pod) {
	for _, configured := range pod.Models {
		m, listed := server.Engine.Find(server.Models, configured.Name)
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
