// Package mesh measures round-trip times (RTTs) within a fleet. Each member pings one site (a
// region or director) at a time and publishes the results with its Vivaldi coordinates, which
// provide estimates for unmeasured pairs. The records are small, signed and rarely change.
// Members with the same records compute identical RTTs.
package mesh

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// pingInterval is the interval between pings, each of which takes 100 bytes in each direction. With
	// 50 regions, each region is measured every 100 s. The shorter initialInterval is used until every
	// region and director has been pinged once.
	pingInterval    = 2 * time.Second
	initialInterval = 200 * time.Millisecond
	// window is the number of recent RTT samples kept for each region or director. The lowest of them
	// is used, to filter out queueing and scheduling delay.
	window = 5

	// publishGap, multiplied by the number of members, is the minimum interval between one member's
	// publications. The whole fleet therefore publishes at most two records per second, whatever its
	// size, which limits the signatures that each member must verify.
	publishGap = 500 * time.Millisecond
	// republishInterval is how often an unchanged record is republished, well before it expires.
	republishInterval = 24 * time.Hour
	// These thresholds decide whether a change is worth publishing. An RTT must change by more than its
	// published value divided by rttChangeDivisor (10%) and also by more than minRTTChange (1 ms). The
	// coordinates must move by more than minCoordChange (5 ms). Each new record changes the directors'
	// plans, and smaller differences do not affect which region is best.
	rttChangeDivisor = 10
	minRTTChange     = 1_000 // µs
	minCoordChange   = 5_000 // µs
)

// Peer is a fleet member other than the local one.
type Peer struct {
	Name   string
	Region core.RegionID // set for agents; empty for directors
}

// site returns the key under which p is measured. All agents of a region share one.
func (p Peer) site() string {
	if p.Region != "" {
		return "region " + string(p.Region)
	}
	return "director " + p.Name
}

// Options connects a Mesh to the local member. All fields are required.
type Options struct {
	// Name is the local member's name.
	Name string
	// Place returns the member's location, or nil if unknown.
	Place func() *core.Location
	// Peers returns the other live members.
	Peers func() []Peer
	// Ping measures the RTT to a member. It must return when ctx is canceled.
	Ping func(ctx context.Context, name string) (time.Duration, error)
	// Coord returns a peer's latest coordinate record, or nil.
	Coord func(Peer) *wire.Coord
	// Say publishes the local coordinate record.
	Say func(*wire.Coord) error
	Now func() time.Time
	Log *slog.Logger
}

// Mesh is one member's measurement loop. Create it with [New] and call [Mesh.Run] once.
type Mesh struct {
	opts      Options
	point     *point
	sites     map[string]*siteSamples
	published *wire.Coord
	next      time.Time // earliest time of the next publication
	last      time.Time // time of the last publication
}

// siteSamples holds the recent RTT samples for a site.
type siteSamples struct {
	region core.RegionID
	tried  time.Time
	rtts   []uint32 // µs, the newest last
}

// New returns a Mesh with no measurements.
func New(o Options) *Mesh { return &Mesh{opts: o, sites: map[string]*siteSamples{}} }

// Run measures and publishes RTTs until ctx is canceled.
func (m *Mesh) Run(ctx context.Context) {
	delay := rand.N(initialInterval) // desynchronize members that start together
	for wakeup.Sleep(ctx, delay) {
		peers := m.opts.Peers()
		if to, found := m.choose(peers, m.opts.Now()); found {
			if rtt, err := m.opts.Ping(ctx, to.Name); err == nil {
				m.addSample(to, rtt)
			}
		}
		m.publish(m.opts.Now(), len(peers))
		delay = m.nextDelay(peers)
	}
}

// choose returns a peer from the least recently tried site.
func (m *Mesh) choose(peers []Peer, now time.Time) (to Peer, found bool) {
	var oldest *siteSamples
	for _, p := range peers {
		x := m.sites[p.site()]
		if x == nil {
			if len(m.sites) >= wire.MaxMeasured {
				m.pruneSites(peers)
			}
			x = &siteSamples{region: p.Region}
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

// pruneSites drops sites with no live member. It runs only when the table is full, because the RTT
// to a region stays valid while it is down.
func (m *Mesh) pruneSites(peers []Peer) {
	alive := map[string]bool{}
	for _, p := range peers {
		alive[p.site()] = true
	}
	maps.DeleteFunc(m.sites, func(name string, _ *siteSamples) bool { return !alive[name] })
}

// nextDelay returns the delay before the next measurement.
func (m *Mesh) nextDelay(peers []Peer) time.Duration {
	for _, p := range peers {
		if x := m.sites[p.site()]; x == nil || x.tried.IsZero() {
			return initialInterval
		}
	}
	return pingInterval
}

// addSample records an RTT sample and updates the local coordinates.
func (m *Mesh) addSample(of Peer, rtt time.Duration) {
	x := m.sites[of.site()]
	x.rtts = append(x.rtts, uint32(min(max(core.MicrosOf(rtt), 1), wire.MaxRTT)))
	x.rtts = x.rtts[max(0, len(x.rtts)-window):]
	at := m.opts.Coord(of)
	if at == nil || !m.initPoint() {
		return
	}
	if err := m.point.update(of.site(), at, rtt); err != nil {
		m.opts.Log.Debug("failed to update network coordinates from RTT sample", "to", of.Name, "rtt", rtt, "err", err)
	}
}

// initPoint initializes the coordinates from the member's location on first use and reports
// whether they are available.
func (m *Mesh) initPoint() bool {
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

// publish publishes the record if it has changed or needs refreshing, subject to the rate limit.
func (m *Mesh) publish(now time.Time, members int) {
	if now.Before(m.next) || !m.initPoint() {
		return
	}
	c, changed := m.buildRecord()
	if !changed && now.Sub(m.last) < republishInterval {
		return
	}
	if err := m.opts.Say(c); err != nil {
		m.opts.Log.Error("failed to publish network coordinates", "err", err)
		return
	}
	gap := time.Duration(members+1) * publishGap
	m.published, m.last, m.next = c, now, now.Add(gap+rand.N(gap/4))
}

// buildRecord builds the next record and reports whether it differs significantly from the last.
// RTTs that barely changed keep their published value.
func (m *Mesh) buildRecord() (c *wire.Coord, changed bool) {
	type trip struct{ to, rtt uint32 }
	var trips []trip
	for _, x := range m.sites {
		if x.region == "" || len(x.rtts) == 0 {
			continue
		}
		t := trip{wire.RegionHash(x.region), slices.Min(x.rtts)}
		if i, known := slices.BinarySearch(m.published.GetRegions(), t.to); known && near(m.published.GetRtt()[i], t.rtt) {
			t.rtt = m.published.GetRtt()[i]
		} else {
			changed = true
		}
		trips = append(trips, t)
	}
	slices.SortFunc(trips, func(a, b trip) int { return cmp.Or(cmp.Compare(a.to, b.to), cmp.Compare(a.rtt, b.rtt)) })
	trips = slices.CompactFunc(trips, func(a, b trip) bool { return a.to == b.to })
	c = m.point.coord()
	for _, t := range trips {
		c.Regions, c.Rtt = append(c.Regions, t.to), append(c.Rtt, t.rtt)
	}
	return c, changed || m.published == nil || len(trips) != len(m.published.GetRegions()) || euclidean(m.published, c) > minCoordChange
}

// near reports whether two RTTs differ too little to republish.
func near(a, b uint32) bool {
	d := max(a, b) - min(a, b)
	return d <= minRTTChange || d <= a/rttChangeDivisor
}
