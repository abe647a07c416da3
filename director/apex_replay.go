package director

import "github.com/rhumb-lb/rhumb/regions"

// replayedApex plans the apex, or the all-model host h, as one model with the slots of all. It serves only to replay
// journals, whose table hashes include it; see [Inputs.LegacyRules].
func (p *planner) replayedApex(t *Table, h *Host) *Service {
	supply := p.commonSupply(t)
	if h != nil {
		supply = p.restrict(h, supply)
	}
	return p.service(regions.Apex, supply, h)
}

// commonSupply returns each region's supply summed over its models. The region gets the best tier that it has for any model. A
// region that lacks one of the popular models ([Shared.Common]) is demoted to [Shaky] if another region has them all.
func (p *planner) commonSupply(t *Table) []Supply {
	out := make([]Supply, len(p.regions))
	lacks := make([]bool, len(p.regions))
	all := false // some region has all common models
	for i := range out {
		out[i] = p.summedSupply(t, t.Models(), i)
		for _, m := range p.control.Common {
			s := t.Services[m]
			if s != nil {
				lacks[i] = lacks[i] || s.Supply[i].Tier != Fit
				out[i].Failing = max(out[i].Failing, s.Supply[i].Failing)
			}
		}
		all = all || !lacks[i] && out[i].Tier == Fit
	}
	for i := range out {
		if all && lacks[i] && out[i].Tier == Fit {
			out[i].Tier = Shaky
		}
	}
	return out
}
