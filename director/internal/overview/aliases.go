package overview

import (
	"maps"

	"github.com/rhumb-lb/rhumb/regions"
)

// Aliases maps each name that only stands for another model's pods to that model. Agents up to 0.3.0 do not mark their
// aliases, so one agent's mark is enough, unless another has separate pods or requests under that name.
func Aliases(s regions.Snapshot) map[string]string {
	marked := map[string]string{}
	for _, r := range s.Reports {
		for _, m := range r.Status.Models {
			if m.AliasOf != "" && r.Status.Model(m.AliasOf) != nil {
				marked[string(m.Name)] = string(m.AliasOf)
			}
		}
	}
	aliases := maps.Clone(marked)
	maps.DeleteFunc(aliases, func(name, target string) bool {
		return marked[target] != "" || isSeparate(s, regions.ModelName(name), regions.ModelName(target))
	})
	return aliases
}

// isSeparate reports whether any agent has a status for name that is not a copy of the target's.
func isSeparate(s regions.Snapshot, name, target regions.ModelName) bool {
	for _, r := range s.Reports {
		if m := r.Status.Model(name); m != nil && m.AliasOf == "" {
			if base := r.Status.Model(target); base == nil || base.PoolID != m.PoolID || m.Arrivals > 0 {
				return true
			}
		}
	}
	return false
}
