package fleetsize

import (
	"fmt"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/simulations"
)

// noRegion is used in place of a region's index if a drill does not lose exactly one region for good.
const noRegion = -1

// caseOf returns the input for the capacity check of the model, with the given pods in each region, after the loss of the
// region lost.
func (m *model) caseOf(pods []int, lost int) *regionloss.Case {
	c := &regionloss.Case{Model: string(m.name), Contexts: m.peak.ContextTokens, Uses: m.uses, Accepted: m.drill.Accept, Guesses: m.peak.Guesses}
	if len(m.drill.World.Providers) == 0 { // a hosted provider takes any excess, so the rate is checked only without one
		c.Rate = m.rate
	}
	if m.rate > 0 && m.peak.Rate > 0 { // scale to the drill's rate, which the operator may have raised to plan for growth
		c.Contexts *= m.rate / m.peak.Rate
	}
	for _, r := range m.serving {
		name := m.regionName(r)
		if r == lost {
			c.Lost = []string{name}
			continue
		}
		cache, provenCache := m.cacheTokens(name)
		c.Regions = append(c.Regions, regionloss.Region{
			Name:        name,
			Pods:        pods[r],
			Throughput:  m.throughput(r, pods[r]),
			CacheTokens: regionloss.Amount{Known: float64(pods[r]) * cache, Unproven: cache == 0},
			IsShared:    m.timeShare(name) < 1,
			ProvenCache: float64(pods[r]) * provenCache,
		})
	}
	return c
}

// throughput returns how many requests a second the given number of pods complete in the region r.
func (m *model) throughput(r, pods int) regionloss.Amount {
	name := m.regionName(r)
	out := regionloss.Amount{Known: float64(pods) * m.pace[r] * m.timeShare(name), Unproven: slices.Contains(m.peak.Unproven, name)}
	for _, c := range m.peak.Ceilings {
		if c.Region == name && c.Factor >= 1 {
			out.Ceiling = c.Factor
		}
	}
	return out
}

// cacheTokens returns the size in tokens of one pod's cache in the named region, or 0 if the size is unknown. proven is the
// number of tokens that the cache is known to hold.
func (m *model) cacheTokens(region string) (size, proven float64) {
	for _, c := range m.peak.Caches {
		switch {
		case c.Region != region:
		case c.Unproven:
			return c.Tokens, c.Proven
		default:
			return c.Tokens, c.Tokens
		}
	}
	return 0, 0
}

// shortage describes the capacity that the remaining regions lack with the given pods after the loss of the region lost. It
// returns "" if they lack nothing. This check complements the simulation, because a drill of a few minutes can miss a queue
// that grows slowly, and simulated pods have no caches.
func (m *model) shortage(pods []int, lost int) string {
	if v := regionloss.Judge(m.caseOf(pods, lost)); v.IsShort {
		return v.Load.Reason
	}
	return ""
}

// isShortAt reports whether the remaining regions lack any capacity with the given pods after the loss of the region lost,
// if the model's request rate is multiplied by growth.
func (m *model) isShortAt(growth float64, pods []int, lost int) bool {
	c := m.caseOf(pods, lost)
	c.Rate *= growth
	return regionloss.Judge(c).IsShort
}

func isLoss(f simulations.Fault) bool { return f.Do == simulations.LoseRegion }

// losing returns a copy of the model's drill that has the given pods, and whose timeline loses the region lost.
func (m *model) losing(pods []int, lost int) *simulations.Drill {
	d := m.withPods(pods)
	which := "needed"
	if slices.Equal(pods, m.present) {
		which = "present"
	}
	d.Name = fmt.Sprintf("%s on the %s pods, losing %s", m.name, which, m.regionName(lost))
	d.About = ""
	d.Timeline = slices.Clone(d.Timeline)
	d.Timeline[slices.IndexFunc(d.Timeline, isLoss)].Region = d.World.Regions[lost].Name
	divideLoad(d, m.caseOf(pods, lost))
	return d
}

// divideLoad splits d's load into parts by the regions that can serve them after the loss in c. The simulation then respects
// where each use can run. divideLoad drops the load that only the lost region could serve, and restricts each other part to
// its regions with a made-up geography. It leaves d unchanged if a load already has a geography or has no rate, or if no
// load would remain.
func divideLoad(d *simulations.Drill, c *regionloss.Case) {
	parts := c.Parts()
	whole := d.Load
	isFixed := func(l simulations.Load) bool { return l.Rate == 0 || l.Geography != "" }
	if slices.ContainsFunc(whole, isFixed) || !slices.ContainsFunc(parts, func(p regionloss.Part) bool { return p.Share > 0 }) {
		return
	}
	d.Load = nil
	for i, p := range parts {
		var label string
		if len(p.Regions) < len(c.Regions) {
			label = fmt.Sprint("part-", i)
			names := slices.Clone(c.Lost)
			for _, r := range p.Regions {
				names = append(names, c.Regions[r].Name)
			}
			addGeography(d, label, names)
		}
		for _, l := range whole {
			l.Rate *= p.Share
			l.Geography = label
			if l.Rate > 0 {
				d.Load = append(d.Load, l)
			}
		}
	}
}

func addGeography(d *simulations.Drill, label string, names []string) {
	for i := range d.World.Regions {
		if r := &d.World.Regions[i]; slices.Contains(names, string(r.Name)) {
			r.Geographies = append(slices.Clip(r.Geographies), label)
		}
	}
}

// weighPods sets m.weight: for each region, the share of that region's needed capacity that one pod provides. spread
// divides pods by these weights. Regions that can all serve the whole load thereby get equal strength, which needs the
// fewest spare pods.
func (m *model) weighPods() {
	const least = 0.01
	c := m.caseOf(slices.Repeat([]int{1}, len(m.present)), noRegion)
	needs, _ := regionloss.DemandOf(c.Parts()).Size(make([]float64, len(c.Regions)), func(int) bool { return true })
	m.weight = make([]float64, len(m.present))
	for i, r := range m.serving {
		strength, isKnown := c.Strength(&c.Regions[i])
		if !isKnown {
			strength = m.pace[r]
		}
		m.weight[r] = strength / max(least, math.Round(needs[i]/least)*least)
	}
}

// spread divides total pods among the serving regions, and returns the number for each region. Each pod goes to the region
// that has the smallest share of its needed capacity so far, among those that have fewer pods than limits allows.
func (m *model) spread(total int, limits []int) []int {
	pods := make([]int, len(m.present))
	for range total {
		weakest := -1
		for _, r := range m.serving {
			isWeaker := weakest < 0 || float64(pods[r])*m.weight[r] < float64(pods[weakest])*m.weight[weakest]
			if isWeaker && pods[r] < limits[r] {
				weakest = r
			}
		}
		pods[weakest]++
	}
	return pods
}
