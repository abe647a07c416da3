package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// formatVersions returns a line for each version that members run. It names the members only if they differ.
func formatVersions(members []diagnostics.Member) string {
	names := map[string][]string{}
	for _, m := range members {
		if !m.Down {
			version := cmp.Or(m.Version, "unknown (not received yet)")
			names[version] = append(names[version], m.Name)
		}
	}
	var b strings.Builder
	for _, version := range slices.Sorted(maps.Keys(names)) {
		if len(names) > 1 {
			version += " on " + strings.Join(names[version], ", ")
		}
		fmt.Fprintf(&b, "version %s\n", version)
	}
	return b.String()
}
