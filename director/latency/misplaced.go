package latency

import "github.com/rhumb-lb/rhumb/internal/core"

// minSeparation is how much the expected RTTs from two locations must differ for a region's measurement to tell
// them apart. One in ten RTTs across four clouds exceeds its estimate by this much.
const minSeparation core.Micros = 53_000

// Beside returns the nearest region whose RTT to a network is impossibly low for the network's country. It returns
// "" if there is none or another region's measurement rules it out.
//
// agreed is set if a second region corroborates the result: its RTT is also impossibly low, or clearly fits the new
// location better than the country. A region that reports false RTTs can therefore attract only networks whose links
// are so slow that, to a second region, they appear to be on another continent.
func (m *Matrix) Beside(country core.CellID, trips []core.Reach) (region core.RegionID, agreed bool) {
	var near *core.Reach
	for i := range trips {
		t := &trips[i]
		if !m.Refused(t.Region) && t.RTT < m.Least(country, t.Region) && (near == nil || t.RTT < near.RTT) {
			near = t
		}
	}
	if near == nil {
		return "", false
	}
	home, there := m.cells[country], m.places[near.Region]
	for i := range trips {
		t := &trips[i]
		j, placed := m.places[t.Region]
		if !placed || j == there || m.Refused(t.Region) {
			continue
		}
		path := m.spots[there].to(m.spots[j])
		if t.RTT+near.RTT < Floor(path.metres) {
			return "", false
		}
		fromHome, fromThere := m.pairs[home*len(m.at)+j].rtt, path.estimate()
		apart := max(fromHome-fromThere, fromThere-fromHome)
		nearer := max(t.RTT-fromThere, fromThere-t.RTT) < max(t.RTT-fromHome, fromHome-t.RTT)
		agreed = agreed || t.RTT < m.Least(country, t.Region) || apart >= minSeparation && nearer
	}
	return near.Region, agreed
}
