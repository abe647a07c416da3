package resume

import (
	"fmt"
	"slices"
	"strings"
)

// Parameters returns the known parameters.
func Parameters() []Parameter { return slices.Clone(parameters) }

// Reasons returns all reasons.
func Reasons() []Reason {
	var list []Reason
	for _, r := range reasons {
		list = append(list, r.reason)
	}
	return list
}

// Table returns two Markdown tables: the parameters that allow resumption, grouped by the
// profiles that have them, and the reasons with the parameters that cause them.
func Table() string {
	var groups []string
	allowed, causes := map[string][]string{}, map[Reason][]string{}
	for _, p := range parameters {
		causes[p.Reason] = append(causes[p.Reason], "`"+p.Name+"`")
		if p.Reason != "" && len(p.Unless) == 0 {
			continue
		}
		group, entry := strings.Join(p.Profiles, ", "), p.Name
		if len(p.Unless) > 0 {
			entry += "=" + strings.Join(p.Unless, " or ")
		}
		if allowed[group] == nil {
			groups = append(groups, group)
		}
		allowed[group] = append(allowed[group], "`"+entry+"`")
	}
	var b strings.Builder
	b.WriteString("| Profiles | Parameters that allow resumption |\n|---|---|\n")
	for _, group := range groups {
		fmt.Fprintf(&b, "| %s | %s |\n", group, strings.Join(allowed[group], ", "))
	}
	b.WriteString("\n| Reason | Explanation and parameters |\n|---|---|\n")
	for _, r := range Reasons() {
		fmt.Fprintf(&b, "| `%s` | %s |\n", r, strings.TrimSpace(r.Explain()+" "+strings.Join(causes[r], ", ")))
	}
	return b.String()
}
