// Package mesh finds out how far the members of a fleet are from each other. Each measures
// one after the other, a site at a time, and says what it found with its coordinates in
// Vivaldi's space, from which the round trip between any two can be estimated that have not
// measured each other yet. What is said is small, signed, and changes rarely; all who have
// heard the same make the same distances of it.
package mesh

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// every is the time between two measurements: with 50 regions each is measured every
	// 100 s, by a packet of 100 bytes each way. While there are sites that were not tried
	// yet, it is first.
	every = 2 * time.Second
	first = 200 * time.Millisecond
	// window is how many measurements of a site count, of which the shortest is the
	// distance: what comes on top is queues and busy processors.
	window = 5

	// sayEvery, times the number of members, is the least time between two records, lest a
	// large fleet spend itself on checking signatures: each member hears two a second at
	// most, and as good as none when nothing moves.
	sayEvery = 500 * time.Millisecond
	// sayAgain is how often the same is said again, well before it is forgotten.
	sayAgain = 24 * time.Hour
	// A round trip is said anew when it differs by more than a tenth and a millisecond from
	// what was said, and coordinates when they have moved by moved: every record changes
	// plans, and what differs by less does not change where clients are best served.
	tenth  = 10
	slight = 1_000 // µs
	moved  = 5_000 // µs
)

// Peer is another member.
type Peer struct {
	Name   string
	Region regions.ID // of an agent; empty for a director
}

// site is what is measured as one: a region, whichever of its agents answers, or a director.
func (p Peer) site() string {
	if p.Region != "" {
		return "region " + string(p.Region)
	}
	return "director " + p.Name
}

// Options are what a mesh asks of the member that it is a part of. All are required.
type Options struct {
	// Name is the member's.
	Name string
	// Place is where it is, nil if that is not known.
	Place func() *regions.Location
	// Peers are the other members that are alive.
	Peers func() []Peer
	// Ping measures a round trip. It returns when ctx ends.
	Ping func(ctx context.Context, name string) (time.Duration, error)
	// Coord is what a member said last, nil if nothing is known.
	Coord func(Peer) *wire.Coord
	// Say tells the others.
	Say func(*wire.Coord) error
	Now func() time.Time
	Log *slog.Logger
}

// Mesh is one member's part. Make it with [New], then [Mesh.Run] it once.
type Mesh struct {
	opts  Options
	point *point
	sites map[string]*measured
	said  *wire.Coord
	next  time.Time // when something may be said
	last  time.Time // when something was
}

// measured is what is known of a site.
type measured struct {
	region regions.ID
	tried  time.Time
	rtts   []uint32 // µs, the newest last
}

// New makes a mesh that has measured nothing.
func New(o Options) *Mesh { return &Mesh{opts: o, sites: map[string]*measured{}} }

// Run measures and says until ctx ends.
func (m *Mesh) Run(ctx context.Context) {
	timer := time.NewTimer(rand.N(first)) // members that start together don't speak at once
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		peers := m.opts.Peers()
		if to, found := m.choose(peers, m.opts.Now()); found {
			if rtt, err := m.opts.Ping(ctx, to.Name); err == nil {
				m.measured(to, rtt)
			}
		}
		m.say(m.opts.Now(), len(peers))
		timer.Reset(m.pause(peers))
	}
}

// choose gives the member to measure: one of the site that was tried the longest ago.
func (m *Mesh) choose(peers []Peer, now time.Time) (to Peer, found bool) {
	var oldest *measured
	for _, p := range peers {
		x := m.sites[p.site()]
		if x == nil {
			if len(m.sites) >= wire.MaxMeasured {
				m.forget(peers)
			}
			x = &measured{region: p.Region}
			m.sites[p.site()] = x
		}
		if oldest == nil || x.tried.Before(oldest.tried) {
			oldest, to = x, p
		}
	}
	if oldest != nil {
		oldest.tried = now
	}
	return to, oldest != nil
}

// forget makes room for new sites at the cost of those where nobody is alive. Until then
// these are kept: a region that is down is as far away as it was.
func (m *Mesh) forget(peers []Peer) {
	alive := map[string]bool{}
	for _, p := range peers {
		alive[p.site()] = true
	}
	for name := range m.sites {
		if !alive[name] {
			delete(m.sites, name)
		}
	}
}

// pause is how long to wait until the next measurement.
func (m *Mesh) pause(peers []Peer) time.Duration {
	for _, p := range peers {
		if x := m.sites[p.site()]; x == nil || x.tried.IsZero() {
			return first
		}
	}
	return every
}

// measured takes a measurement.
func (m *Mesh) measured(of Peer, rtt time.Duration) {
	x := m.sites[of.site()]
	x.rtts = append(x.rtts, uint32(min(max(regions.MicrosOf(rtt), 1), wire.MaxRTT)))
	x.rtts = x.rtts[max(0, len(x.rtts)-window):]
	at := m.opts.Coord(of)
	if at == nil || !m.placed() {
		return
	}
	if err := m.point.measured(of.site(), at, rtt); err != nil {
		m.opts.Log.Debug("failed to update network coordinates from RTT sample", "to", of.Name, "rtt", rtt, "err", err)
	}
}

// placed begins at this member's place, once that can be known, and reports whether there
// is a point.
func (m *Mesh) placed() bool {
	if m.point != nil {
		return true
	}
	p, err := newPoint(m.opts.Name, m.opts.Place())
	if err != nil {
		m.opts.Log.Error("failed to initialize network coordinates", "err", err)
		return false
	}
	m.point = p
	return true
}

// say tells the others what has changed, if it is time.
func (m *Mesh) say(now time.Time, members int) {
	if now.Before(m.next) || !m.placed() {
		return
	}
	c, news := m.news()
	if !news && now.Sub(m.last) < sayAgain {
		return
	}
	if err := m.opts.Say(c); err != nil {
		m.opts.Log.Error("failed to publish network coordinates", "err", err)
		return
	}
	gap := time.Duration(members+1) * sayEvery
	m.said, m.last, m.next = c, now, now.Add(gap+rand.N(gap/4))
}

// news is what is to be said, and whether it differs enough from what was. A round trip
// that hardly changed is said as it was.
func (m *Mesh) news() (c *wire.Coord, news bool) {
	type trip struct{ to, rtt uint32 }
	var trips []trip
	for _, x := range m.sites {
		if x.region == "" || len(x.rtts) == 0 {
			continue
		}
		t := trip{wire.RegionHash(x.region), slices.Min(x.rtts)}
		if i, known := slices.BinarySearch(m.said.GetRegions(), t.to); known && near(m.said.GetRtt()[i], t.rtt) {
			t.rtt = m.said.GetRtt()[i]
		} else {
			news = true
		}
		trips = append(trips, t)
	}
	slices.SortFunc(trips, func(a, b trip) int { return cmp.Or(cmp.Compare(a.to, b.to), cmp.Compare(a.rtt, b.rtt)) })
	trips = slices.CompactFunc(trips, func(a, b trip) bool { return a.to == b.to })
	c = m.point.coord()
	for _, t := range trips {
		c.Regions, c.Rtt = append(c.Regions, t.to), append(c.Rtt, t.rtt)
	}
	return c, news || m.said == nil || len(trips) != len(m.said.GetRegions()) || span(m.said, c) > moved
}

// near reports whether two round trips are as good as equal.
func near(a, b uint32) bool {
	d := max(a, b) - min(a, b)
	return d <= slight || d <= a/tenth
}
