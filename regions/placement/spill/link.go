package spill

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// This file keeps what is known about the link to each region. Directors do not notice a link that is broken or slow only
// between two regions, so requests and probes from this gateway are the only evidence.

const (
	// lostPause is how long a region is skipped after a connection failure. In that time the directors notice a lost region too.
	lostPause = 3 * time.Second

	// A link is blocked if it has failed for blockedAfter while directors still name its region as a target. They would have
	// dropped a region that is down much sooner. The block ends after blockedFor without another failure, because only the links
	// to current targets are probed.
	blockedAfter = 8 * time.Second
	blockedFor   = 30 * time.Second

	// An unused link is checked every checkEvery, and one that has failed every recheckEvery. A check opens a connection, so a
	// gateway with many links averages no more than one in checkSpacing.
	checkEvery   = 20 * time.Second
	checkSpacing = 10 * time.Second
	recheckEvery = time.Second

	// ProbeBytes is the size of a probe that times a link. It is that of a coding agent's usual request.
	ProbeBytes = 256 << 10

	// A link is slow if uploading ProbeBytes takes longer than slowUpload, and longer than the slowStartTrips round trips that a
	// new connection needs on any link. A slow link is timed again after retimeFactor times the duration of that upload, so that
	// probes use little of its bandwidth. While no request needs it, it is timed every retimeUnused. Of its other links, a
	// gateway times one every retimeSpacing on average, which adds about 3 % to the traffic of an idle fleet of 20 regions.
	slowUpload     = time.Second
	slowStartTrips = 6
	retimeFactor   = 10
	retimeUnused   = 5 * time.Minute
	retimeSpacing  = 20 * time.Minute
)

// link describes the network path to one region. The zero value works, and has not been timed.
type link struct {
	uploads
	rtt time.Duration

	worked, failed time.Time // the latest success and failure
	failingSince   time.Time // zero unless a probe has failed since the latest success
	blockedUntil   time.Time
	probed         time.Time // when the latest probe began
	isProbing      bool
	isWanted       bool // a request with a large body has considered the link since it was timed
}

func (s *Spiller) linkLocked(to core.RegionID) *link {
	if s.links[to] == nil {
		s.links[to] = new(link)
	}
	return s.links[to]
}

// works reports whether the link has carried a request or a probe since it last failed.
func (l *link) works() bool { return l.failed.IsZero() || l.worked.After(l.failed) }

func (l *link) isBlocked(now time.Time) bool { return now.Before(l.blockedUntil) }

func (l *link) isSlow() bool { return l.usual(ProbeBytes) > max(slowUpload, slowStartTrips*l.rtt) }

// succeed records that something got through which was sent at the given time.
func (l *link) succeed(sent time.Time) {
	if sent.After(l.failed) && sent.After(l.worked) {
		l.worked = sent
		l.failingSince, l.blockedUntil = time.Time{}, time.Time{}
	}
}

// failProbe records the failure of the latest probe. directed is when a director was last heard.
func (l *link) failProbe(now, directed time.Time) {
	switch {
	case l.works(), now.Sub(l.failed) >= blockedFor:
		l.failingSince = now
	case l.failingSince.IsZero(): // a request has failed first
		l.failingSince = l.failed
	}
	l.failed = now
	if min(l.probed.Sub(l.failingSince), directed.Sub(l.failingSince)) >= blockedAfter {
		l.blockedUntil = now.Add(blockedFor)
	}
}

// consider returns how long a body would take to upload, beyond a round trip. A large body also marks the link as worth timing
// again.
func (l *link) consider(now time.Time, bytes int) time.Duration {
	l.isWanted = l.isWanted || bytes >= leastTimedBytes
	return l.expected(now, bytes, l.rtt)
}

// failedLocked reports whether no request should try a region.
func (s *Spiller) failedLocked(region core.RegionID, now time.Time) bool {
	l := s.linkLocked(region)
	return now.Sub(l.failed) < lostPause || l.isBlocked(now)
}

// Probe is a request that tests the link to a region.
type Probe struct {
	Region   core.RegionID
	Endpoint core.Endpoint
	// Bytes is the size of the body, or 0 for a mere check. Set it to 0 if the region has answered without receiving the body.
	Bytes int
	// Sent is when the body began to be sent. Advance it by the time that a new connection took.
	Sent time.Time
	// LacksReceipts is to be set if the region will not confirm the bodies of requests, as behind a load balancer.
	LacksReceipts bool
}

