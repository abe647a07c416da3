package access

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// DeliveryState tells whether an agent has applied a change.
type DeliveryState string

// The states of an agent.
const (
	Applied     DeliveryState = "applied"
	Pending     DeliveryState = "pending"
	Unreachable DeliveryState = "unreachable"
	Expired     DeliveryState = "expired" // its certificate
)

// AgentDelivery is one agent's state and latest report.
type AgentDelivery struct {
	operator.AgentCoverage
	State DeliveryState `json:"state"`
}

// Delivery follows a change from the member that accepted it to the agents.
type Delivery struct {
	// Complete is true if there are agents and all have applied the change.
	Complete bool            `json:"complete"`
	Agents   []AgentDelivery `json:"agents"`

	accepted operator.Coverage
	// including holds the digests of the sets that the member has held since, all of which include the change.
	including map[string]bool
	overdue   bool
}

// NewDelivery starts from the response of the member that accepted a change.
func NewDelivery(accepted operator.Coverage) *Delivery {
	d := &Delivery{accepted: accepted, including: map[string]bool{}}
	d.update(accepted)
	return d
}

// Await polls until every reachable agent has applied the change, or wait is over. It returns no error, because the change
// stands whatever happens to the member that accepted it.
func (d *Delivery) Await(ctx context.Context, wait time.Duration, coverage func(context.Context) (operator.Coverage, error)) {
	const poll = 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for len(d.pending()) > 0 {
		if !wakeup.Sleep(ctx, poll) {
			d.overdue = wait > 0
			return
		}
		if latest, err := coverage(ctx); err == nil {
			d.update(latest)
		}
	}
}

func (d *Delivery) update(latest operator.Coverage) {
	d.including[latest.Changes] = true
	applied := d.named(isIn(Applied))
	d.Agents = make([]AgentDelivery, len(latest.Agents))
	for i, a := range latest.Agents {
		state := Pending
		switch {
		case d.including[a.Changes] || slices.Contains(applied, a.Agent):
			state = Applied
		case a.Expired:
			state = Expired
		case !a.Live:
			state = Unreachable
		}
		d.Agents[i] = AgentDelivery{a, state}
	}
	d.Complete = latest.Region == "" && len(d.Agents) > 0 && len(d.named(isIn(Applied))) == len(d.Agents)
}

func isIn(state DeliveryState) func(AgentDelivery) bool {
	return func(a AgentDelivery) bool { return a.State == state }
}

// named returns the names of the agents that match.
func (d *Delivery) named(matches func(AgentDelivery) bool) (names []string) {
	for _, a := range d.Agents {
		if matches(a) {
			names = append(names, a.Agent)
		}
	}
	return names
}

func (d *Delivery) pending() []string { return d.named(isIn(Pending)) }

// where lists the agents that match, with a region's name in place of all its agents.
func (d *Delivery) where(matches func(AgentDelivery) bool) string {
	var names []string
	for _, a := range d.Agents {
		if !matches(a) {
			continue
		}
		if slices.ContainsFunc(d.Agents, func(other AgentDelivery) bool { return other.Region == a.Region && !matches(other) }) {
			names = append(names, a.Agent)
		} else {
			names = append(names, a.Region)
		}
	}
	return strings.Join(slices.Compact(names), ", ")
}

// KeysUnchanged reports whether all agents have applied the change and still have the keys that they had before it.
func (d *Delivery) KeysUnchanged(before operator.Coverage) bool {
	return d.Complete && !slices.ContainsFunc(d.Agents, func(a AgentDelivery) bool {
		return !slices.ContainsFunc(before.Agents, func(b operator.AgentCoverage) bool { return b.Agent == a.Agent && b.Keys == a.Keys })
	})
}

// String lists the regions by their state.
func (d *Delivery) String() string {
	var lines []string
	for _, line := range []struct {
		format  string
		matches func(AgentDelivery) bool
	}{
		{"applied in %s", isIn(Applied)},
		{"pending in %s", isIn(Pending)},
		{"warning: unreachable, and will apply it on returning: %s", isIn(Unreachable)},
		{"warning: not applied in %s, where a certificate has expired", isIn(Expired)},
		{"warning: some settings are too new for %s, where such keys are refused and such routes ignored", func(a AgentDelivery) bool { return a.Unusable > 0 }},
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

// KeyNotes is like String, and also names the regions in which keys have no effect.
func (d *Delivery) KeyNotes() string {
	if where := d.where(func(a AgentDelivery) bool { return a.Open }); where != "" {
		return d.String() + "\nwarning: no key is required in " + where + "; set agent.auth.mode to keys"
	}
	return d.String()
}

// Receipt returns the receipt for the change.
func (d *Delivery) Receipt() Receipt { return Receipt{Delivery: d, Unconfirmed: d.Err()} }

// Err returns an error if an agent that may serve clients has not applied the change in time.
func (d *Delivery) Err() error {
	if expired := d.where(isIn(Expired)); expired != "" {
		return fmt.Errorf("the change stands, but %s keeps its earlier keys and routes until its certificate is renewed; see rhumb status", expired)
	}
	if !d.overdue {
		return nil
	}
	return fmt.Errorf("the change stands, but %s did not apply it in time; follow it with rhumb changes", strings.Join(d.pending(), ", "))
}
