package node

import (
	"fmt"
	"maps"
	"slices"

	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// overridingRecords returns, by name, the type of a static record that takes the place of routed addresses.
func overridingRecords(zone *dnsserver.Zone) map[string]string {
	out := map[string]string{}
	for _, line := range zone.Static {
		r, err := zone.ParseStatic(line) // an invalid record is reported by package dnsserver
		if err == nil && slices.Contains([]string{"A", "AAAA", "CNAME", "NS"}, r.Type) {
			out[r.Name] = r.Type
		}
	}
	return out
}

// hiddenModels returns a warning for each model whose label has an overriding static record. Directors learn most
// labels from agents, so such a record cannot be rejected when the configuration is loaded.
func hiddenModels(static map[string]string, labels map[string]core.ModelName) (out []string) {
	for _, label := range slices.Sorted(maps.Keys(static)) {
		if model, routed := labels[label]; routed {
			out = append(out, fmt.Sprintf("the static %s record %q replaces the routed answer for model %s, whose clients then get no failover; "+
				"remove the record, or give the model another host", static[label], label, model))
		}
	}
	return out
}