// DueProbes returns the probes to send now. Call it every second or so, and pass each result to [Spiller.Probed].
func (s *Spiller) DueProbes(now time.Time) (due []Probe) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, model := range slices.Sorted(maps.Keys(s.rows)) {
		row, isValid := s.receivedLocked(now, model)
		for i := 0; isValid && i < len(row.Targets); i++ {
			t := &row.Targets[i]
			l := s.linkLocked(t.Region)
			l.rtt = s.rttOf(t)
			if bytes, isDue := l.nextProbe(now, len(s.links)); isDue {
				l.probed, l.isProbing = now, true
				due = append(due, Probe{Region: t.Region, Endpoint: t.Endpoint, Bytes: bytes, Sent: now})
			}
		}
	}
	return due
}

// nextProbe returns the size of the link's next probe, and whether that is due. links is how many the gateway has.
func (l *link) nextProbe(now time.Time, links int) (bytes int, isDue bool) {
	took, sinceTimed := l.usual(ProbeBytes), now.Sub(l.timed)
	retimeAfter := time.Duration(links) * retimeSpacing
	if l.isSlow() {
		retimeAfter = retimeUnused
	}
	switch {
	case l.isProbing, now.Sub(l.probed) < recheckEvery:
		return 0, false
	case !l.works(): // some links lose only large packets
		return ProbeBytes, true
	case l.probed.IsZero(), l.alone.IsInDoubt() && (l.isWanted || l.isSlow() || l.alone.Samples() > 1):
		return ProbeBytes, len(l.pending) == 0
	case l.isWanted && sinceTimed > retimeFactor*max(took, slowUpload) && took > slowUpload/2:
		return ProbeBytes, len(l.pending) == 0
	case took > 0 && sinceTimed > retimeAfter && now.Sub(l.probed) >= checkEvery:
		return ProbeBytes, len(l.pending) == 0
	default:
		return 0, now.Sub(l.worked) >= max(checkEvery, time.Duration(links)*checkSpacing)
	}
}

// Probed records the end of a probe. ok means that the region's gateway has answered.
func (s *Spiller) Probed(now time.Time, p Probe, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.linkLocked(p.Region)
	l.isProbing = false
	if !ok {
		l.failProbe(now, s.heard)
		return
	}
	l.succeed(now)
	if p.Bytes > 0 {
		l.isWanted = false
		l.finish(now, upload{bytes: p.Bytes, sent: p.Sent, deliveredBefore: l.delivered}, l.rtt)
	}
	l.confirms = !p.LacksReceipts
}

// Trouble describes a link that is blocked or slow.
type Trouble struct {
	Region  core.RegionID
	Blocked bool
	// BytesPerSecond is the speed of one upload, if the link is not blocked.
	BytesPerSecond float64
}

// Links returns the links that are blocked or slow, sorted by region.
func (s *Spiller) Links(now time.Time) (troubles []Trouble) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for region, l := range s.links {
		switch {
		case l.isBlocked(now):
			troubles = append(troubles, Trouble{Region: region, Blocked: true})
		case l.isSlow() && !l.alone.IsInDoubt() && now.Sub(l.timed) < 2*retimeUnused:
			troubles = append(troubles, Trouble{Region: region, BytesPerSecond: 1 / l.alone.Pace()})
		}
	}
	slices.SortFunc(troubles, func(a, b Trouble) int { return cmp.Compare(a.Region, b.Region) })
	return troubles
}

// BlockedHolders returns the regions that could serve a request, if the links to all of them are blocked. Otherwise it returns
// nil. isHeldHere reports whether this region could serve the request too, once it has a pod.
func (s *Spiller) BlockedHolders(now time.Time, req core.Query) (blocked []core.RegionID, isHeldHere bool) {
	req.ExcludedRegions = nil // those are the regions that the request has failed to reach, and must count here
	scope := s.scopeOf(&req)
	s.mu.Lock()
	defer s.mu.Unlock()
	for peer := range s.holdersOf(now, scope) {
		if !s.linkLocked(peer.ID).isBlocked(now) {
			return nil, false
		}
		blocked = append(blocked, peer.ID)
	}
	return blocked, scope.holders.IsAble(s.opts.Region)
}
