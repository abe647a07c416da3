package main

import (
	"fmt"
	"strings"
)

// maxUnprovenShown keeps the note short for a region with many models.
const maxUnprovenShown = 3

// formatUnproven says where the slots are a guess, and what to set.
func formatUnproven(all regionList) string {
	var b strings.Builder
	for _, r := range all {
		var models []string
		for _, m := range r.Models {
			if m.Proven != nil && r.Heard != "not" {
				models = append(models, fmt.Sprintf("%s has shown %g of %g slots", m.Name, *m.Proven, m.Slots))
			}
		}
		if rest := len(models) - maxUnprovenShown; rest > 0 {
			models = append(models[:maxUnprovenShown], fmt.Sprintf("%d more with -o json", rest))
		}
		if len(models) > 0 {
			fmt.Fprintf(&b, "capacity is unproven in %s: %s\n", r.ID, strings.Join(models, ", "))
		}
	}
	if b.Len() > 0 {
		b.WriteString("  A load that fills the pods proves it. Or set agent.models[].slots to the requests that one pod runs at once.\n")
	}
	return b.String()
}
