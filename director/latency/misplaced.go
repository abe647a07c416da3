package latency

import "github.com/rhumb-lb/rhumb/regions"

// telling is how much further a region must be from one of two places than from the other for its
// measurements to tell which of them somebody is at: by so much one round trip in ten between four clouds
// is longer than its distance has it.
const telling regions.Micros = 53_000

// Beside finds the region beside which a network is that can't be where the map has it, by the round
// trips that regions have measured to it: the one that is nearest of those that are nearer than light
// allows from that country. It is empty if there is none, or if another region's measurement rules it out.
//
// That is one region's word. It is agreed if another one, to which the country and that region are not
// equally far, has measured what fits the region better, or is nearer than light allows, too. A region
// that makes things up so gets only those for whom others speak: of networks that are where the map has
// them, the few with lines so slow that they seem to be on another continent.
func (m *Matrix) Beside(country regions.CellID, trips []regions.Reach) (region regions.ID, agreed bool) {
	var near *regions.Reach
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
		way := m.spots[there].to(m.spots[j])
		if t.RTT+near.RTT < Floor(way.metres) {
			return "", false
		}
		fromHome, fromThere := m.pairs[home*len(m.at)+j].rtt, way.estimate()
		apart := max(fromHome-fromThere, fromThere-fromHome)
		nearer := max(t.RTT-fromThere, fromThere-t.RTT) < max(t.RTT-fromHome, fromHome-t.RTT)
		agreed = agreed || t.RTT < m.Least(country, t.Region) || apart >= telling && nearer
	}
	return near.Region, agreed
}
