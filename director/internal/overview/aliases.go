package overview

import (
	"maps"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Aliases maps each name that only stands for another model's pods to that model. A name is no alias if any
// agent serves it as a model.
func Aliases(s core.Snapshot) map[string]string {
	marked, isModel := map[string]string{}, map[string]bool{}
	for _, r := range s.Reports {
		for _, m := range r.Status.Models {
			if m.AliasOf == "" {
				isModel[string(m.Name)] = true
			} else if r.Status.Model(m.AliasOf) != nil {
				marked[string(m.Name)] = string(m.AliasOf)
			}
		}
	}
	aliases := maps.Clone(marked)
	maps.DeleteFunc(aliases, func(name, target string) bool { return marked[target] != "" || isModel[name] })
	return aliases
}
