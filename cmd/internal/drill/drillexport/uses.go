package drillexport

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// uses writes what clients have used, and the traffic of which the export knows too little.
func (w *writer) uses() {
	if len(w.Peaks.Uses) > 0 {
		w.line("  uses:")
	}
	for _, u := range w.Peaks.Uses {
		w.line("    - {name: %q, what: %q, model: %q, regions: %s, share: %.3f}", u.Name, u.What, u.Model, quotedList(u.Regions), u.Share)
	}
	if leftOut := slices.Concat(w.Peaks.LeftOut, w.unrecorded()); len(leftOut) > 0 {
		w.line("  left_out: %s", quotedList(leftOut))
		w.warn("the drill cannot prove that the fleet survives: %s", strings.Join(leftOut, "; "))
	}
}

// unrecorded names the single copies that the drill lacks, if the director does not know whether clients used them.
func (w *writer) unrecorded() []string {
	if w.Peaks.RecordsUses || w.Overview.Standalone {
		return nil
	}
	var single []core.ModelName
	for _, name := range w.modelNames() {
		copies := 0
		for _, r := range w.Overview.Regions {
			if slices.ContainsFunc(r.Models, func(m adminapi.Model) bool { return m.Name == name && m.Pods > 0 }) {
				copies++
			}
		}
		isDrilled := slices.ContainsFunc(w.loads, func(l *load) bool { return l.Name == name })
		if copies == 1 && !isDrilled && w.Overview.Aliases[name] == "" {
			single = append(single, core.ModelName(name))
		}
	}
	if len(single) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("only one region has %s, and the director does not record what clients use; upgrade it", roster.Summary(single))}
}

// isPartOfAnother reports whether a name's requests count for the model whose pods serve them.
func (f *Fleet) isPartOfAnother(name string) bool {
	if _, hasPeak := f.Recorded(name); hasPeak { // a route may have the name of a model
		return false
	}
	return f.Overview.Aliases[name] != "" || slices.ContainsFunc(f.Peaks.Uses, func(u requirements.Use) bool { return u.Name == name && u.Model != name })
}
