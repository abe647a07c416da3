package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// rulesInForce describes the rules that a director applies. It is immutable.
type rulesInForce struct {
	zonerules.Merged
	files    []zonerules.Rule
	problems []string // rules that do not work as they are written
}

// withRules returns a copy of o with the hosts and the map that follow from its files and the stored rules. A rule that cannot
// apply holds up no other.
func (o *Options) withRules(stored zonerules.Stored, listed []changeset.Ref) (*Options, *rulesInForce) {
	out, r := *o, &rulesInForce{Merged: zonerules.Merge(o.Rules, stored, listed), files: o.Rules}
	var ofHosts, ofMap []error
	out.hosts, ofHosts = zonerules.Hosts(r.Rules)
	out.Geo, ofMap = o.mapFor(r.Rules)
	for _, err := range slices.Concat(r.Unreadable, ofHosts, ofMap, o.checkHosts(out.hosts)) {
		r.problems = append(r.problems, err.Error())
	}
	return &out, r
}

// mapFor returns o.Geo with the subdivisions and the networks of some rules.
func (o *Options) mapFor(rules []zonerules.Rule) (m *geo.Map, problems []error) {
	m = o.Geo
	states := zonerules.States(rules)
	hasCell := func(state core.CellID) bool {
		return slices.ContainsFunc(m.Cells(), func(c core.Cell) bool { return c.ID == state })
	}
	if o.Subdivide != nil && slices.ContainsFunc(states, func(s core.CellID) bool { return !hasCell(s) }) {
		if finer, err := o.Subdivide(states); err != nil {
			problems = append(problems, err)
		} else {
			m = finer
		}
	}
	for _, state := range slices.DeleteFunc(states, hasCell) {
		problems = append(problems, fmt.Errorf("a policy names %s, in which the GeoIP database has no networks; set director.geo.file to a city database, or list the whole country", state))
	}
	overrides := zonerules.Overrides(rules)
	if len(overrides) == 0 {
		return m, problems
	}
	located, err := m.WithOverrides(overrides)
	if err != nil {
		return m, append(problems, err)
	}
	return located, problems
}

// CheckNames returns the reasons for which names of o.Rules would not work in o.Zone. It needs no other option.
func (o *Options) CheckNames() error {
	hosts, problems := zonerules.Hosts(zonerules.Merge(o.Rules, zonerules.Stored{}, nil).Rules)
	return errors.Join(slices.Concat(problems, o.checkHosts(hosts))...)
}

// checkHosts finds the mistakes that a policy file alone cannot show, because they depend on the zone.
func (o *Options) checkHosts(hosts []director.Host) (problems []error) {
	static, zone := overridingRecords(&o.Zone), strings.TrimSuffix(canonical(o.Zone.Name), ".")
	for _, h := range hosts {
		if kind := static[h.Label]; kind != "" && h.Label != apexLabel {
			problems = append(problems, fmt.Errorf("the name %q is hidden by a static %s record; remove one of them", h.Label, kind))
		}
		if strings.HasSuffix("."+h.Label, "."+zone) {
			problems = append(problems, fmt.Errorf("the name %q would be served as %[1]s.%s; write it relative to the zone", h.Label, zone))
		}
	}
	return problems
}

// readChanges brings the stored rules up to date, and reports whether the director must apply them again. The caller must
// hold zoneMu.
func (n *Node) readChanges() (changed bool) {
	awaits := n.gossip.ChangesMissing() != nil // first, because the set may otherwise be older
	changed, n.awaitsPolicy = awaits != n.awaitsPolicy, awaits
	set, _ := n.gossip.ChangeSet()
	for current := range set.Since(n.applied) {
		if c := &current[0].Change; slices.Contains(changeset.ZoneKinds, c.Kind) {
			n.stored.Put(c)
			changed = true
		}
	}
	n.applied = set
	return changed
}

// rulesPause lets the parts of one run of rhumb apply arrive together, since each new map takes time to build.
const rulesPause = 100 * time.Millisecond

// followRules applies signed rules until ctx is canceled.
func (n *Node) followRules(ctx context.Context) error {
	for {
		_, outdated := n.gossip.ChangeSet()
		if err := n.updateRules(); err != nil {
			n.log.Error("failed to apply the zone's rules", "error", err)
		}
		wakeup.Sleep(ctx, rulesPause)
		select {
		case <-ctx.Done():
			return nil
		case <-outdated:
		}
	}
}

func (n *Node) updateRules() error {
	n.zoneMu.Lock()
	defer n.zoneMu.Unlock()
	if !n.readChanges() {
		return nil
	}
	return n.serveZone(&n.current)
}

// setRules records the rules in force, and logs those of the files that have no effect.
func (n *Node) setRules(r *rulesInForce) {
	if n.awaitsPolicy { // a copy may only be late
		r.Listed = n.rules.Load().Listed
	}
	old := n.rules.Swap(r)
	if !slices.Equal(old.Listed, r.Listed) {
		wakeup.Notify(n.changed)
	}
	if len(r.Overridden) > 0 && !slices.Equal(old.Overridden, r.Overridden) {
		const shown = 10
		n.log.Warn("operators' changes override these configured rules", "count", len(r.Overridden), "rules", r.Overridden[:min(len(r.Overridden), shown)])
	}
}

// adminZone lists the rules in this director's files.
func (n *Node) adminZone(*http.Request) (any, error) {
	r := n.rules.Load()
	out := adminapi.ZoneFiles{Director: n.opts.Gossip.Name, Rules: []adminapi.Rule{}}
	for _, rule := range zonerules.Merge(r.files, nil, nil).Rules {
		c := zonerules.Change(rule)
		out.Rules = append(out.Rules, adminapi.Rule{Kind: c.Kind, Name: c.Name, Record: c.Record})
	}
	for _, ref := range r.Dropped {
		out.Deleted = append(out.Deleted, adminapi.Rule{Kind: ref.Kind, Name: ref.Name})
	}
	return out, nil
}

// minRollout lets a change reach all directors before they are compared.
const minRollout = 5 * time.Second

// differingSince returns since when each live director has announced other settings than own. before is the previous result.
func differingSince(before map[string]time.Time, own uint64, announced map[string]gossip.Address, alive []string, now time.Time) map[string]time.Time {
	since := map[string]time.Time{}
	for _, name := range alive {
		if a, has := announced[name]; has && a.Rest != own {
			since[name] = cmp.Or(before[name], now)
		}
	}
	return since
}

// compareDirectors notes which directors have differed from this one for too long. The caller must hold zoneMu.
func (n *Node) compareDirectors(now time.Time) {
	n.differing = differingSince(n.differing, n.address.Rest, n.gossip.Addresses(), n.directors(), now)
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(n.differing)), func(name string) bool {
		return n.shadow != nil || now.Sub(n.differing[name]) < max(n.current.Rollout, minRollout)
	})
	warnings := warnOf(names, fmt.Sprintf("and %s route by different rules or settings; move their zone.names, zone.policies and director.geo.overrides "+
		"to rhumb apply, and give them the same zone and GeoIP database", n.opts.Gossip.Name))
	n.directorWarnings.Store(&warnings)
}
