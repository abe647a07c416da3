package main

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// busyModels lists a region's models with requests, and those of them and their adapters that no open region has pods for.
func busyModels(drained *adminapi.Region, all []adminapi.Region) string {
	elsewhere := map[string]bool{}
	for _, r := range all {
		isOpen := r.ID != drained.ID && r.State != director.Draining.String() && r.State != director.Lost.String()
		for _, m := range r.Models {
			if isOpen && m.Pods > 0 {
				elsewhere[m.Name] = true
			}
		}
	}
	var busy, lastCopies []core.ModelName
	for _, m := range drained.Models {
		if m.InFlight+m.Queued > 0 {
			busy = append(busy, core.ModelName(m.Name))
		}
	}
	for _, m := range drained.Models {
		if slices.Contains(busy, core.ModelName(cmp.Or(m.Follows, m.Name))) && !elsewhere[m.Name] {
			lastCopies = append(lastCopies, core.ModelName(m.Name))
		}
	}
	switch {
	case len(busy) == 0:
		return ""
	case len(lastCopies) == 0:
		return fmt.Sprintf(" (for %s)", roster.Summary(busy))
	default:
		return fmt.Sprintf(" (for %s; more may arrive, because no other region serves %s)", roster.Summary(busy), roster.Summary(lastCopies))
	}
}
