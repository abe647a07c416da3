package accessfile

import (
	"fmt"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// Format returns the file that describes a state. Equal states give equal text. The lists that a credential may not change are
// left out if they are empty, so that a job's file does not claim them.
func Format(state access.State) string {
	items := map[string]string{}
	for kind, refs := range byKind(changeset.SortedRefs(state)) {
		var b strings.Builder
		for _, ref := range refs {
			b.WriteString(formatItem(ref, state[ref]))
		}
		items[kind] = b.String()
	}
	var b, zone strings.Builder
	b.WriteString("# The policy, for rhumb apply. This file holds no token.\n")
	for _, kind := range kinds {
		switch list, isOfZone := strings.CutPrefix(sections[kind], "zone."); {
		case items[kind] == "" && (isOfZone || kind == changeset.Model):
		case items[kind] == "":
			fmt.Fprintf(&b, "\n%s: []\n", list)
		case isOfZone:
			zone.WriteString(list + ":\n" + items[kind])
		default:
			fmt.Fprintf(&b, "\n%s:\n%s", list, items[kind])
		}
	}
	if zone.Len() > 0 {
		b.WriteString("\n" + section("zone", zone.String()))
	}
	return b.String()
}

// FormatRules returns a region's rules as an agent's configuration.
func FormatRules(rules names.Rules) string {
	var b strings.Builder
	if len(rules.OnlyModels) > 0 {
		b.WriteString("only_models:\n")
	}
	for _, model := range rules.OnlyModels {
		fmt.Fprintf(&b, "- %q\n", model)
	}
	if len(rules.Routes) > 0 {
		b.WriteString("routes:\n")
	}
	for i := range rules.Routes {
		writeRoute(&b, &rules.Routes[i])
	}
	return section("agent", b.String())
}

// section returns settings under a name, or "" if there are none.
func section(name, settings string) string {
	if settings == "" {
		return ""
	}
	return name + ":\n  " + strings.ReplaceAll(strings.TrimSuffix(settings, "\n"), "\n", "\n  ") + "\n"
}

func byKind(refs []access.Ref) map[string][]access.Ref {
	all := map[string][]access.Ref{}
	for _, ref := range refs {
		all[ref.Kind] = append(all[ref.Kind], ref)
	}
	return all
}

// isPresent reports whether a record exists as far as a file can tell, which a pruned key does not.
func isPresent(record any) bool {
	k, _ := record.(keyring.Key)
	return record != nil && !k.Pruned
}

// formatItem returns a record as an item of its list, with the name first, or "" unless it is present.
func formatItem(ref access.Ref, record any) string {
	if !isPresent(record) {
		return ""
	}
	var b strings.Builder
	switch r := record.(type) {
	case keyring.Key:
		fmt.Fprintf(&b, "- id: %q\n", ref.Name)
		if r.Imported {
			fmt.Fprintf(&b, "  sha256: \"%x\"\n", r.Hash)
		}
		b.WriteString(keysfile.Settings(r))
	case budget.Team:
		fmt.Fprintf(&b, "- name: %q\n", ref.Name)
		b.WriteString(keysfile.Settings(keyring.Key{Limits: r.Limits}))
	case budget.Price:
		item := budget.ParseItem(ref.Name)
		fmt.Fprintf(&b, "- model: %q\n", item.Model)
		if item.Provider != "" {
			fmt.Fprintf(&b, "  provider: %q\n", item.Provider)
		}
		fmt.Fprintf(&b, "  input: %v\n  cached: %v\n  output: %v\n", r.Input, r.Cached, r.Output)
	case names.Route:
		writeRoute(&b, &r)
	case access.Offer:
		fmt.Fprintf(&b, "- %q\n", ref.Name)
	case zonerules.Name:
		writeName(&b, &r)
	case zonerules.Policy:
		writePolicy(&b, &r)
	case zonerules.Network:
		writeNetwork(&b, &r)
	}
	return b.String()
}

func writeRoute(b *strings.Builder, r *names.Route) {
	fmt.Fprintf(b, "- name: %q\n", r.Name)
	if r.Host != "" {
		fmt.Fprintf(b, "  host: %q\n", r.Host)
	}
	if isAlias := len(r.Targets) == 1 && r.Targets[0].Version == 0 && r.Targets[0].Weight == 1; isAlias {
		fmt.Fprintf(b, "  model: %q\n", r.Targets[0].Model)
	} else {
		b.WriteString("  split:\n")
		for _, t := range r.Targets {
			version := ""
			if t.Version != 0 {
				version = fmt.Sprintf(", version: %d", t.Version)
			}
			fmt.Fprintf(b, "  - {model: %q%s, weight: %d}\n", t.Model, version, t.Weight)
		}
	}
	if int(r.SplitBy) >= len(splitUnits) { // a later release's; Parse refuses it
		fmt.Fprintf(b, "  split_by: %d\n", r.SplitBy)
	} else if r.SplitBy != names.ByConversation {
		fmt.Fprintf(b, "  split_by: %s\n", splitUnits[r.SplitBy])
	}
	if r.Fallback != "" {
		fmt.Fprintf(b, "  fallback: %q\n  fallback_wait: %v\n", r.Fallback, r.FallbackWait)
	}
	if r.SameModel {
		b.WriteString("  same_model: true\n")
	}
}
