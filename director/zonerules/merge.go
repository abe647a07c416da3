package zonerules

import (
	"bytes"
	"encoding/json"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// nowhere is not a valid region's name, so a name that is bound to it is served in no region.
const nowhere core.RegionID = "(unreadable)"

// Stored holds the changes in force, except removals.
type Stored map[changeset.Ref]changeset.Change

// Put replaces or removes a record.
func (s Stored) Put(c *changeset.Change) {
	if c.Remove {
		delete(s, c.Ref())
	} else {
		s[c.Ref()] = *c
	}
}

// Merged is the result of [Merge].
type Merged struct {
	// Rules are in force. They are sorted, so that their source makes no difference.
	Rules []Rule
	// Listed holds the copies whose rules the files have, or once had. It is the next call's argument.
	Listed []changeset.Ref
	// Dropped are those that the files no longer have.
	Dropped []changeset.Ref
	// Overridden are the rules of the files that differ from a signed one.
	Overridden []changeset.Ref
	Unreadable []error
}

// Merge returns the rules in force at a director. A signed rule wins over the director's files, and the files win over a copy.
// A copy stands in for files that were lost, so it does not bring back a rule that was deleted from them.
func Merge(files []Rule, stored Stored, listed []changeset.Ref) (m Merged) {
	rules, wasListed := map[changeset.Ref]Rule{}, map[changeset.Ref]bool{}
	for _, ref := range listed {
		wasListed[ref] = true
	}
	for _, rule := range files {
		rules[rule.Ref()] = rule
	}
	for _, ref := range changeset.SortedRefs(stored) {
		c := stored[ref]
		own, isInFiles := rules[ref]
		if c.Copy && (isInFiles || wasListed[ref]) {
			m.Listed = append(m.Listed, ref)
			if !isInFiles {
				m.Dropped = append(m.Dropped, ref)
			}
			continue
		}
		rule, err := Read(&c)
		if err != nil {
			m.Unreadable = append(m.Unreadable, err)
			if ref.Kind == changeset.ZoneName {
				rules[ref] = closedName(&c)
			}
			continue
		}
		if isInFiles && !bytes.Equal(Change(rule).Record, Change(own).Record) {
			m.Overridden = append(m.Overridden, ref)
		}
		rules[ref] = rule
	}
	for _, ref := range changeset.SortedRefs(rules) {
		m.Rules = append(m.Rules, rules[ref])
	}
	return m
}

// closedName stands for a name with a setting that this release does not know, which may be a restriction.
func closedName(c *changeset.Change) Name {
	var known Name
	_ = json.Unmarshal(c.Record, &known) // whatever can be read
	return Name{Label: c.Name, Model: known.Model, CNAMEs: known.CNAMEs, Only: []core.RegionID{nowhere}}
}
