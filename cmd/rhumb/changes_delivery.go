package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/gossip/operator"
)

// deliveryState tells whether an agent has applied a change.
type deliveryState string

const (
	deliveryApplied     deliveryState = "applied"
	deliveryPending     deliveryState = "pending"
	deliveryUnreachable deliveryState = "unreachable"
	deliveryNotCovered  deliveryState = "not covered" // an older release
)

// agentDelivery is one agent's state and latest report.
type agentDelivery struct {
	operator.AgentCoverage
	State deliveryState `json:"state"`
}

// delivery follows a change from the member that accepted it to the agents.
type delivery struct {
	// Complete is true if there are agents and all have applied the change.
	Complete bool            `json:"complete"`
	Agents   []agentDelivery `json:"agents"`

	accepted operator.Coverage
	// including holds the digests of the sets that the member has held since, all of which include the change.
	including map[string]bool
	overdue   bool
}

func newDelivery(accepted operator.Coverage) *delivery {
	d := &delivery{accepted: accepted, including: map[string]bool{}}
	d.update(accepted)
	return d
}

func (d *delivery) update(latest operator.Coverage) {
	d.including[latest.Changes] = true
	applied := d.named(isIn(deliveryApplied))
	d.Agents = mapSlice(latest.Agents, func(a operator.AgentCoverage) agentDelivery {
		switch {
		case d.including[a.Changes] || slices.Contains(applied, a.Agent):
			return agentDelivery{a, deliveryApplied}
		case a.Changes == "":
			return agentDelivery{a, deliveryNotCovered}
		case !a.Live:
			return agentDelivery{a, deliveryUnreachable}
		default:
			return agentDelivery{a, deliveryPending}
		}
	})
	d.Complete = latest.Region == "" && len(d.Agents) > 0 && len(d.named(isIn(deliveryApplied))) == len(d.Agents)
}

func isIn(state deliveryState) func(agentDelivery) bool {
	return func(a agentDelivery) bool { return a.State == state }
}

// named returns the names of the agents that match.
func (d *delivery) named(matches func(agentDelivery) bool) (names []string) {
	for _, a := range d.Agents {
		if matches(a) {
			names = append(names, a.Agent)
		}
	}
	return names
}

func (d *delivery) pending() []string { return d.named(isIn(deliveryPending)) }

// where lists the agents that match, with a region's name in place of all its agents.
func (d *delivery) where(matches func(agentDelivery) bool) string {
	var names []string
	for _, a := range d.Agents {
		if !matches(a) {
			continue
		}
		if slices.ContainsFunc(d.Agents, func(other agentDelivery) bool { return other.Region == a.Region && !matches(other) }) {
			names = append(names, a.Agent)
		} else {
			names = append(names, a.Region)
		}
	}
	return strings.Join(slices.Compact(names), ", ")
}

// keysUnchanged reports whether all agents have applied the change and still have the keys that they had before it.
func (d *delivery) keysUnchanged(before operator.Coverage) bool {
	return d.Complete && !slices.ContainsFunc(d.Agents, func(a agentDelivery) bool {
		return !slices.ContainsFunc(before.Agents, func(b operator.AgentCoverage) bool { return b.Agent == a.Agent && b.Keys == a.Keys })
	})
}

// String lists the regions by their state.
func (d *delivery) String() string {
	var lines []string
	for _, line := range []struct {
		format  string
		matches func(agentDelivery) bool
	}{
		{"applied in %s", isIn(deliveryApplied)},
		{"pending in %s", isIn(deliveryPending)},
		{"warning: unreachable, and will apply it on returning: %s", isIn(deliveryUnreachable)},
		{"warning: not covered: %s; an older release runs there, so edit its files or upgrade it", isIn(deliveryNotCovered)},
		{"warning: some settings are too new for %s, where such keys are refused and such routes ignored", func(a agentDelivery) bool { return a.Unusable > 0 }},
	} {
		if where := d.where(line.matches); where != "" {
			lines = append(lines, fmt.Sprintf(line.format, where))
		}
	}
	switch {
	case d.accepted.Region != "":
		lines = append(lines, "sent to the other regions too; a director's rhumb changes shows whether they have applied it")
	case len(d.Agents) == 0:
		lines = append(lines, "warning: no agent has reported yet; each will apply it on joining")
	}
	if d.accepted.Unsaved {
		lines = append(lines, "warning: the member that accepted the change could not save it; see its log")
	}
	return strings.Join(lines, "\n")
}

// keyNotes is like String, and also names the regions in which keys have no effect.
func (d *delivery) keyNotes() string {
	if where := d.where(func(a agentDelivery) bool { return a.Open }); where != "" {
		return d.String() + "\nwarning: no key is required in " + where + "; set agent.auth.mode to keys"
	}
	return d.String()
}

// err returns an error if a reachable agent has not applied the change in time.
func (d *delivery) err() error {
	if !d.overdue {
		return nil
	}
	return fmt.Errorf("the change stands, but %s did not apply it in time; follow it with rhumb changes", strings.Join(d.pending(), ", "))
}

// agentDeliveries is the output of rhumb changes.
type agentDeliveries []agentDelivery

// String formats a table with one row per agent.
func (all agentDeliveries) String() string {
	if len(all) == 0 {
		return "no agent has reported yet"
	}
	return textTable("AGENT\tCHANGES\tKEYS\tROUTES\tNOTES", all, func(a agentDelivery) []any {
		var notes []string
		for note, applies := range map[string]bool{
			"silent": !a.Live, "requires no key": a.Open, "not saved": a.Unsaved, fmt.Sprintf("%d unreadable", a.Unusable): a.Unusable > 0,
		} {
			if applies {
				notes = append(notes, note)
			}
		}
		slices.Sort(notes)
		return []any{a.Agent, a.State, fmt.Sprintf("%.8s", a.Keys), fmt.Sprintf("%.8s", a.Routes), strings.Join(notes, ", ")}
	})
}
