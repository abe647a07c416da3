package director

import (
	"slices"

	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/regions"
)

// Host is a name of the zone, whose clients can go by rules of their own.
type Host struct {
	Label string            // "@" for the zone itself
	Model regions.ModelName // [regions.Apex] for all of them
	// Only are the regions that its clients may be sent to, whatever happens: that of which
	// others decide alone, such as the law. None is all of them.
	Only []regions.ID
	// Policy is where its clients go while there is room; nil is by distance.
	Policy *policy.Tree
	// Places is how many regions DNS names at a time, for clients that try the next address when one
	// does not answer; 0 is one. No plan depends on it.
	Places int
	// Speaks is set if its rules are the model's own: those for who asks for the model by its
	// name alone.
	Speaks bool
}

// Ruled reports whether it has rules.
func (h *Host) Ruled() bool { return len(h.Only) > 0 || h.Policy != nil }

// Key is what demand counts those under who ask for the host. A model's name is that of a
// folder, and does not begin with a slash.
func (h *Host) Key() regions.ModelName { return regions.ModelName("/" + h.Label) }

// steered reports whether a service's clients go by a policy.
func (s *Service) steered() bool { return s.host != nil && s.host.Policy != nil }

// At is the table as a host of the zone has it: that with the host's own rules if it has any.
func (t *Table) At(label string) *Table {
	if own := t.hosts[label]; own != nil {
		return own
	}
	return t
}

// Ruling is the host whose rules hold for who asks a host for a model: that host, if it has some
// and is for the model, else the one that speaks for the model; empty if there is none.
func (t *Table) Ruling(label string, m regions.ModelName) string {
	if own := t.hosts[label]; own != nil && own.Services[m] != nil {
		return label
	}
	return t.speakers[m]
}

// hosted plans for the hosts that have rules. Their clients have less of a choice than all
// others, who make room for them: of one host after the other, and of those without rules.
func (p *planner) hosted() map[string]*Table {
	out := map[string]*Table{}
	for i := range p.in.Hosts {
		h := &p.in.Hosts[i]
		own := &Table{Services: map[regions.ModelName]*Service{}}
		out[h.Label] = own
		for _, m := range p.models() {
			if h.Model != m && h.Model != regions.Apex {
				continue
			}
			supply := p.within(h, p.supply(m))
			if x := p.speaker(m); x != nil {
				supply = p.within(x, supply) // what the model's own name may not, no other may
			}
			s := p.service(m, supply, h)
			if p.besides[m] == nil {
				p.besides[m] = make([]regions.MilliSlots, len(p.places))
			}
			for r, have := range s.Supply {
				p.besides[m][r] += have.Given
			}
			own.Services[m] = s
		}
	}
	return out
}

// speaker is the host that speaks for a model, nil if none with rules does.
func (p *planner) speaker(m regions.ModelName) *Host {
	for i := range p.in.Hosts {
		if h := &p.in.Hosts[i]; h.Speaks && h.Model == m {
			return h
		}
	}
	return nil
}

// complete gives the hosts' tables what they share with the whole one, and the apex to those
// that are for any model.
func (p *planner) complete(t *Table) {
	for i := range p.in.Hosts {
		h := &p.in.Hosts[i]
		if h.Model == regions.Apex && t.Services[regions.Apex] != nil {
			t.hosts[h.Label].Services[regions.Apex] = p.service(regions.Apex, p.within(h, p.apex(t)), h)
		}
		if h.Speaks {
			t.speakers[h.Model] = h.Label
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

// within leaves a host those regions alone that its clients may go to.
func (p *planner) within(h *Host, all []Supply) []Supply {
	for i := range all {
		if len(h.Only) > 0 && !slices.Contains(h.Only, p.places[i].ID) {
			all[i].Tier = Absent // its load is the model's all the same
		}
	}
	return all
}

// step is what a region costs more that stands behind others by policy: more than any
// distance, so that clients go there when the others are lost or full, and those first who
// lose least by it.
const step regions.Micros = 1e9

// steer has a host's policy say where each cell's clients begin, and what other regions cost
// them. Held regions stand behind all others.
func (p *planner) steer(h *Host, f *flow) {
	f.closest = nil
	f.cost, f.lead = make([][]regions.Micros, len(p.in.Cells)), make([][]int64, len(p.in.Cells))
	left, prices := make([]bool, len(p.places)), make([]regions.Micros, len(p.places))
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
			Left: func(id regions.ID) bool { i := indexOf(p.places, id); return i >= 0 && left[i] },
			Away: func(id regions.ID) regions.Micros { return p.rtt[c][indexOf(p.places, id)] },
		}
		behind, others := regions.Micros(0), false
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
				if f.lead[c] == nil && !others {
					f.lead[c] = lead
				}
				behind += step
			}
			for i := range left { // of which the policy says nothing
				if left[i] {
					f.cost[c][i] += behind
					others = true
				}
			}
			behind += step
		}
	}
}
