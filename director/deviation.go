package director

import (
	"cmp"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Landing is a region's expected share of a model's requests, in millionths. Like the observed share, it lags the
// plan: cached answers take a TTL to expire, and the agents' request counts decay slowly.
type Landing struct {
	Region  core.RegionID  `json:"Region"`
	Model   core.ModelName `json:"Model"`
	Follows int64          `json:"Follows"` // planned share, smoothed over the TTL
	Landed  int64          `json:"Landed"`  // Follows, smoothed like the agents' request counts
	Fit     bool           `json:"Fit"`     // the region was eligible for traffic
}

func (l Landing) compare(m Landing) int {
	return cmp.Or(cmp.Compare(l.Region, m.Region), cmp.Compare(l.Model, m.Model))
}

// deviations returns each region's observed minus expected share of a model's requests, in millionths. Deviations come
// from clients that the plan cannot steer: those that use a distant resolver or never resolve again. Of the values within
// sampling noise, it picks the nearest to the previous one or, where plans follow bursts, to zero.
func (p *planner) deviations(m core.ModelName, before *Basis) []int64 {
	out := make([]int64, len(p.places))
	came := p.in.Demand.Came[m]
	var sum int64
	for i := range p.places {
		sum += came[p.places[i].ID]
	}
	if sum <= 0 {
		return out
	}
	for i := range p.places {
		id := p.places[i].ID
		expected, _ := landingOf(p.in.Control.Landings, id, m)
		part := mulDiv(came[id], million, sum)
		off := part - expected.Landed
		chance := int64(noiseSigmas * math.Sqrt(float64(part)*float64(million-part)/float64(sum)))
		if p.spillsBursts(i) {
			out[i] = before.of(id, m).Stray
		}
		out[i] = clamp(out[i], off-chance, off+chance)
	}
	return out
}

func landingOf(all []Landing, id core.RegionID, m core.ModelName) (Landing, bool) {
	i, ok := slices.BinarySearchFunc(all, Landing{Region: id, Model: m}, Landing.compare)
	if !ok {
		return Landing{Region: id, Model: m}, false
	}
	return all[i], true
}

// updateExpectedShares records the traffic shares that the split should produce. When the set of eligible regions
// changes, the expected shares are reset to the observed ones, because clients that are still moving would look
// like a deviation.
func (p *planner) updateExpectedShares(m core.ModelName, f *flow) {
	var sum microSlots
	came := int64(0)
	again := false
	for i := range p.places {
		sum += f.load[i] + f.hostLoad[i]
		came += p.in.Demand.Came[m][p.places[i].ID]
		l, known := landingOf(p.in.Control.Landings, p.places[i].ID, m)
		again = again || !known || l.Fit != f.usable[i]
	}
	for i := range p.places {
		share := mulDiv(int64(f.load[i]+f.hostLoad[i]), million, max(1, int64(sum)))
		l, _ := landingOf(p.in.Control.Landings, p.places[i].ID, m)
		switch {
		case !again:
			passed := max(0, p.now.Sub(p.in.Control.Landed))
			l.Landed = approach(l.Landed, l.Follows, passed, countLifetime)
			l.Follows = approach(l.Follows, share, passed, p.in.answerLifetime())
		case came > 0:
			part := mulDiv(p.in.Demand.Came[m][p.places[i].ID], million, came)
			l.Follows, l.Landed = part, part
		default:
			l.Follows, l.Landed = share, share
		}
		l.Fit = f.usable[i]
		p.control.Landings = append(p.control.Landings, l)
	}
}
