package statefile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Limits on restored state, well above the size of any real fleet.
const (
	maxNames   = 1 << 16
	maxRecords = 1 << 16
)

// checkOwner rejects the state of another zone, director or fleet.
func (s *State) checkOwner(o Owner) error {
	switch {
	case s.Zone != o.Zone:
		return fmt.Errorf("the file holds the state of zone %q, but this director serves %q", s.Zone, o.Zone)
	case s.Member != o.Member:
		return fmt.Errorf("the file holds the state of director %q, but this director is %q", s.Member, o.Member)
	case len(s.Fleet) > 0 && !slices.ContainsFunc(s.Fleet, func(id string) bool { return slices.Contains(o.Fleet, id) }):
		return fmt.Errorf("the file holds the state of another fleet, whose CA certificate is %s; this fleet's is %s", strings.Join(s.Fleet, ", "), strings.Join(o.Fleet, ", "))
	}
	return nil
}

// check rejects values that the planner cannot handle. The checksum shows only that the file is undamaged.
func (s *State) check() error {
	if len(s.Names) > maxNames || len(s.Resolved) > maxNames || len(s.Control.Known) > maxNames || len(s.Gossip.Records)+len(s.Gossip.Marks)+len(s.Gossip.Certs) > maxRecords {
		return fmt.Errorf("too many entries: %d DNS names, %d endpoint host names and %d known models "+
			"(the limit is %d each), and %d gossip records, versions and certificates (the limit is %d)",
			len(s.Names), len(s.Resolved), len(s.Control.Known), maxNames,
			len(s.Gossip.Records)+len(s.Gossip.Marks)+len(s.Gossip.Certs), maxRecords)
	}
	for _, n := range s.Names {
		if n.Label == "" || n.Label != core.ModelName(n.Label).Label() || n.Model == core.Apex {
			return fmt.Errorf("invalid label %q for model %q", n.Label, n.Model)
		}
		if why := core.ReservedLabel(n.Label); why != "" {
			return fmt.Errorf("label %q of model %q is reserved for %s", n.Label, n.Model, why)
		}
	}
	if len(s.Credit) > maxRecords {
		return fmt.Errorf("too many capacity history entries (one per region and model): %d, the limit is %d",
			len(s.Credit), maxRecords)
	}
	for _, a := range s.Credit {
		if err := a.Region.Validate(); err != nil || a.Granted < 0 || slices.Min(a.Most[:]) < 0 || a.Day < 0 {
			return fmt.Errorf("invalid capacity history for model %q in region %q: want a valid region name and no "+
				"negative values, got day %d, capacity cap %d and daily peaks %v (in thousandths of a slot)",
				a.Model, a.Region, a.Day, a.Granted, a.Most)
		}
	}
	return checkControl(&s.Control)
}

func checkControl(c *director.Control) error {
	for _, v := range c.Verdicts {
		if err := v.Region.Validate(); err != nil {
			return fmt.Errorf("invalid region name in the saved health state: %w", err)
		}
		if v.State > director.Lost || v.Confidence < 0 || v.Confidence > core.Whole {
			return fmt.Errorf("invalid health of region %s: state %d with confidence %d; want a state of at most %d "+
				"and a confidence of 0 to %d", v.Region, v.State, v.Confidence, director.Lost, core.Whole)
		}
	}
	for _, k := range c.Known {
		if err := k.Region.Validate(); err != nil {
			return fmt.Errorf("check known model: %w", err)
		}
	}
	if !c.Asked.Sane() || c.Basis != nil && !c.Basis.Demand.Sane() {
		return errors.New("demand is out of range: a count is negative, or a host's share is not between 0 and 100%")
	}
	// The planner uses binary search, and a hand-edited file may be unsorted.
	slices.SortFunc(c.Verdicts, func(a, b director.Verdict) int { return cmp.Compare(a.Region, b.Region) })
	c.Sort()
	return nil
}
