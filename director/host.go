package director

import (
	"slices"

	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Host is a name in the zone, with optional routing rules.
type Host struct {
	Label string         `json:"Label"` // "@" for the zone itself
	Model core.ModelName `json:"Model"` // [core.Apex] for all models
	// Only restricts both clients and spillover to these regions, even during failures. Empty allows all.
	Only []core.RegionID `json:"Only"`
	// Geographies restricts both clients and spillover to regions that have one of these labels. Empty allows all.
	Geographies []string `json:"Geographies,omitempty"`
	// CNAMEs are other host names and addresses that clients use for this one. They do not affect the plan.
	CNAMEs []string `json:"CNAMEs,omitempty"`
	// Policy selects regions while they have capacity. Nil routes by latency.
	Policy *policy.Tree `json:"Policy"`
	// Places is the number of regions in a DNS answer, for clients that try several addresses; 0 means 1. It does
	// not affect the plan.
	Places int `json:"Places"`
	// Speaks marks the model's primary host, whose rules also apply to requests that name only the model.
	Speaks bool `json:"Speaks"`
}

// Ruled reports whether h has a region restriction or a policy.
func (h *Host) Ruled() bool { return h.IsBound() || h.Policy != nil }

// IsBound reports whether h has a region restriction.
func (h *Host) IsBound() bool { return len(h.Only) > 0 || len(h.Geographies) > 0 }

// ownResidency returns the restriction that h itself sets.
func (h *Host) ownResidency() core.Residency {
	return core.InAnyOf(h.Geographies).And(core.InRegions(h.Only))
}

// Residency returns the restriction on requests for model m at h: its own, and that of the model's primary host among
// all.
func (h *Host) Residency(all []Host, m core.ModelName) core.Residency {
	residency := h.ownResidency()
	if primary := primaryHost(all, m); primary != nil {
		return residency.And(primary.ownResidency())
	}
	return residency
}

// Key returns the host's key in demand counts. The key starts with a slash, so it cannot collide with a model's name,
// which is a directory name and never does.
func (h *Host) Key() core.ModelName { return core.ModelName("/" + h.Label) }

// demandKey returns the key of the counts that locate a host's clients of model m. Agents do not count requests by
// host, so those are its lookups. The zone's own name is everyone's, and has the model's requests.
func (h *Host) demandKey(m core.ModelName) core.ModelName {
	if h.Label == "@" {
		return m
	}
	return h.Key()
}

func (s *Service) hasPolicy() bool { return s.host != nil && s.host.Policy != nil }

// At returns the table for a host, which is t itself if the host has no rules.
func (t *Table) At(label string) *Table {
	if own := t.hosts[label]; own != nil {
		return own
	}
	return t
}

// Ruling returns the host whose rules apply to a request for model m at label: label itself if it has rules and
// serves m, otherwise the model's primary host, or "".
func (t *Table) Ruling(label string, m core.ModelName) string {
	if own := t.hosts[label]; own != nil && own.Services[m] != nil {
		return label
	}
	return t.primaryHosts[m]
}

// planHosts plans the hosts that have rules, in order. They get capacity first because their clients have fewer
// choices.
func (p *planner) planHosts() map[string]*Table {
	out := map[string]*Table{}
	for i := range p.in.Hosts {
		h := &p.in.Hosts[i]
		own := &Table{Services: map[core.ModelName]*Service{}}
		out[h.Label] = own
		for _, m := range p.models() {
			if h.Model != m && h.Model != core.Apex {
				continue
			}
			supply := p.restrict(h, p.supply(m))
			if x := primaryHost(p.in.Hosts, m); x != nil {
				supply = p.restrict(x, supply) // the primary host's restriction applies to every host
			}
			s := p.service(m, supply, h)
			if p.hostLoad[m] == nil {
				p.hostLoad[m] = make([]core.MilliSlots, len(p.places))
			}
			for r, have := range s.Supply {
				p.hostLoad[m][r] += have.Given
			}
			own.Services[m] = s
		}
	}
	return out
}

// primaryHost returns the model's primary host, or nil if none has rules.
func primaryHost(all []Host, m core.ModelName) *Host {
	for i := range all {
		if h := &all[i]; h.Speaks && h.Model == m {
			return h
		}
	}
	return nil
}

// finishTables plans the apex service of all-model hosts, computes hashes and copies shared fields into the host
// tables.
func (p *planner) finishTables(t *Table) {
	for i := range p.in.Hosts {
		h := &p.in.Hosts[i]
		if h.Model == core.Apex && t.Services[core.Apex] != nil {
			t.hosts[h.Label].Services[core.Apex] = p.apexService(t, h)
		}
		if h.Speaks {
			t.primaryHosts[h.Model] = h.Label
		}
		if h.Speaks && h.IsBound() {
			t.boundModels[h.Model] = h.ownResidency()
		}
	}
	t.Hash = t.hash()
	for label, own := range t.hosts {
		services := own.Services
		*own = *t
		own.Services, own.hosts = services, nil
		own.Hash = key(nil).num(t.Hash).str(label).sum()
	}
}

// restrict marks regions outside h.Only or h.Geographies as absent.
func (p *planner) restrict(h *Host, all []Supply) []Supply {
	residency := h.ownResidency()
	for i := range all {
		if !residency.Allows(p.places[i].ID, p.places[i].Geographies) {
			all[i].Tier = Absent // its load still counts toward the model's demand
		}
	}
	return all
}

// rankCost is the cost added per policy rank. It exceeds any RTT, so a policy's later choice is used only when the
// earlier ones are lost or full. RTT still decides which clients overflow.
const rankCost core.Micros = 1e9

// applyPolicy sets each cell's initial split and costs from the host's policy. Regions in hold-down rank last.
func (p *planner) applyPolicy(h *Host, f *flow, slowdowns []core.Micros) {
	f.closest = nil
	f.cost, f.policyShares = make([][]core.Micros, len(p.in.Cells)), make([][]int64, len(p.in.Cells))
	left, prices := make([]bool, len(p.places)), make([]core.Micros, len(p.places))
	for id, price := range h.Policy.Prices() {
		if i := indexOf(p.places, id); i >= 0 {
			prices[i] = price
		}
	}
	for c := range p.in.Cells {
		f.cost[c] = slices.Clone(p.rtt[c])
		for i, price := range prices {
			f.cost[c][i] += price
		}
		ask := policy.Asker{
			Cell: p.in.Cells[c].ID,
			Left: func(id core.RegionID) bool { i := indexOf(p.places, id); return i >= 0 && left[i] },
			Away: func(id core.RegionID) core.Micros { return p.rtt[c][indexOf(p.places, id)] },
		}
		if slowdowns != nil {
			ask.Slowdown = func(id core.RegionID) core.Micros { return slowdowns[indexOf(p.places, id)] }
		}
		behind, others := core.Micros(0), false
		for _, held := range []bool{false, true} {
			for i := range left {
				left[i] = f.usable[i] && f.held(i) == held
			}
			for parts := h.Policy.Choose(&ask); len(parts) > 0; parts = h.Policy.Choose(&ask) {
				lead := make([]int64, len(left))
				for _, x := range parts {
					i := indexOf(p.places, x.Region)
					if lead[i] = x.Share; !x.Standby {
						left[i] = false
						f.cost[c][i] += behind
					}
				}
				if f.policyShares[c] == nil && !others {
					f.policyShares[c] = lead
				}
				behind += rankCost
			}
			for i := range left { // regions that the policy omits
				if left[i] {
					f.cost[c][i] += behind
					others = true
				}
			}
			behind += rankCost
		}
	}
}
