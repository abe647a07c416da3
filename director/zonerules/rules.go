// Package zonerules holds the part of the policy that directors apply: the zone's names, their routing policies, and the
// locations of networks. [Merge] combines the rules in a director's files with the signed ones. The package performs no I/O.
package zonerules

import (
	"fmt"
	"net/netip"

	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Rule is a [Name], a [Policy] or a [Network]. It is stored as the record of a change.
type Rule interface {
	Ref() changeset.Ref
}

// Name is a routed host. Its fields are those of [director.Host].
type Name struct {
	Label       string          `json:"Label"`
	Model       core.ModelName  `json:"Model"`
	Policy      string          `json:"Policy"`
	Only        []core.RegionID `json:"Only"`
	Geographies []string        `json:"Geographies"`
	CNAMEs      []string        `json:"CNAMEs"`
	Places      int             `json:"Places"`
}

// Ref implements [Rule].
func (n Name) Ref() changeset.Ref { return changeset.Ref{Kind: changeset.ZoneName, Name: n.Label} }

// Policy is a routing policy.
type Policy policy.Policy

// Ref implements [Rule].
func (p Policy) Ref() changeset.Ref {
	return changeset.Ref{Kind: changeset.RoutingPolicy, Name: p.Name}
}

// Network gives a client network either a country or a location.
type Network struct {
	Prefix   netip.Prefix  `json:"Prefix"`
	Country  string        `json:"Country"`
	Location core.Location `json:"Location"`
	// Place is the cloud region or city from which Location was taken, if any.
	Place string `json:"Place"`
}

// Ref implements [Rule].
func (n Network) Ref() changeset.Ref {
	return changeset.Ref{Kind: changeset.Network, Name: n.Prefix.String()}
}

// Read returns the rule in a change of one of [changeset.ZoneKinds].
func Read(c *changeset.Change) (Rule, error) {
	switch c.Kind {
	case changeset.ZoneName:
		return readAs[Name](c)
	case changeset.RoutingPolicy:
		return readAs[Policy](c)
	case changeset.Network:
		return readAs[Network](c)
	default:
		return nil, fmt.Errorf("a %s is not a rule of the zone", c.Kind)
	}
}

func readAs[R Rule](c *changeset.Change) (Rule, error) {
	var rule R
	if err := c.ReadRecord(&rule); err != nil {
		return nil, err
	}
	if rule.Ref() != c.Ref() {
		return nil, fmt.Errorf("the record of the %s describes the %s; apply it again", c.Ref(), rule.Ref())
	}
	return rule, nil
}

// Change returns a rule as a change without an author and version.
func Change(rule Rule) changeset.Change {
	ref := rule.Ref()
	c := changeset.Change{Kind: ref.Kind, Name: ref.Name}
	_ = c.SetRecord(rule) // plain values always marshal
	return c
}
