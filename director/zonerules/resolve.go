package zonerules

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Hosts returns the names with their policies. A name whose policy cannot be built keeps its restrictions, and is routed by latency.
func Hosts(rules []Rule) (hosts []director.Host, problems []error) {
	var policies []policy.Policy
	for _, p := range all[Policy](rules) {
		policies = append(policies, policy.Policy(p))
	}
	for _, n := range all[Name](rules) {
		h := director.Host{Label: n.Label, Model: n.Model, Only: n.Only, Geographies: n.Geographies, CNAMEs: n.CNAMEs, Places: n.Places}
		if n.Policy != "" {
			var err error
			if h.Policy, err = policy.Build(policies, n.Policy); err != nil {
				problems = append(problems, fmt.Errorf("the name %q cannot follow its policy: %w", n.Label, err))
			}
		}
		hosts = append(hosts, h)
	}
	return hosts, problems
}

// Overrides returns the locations of the networks.
func Overrides(rules []Rule) (overrides []geo.Override) {
	for _, n := range all[Network](rules) {
		overrides = append(overrides, geo.Override{Prefix: n.Prefix, Country: n.Country, Location: n.Location})
	}
	return overrides
}

var stateShape = regexp.MustCompile(`^[A-Z]{2}-.`)

// IsState reports whether a place is a country's subdivision, given as an ISO 3166-2 code or by its name in a database.
func IsState(place string) bool { return stateShape.MatchString(place) }

// States returns the subdivisions that the policies name, in order.
func States(rules []Rule) (states []core.CellID) {
	for _, p := range all[Policy](rules) {
		for _, to := range p.To {
			for _, place := range to.Places {
				if IsState(place) {
					states = append(states, core.CellID(place))
				}
			}
		}
	}
	slices.Sort(states)
	return slices.Compact(states)
}

func all[R Rule](rules []Rule) (ofKind []R) {
	for _, rule := range rules {
		if r, is := rule.(R); is {
			ofKind = append(ofKind, r)
		}
	}
	return ofKind
}
