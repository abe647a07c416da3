package gossip

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/time/rate"

	"github.com/rhumb-lb/rhumb/gossip/heartbeat"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// repairGrace is how long a member waits before it requests a status that it knows only from a
	// digest, the short summary that members relay. If the agent sent the status directly to this
	// member, it should have arrived by then.
	repairGrace = heartbeat.Every
	// repairStaleAge is the age beyond which a stored status is requested again when a newer digest
	// arrives, even if the digest shows no change in urgentFields. On a member to which the agent sends
	// its status directly, a status gets this old only if the network path from the agent is failing.
	repairStaleAge = 4 * heartbeat.Every
	// repairTimeout is the timeout for a status request, which is longer than any RTT. repairAttempts
	// is the number of members that are asked, one after another. If half of them lack the status too
	// and 10% of packets are lost each way, two in five requests succeed. All eight attempts then fail
	// in 2% of cases, and the next digest starts a new round about 5 s later.
	repairTimeout  = 500 * time.Millisecond
	repairAttempts = 8
	// requestInterval and requestBurst limit each member to two status requests per second, with bursts
	// of eight. Both the requester and the responder enforce the limit. At about 1 kB per status, a
	// member thus fetches 2 kB/s. Even if 200 agents all request at that rate, each of 4 directors
	// sends at most 110 kB/s.
	requestInterval, requestBurst = 500 * time.Millisecond, 8
	// responseInterval and responseBurst limit the total rate of responses to status requests, so that
	// a requester cannot evade the per-member limit by using many member names.
	responseInterval, responseBurst = 5 * time.Millisecond, 200
	// repairInterval is the interval between scans for missing statuses.
	repairInterval = 250 * time.Millisecond
	// cacheHeadStart is how far a status whose caches have filled or emptied moves ahead among the missing ones. It is
	// bounded so that such statuses cannot take all requests.
	cacheHeadStart = 30 * time.Second
)

// missingStatus is a status whose digest has arrived without the status itself.
type missingStatus struct {
	origin         string
	region         core.RegionID
	epoch, version uint64 // of the digest
	urgent         bool
	due            time.Time
	rank           time.Time // the earliest is requested first
	first, tries   int       // index of the first peer to try; requests sent so far
}

// handleDigest schedules a status request if a verified digest shows that the local copy is
// outdated. A digest never lowers a status's age, because that would let a relaying member make a
// region look fresher than it is.
func (i *receiver) handleDigest(body *wire.Body, d *wire.Digest, now time.Time) {
	origin := body.GetOrigin()
	earlier := i.missing[origin]
	delete(i.missing, origin)
	m := &missingStatus{
		origin: origin, region: core.RegionID(d.GetRegion()), epoch: body.GetEpoch(), version: body.GetVersion(),
		urgent: true, rank: now, due: now.Add(repairGrace), first: i.intN(maxTracked),
	}
	if r := i.store.get(statusKey(origin)); r != nil {
		if !body.Newer(r.epoch, r.version) {
			return
		}
		m.urgent = r.status == nil || urgentFieldsOf(wire.DigestOf(r.status)) != urgentFieldsOf(d)
		switch {
		case m.urgent:
		case wire.DigestOf(r.status).GetCaches() != d.GetCaches():
			m.rank = now.Add(-cacheHeadStart)
		case now.Sub(r.received) <= repairStaleAge:
			return
		}
	}
	if earlier != nil && earlier.rank.Before(m.rank) {
		m.rank = earlier.rank
	}
	if len(i.missing) < maxTracked {
		i.missing[origin] = m
	}
}

// repair requests missing statuses, urgent ones first.
func (i *receiver) repair(now time.Time) {
	if len(i.missing) == 0 {
		return
	}
	all := slices.SortedFunc(maps.Values(i.missing), func(a, b *missingStatus) int {
		if a.urgent != b.urgent && a.urgent {
			return -1
		} else if a.urgent != b.urgent {
			return 1
		}
		return cmp.Or(a.rank.Compare(b.rank), cmp.Compare(a.origin, b.origin))
	})
	for _, m := range all {
		epoch, version := i.store.versionOf(statusKey(m.origin))
		if cmp.Or(cmp.Compare(epoch, m.epoch), cmp.Compare(version, m.version)) >= 0 || m.tries >= repairAttempts {
			delete(i.missing, m.origin)
			continue
		}
		if now.Before(m.due) {
			continue
		}
		if !i.requestLimit.AllowN(now, 1) {
			return
		}
		i.requestStatus(m, epoch, version)
		m.tries++
		m.rank, m.due = now, now.Add(repairTimeout)
	}
}

// requestStatus requests a status from a director or from an agent of its region. It starts at a random
// peer and moves to the next on each retry.
func (i *receiver) requestStatus(m *missingStatus, epoch, version uint64) {
	all := i.statusHolders(m.region)
	if len(all) == 0 {
		return
	}
	to := all[(m.first+m.tries)%len(all)]
	b, err := wire.EncodeWant(&wire.Want{Origin: m.origin, Epoch: epoch, Version: version, From: i.opts.Name})
	if err != nil {
		i.log.Error("failed to encode status request", "origin", m.origin, "err", err)
		return
	}
	i.metrics.wants.WithLabelValues("asked").Inc()
	i.sendMessage(to, "want "+m.origin, message(typeStatusRequest, b))
}

// statusHolders returns the peers to which a region's agents send their statuses, sorted by name.
func (i *receiver) statusHolders(region core.RegionID) []*memberlist.Node {
	all := i.members.filter(func(e *member) bool {
		holds := e.Role == RoleDirector || e.Region == region
		return holds && e.State == MemberAlive && e.Name != i.opts.Name
	})
	slices.SortFunc(all, func(a, b *memberlist.Node) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// handleStatusRequest responds to a status request if the local copy is newer than the requester's.
func (i *receiver) handleStatusRequest(content []byte, now time.Time) {
	w, err := wire.DecodeWant(content)
	if err != nil {
		i.refuse(wire.Kind_STATUS, "", trust.Malformed, err)
		return
	}
	k, to := statusKey(w.GetOrigin()), i.members.find(w.GetFrom())
	r := i.store.get(k)
	if to == nil || r == nil || r.raw == nil || cmp.Or(cmp.Compare(r.epoch, w.GetEpoch()), cmp.Compare(r.version, w.GetVersion())) <= 0 {
		i.metrics.wants.WithLabelValues("unanswered").Inc()
		return
	}
	if !i.allowResponse(w.GetFrom(), 1, now) {
		i.metrics.wants.WithLabelValues("refused").Inc()
		return
	}
	i.metrics.wants.WithLabelValues("answered").Inc()
	i.sendMessage(to, k.queueKey(), encodeRelayed(r.raw, now.Sub(r.received)))
}

// allowResponse reports whether the rate limits allow count more responses to a member.
func (i *receiver) allowResponse(to string, count int, now time.Time) bool {
	limiter := i.peerLimits[to]
	if limiter == nil {
		if len(i.peerLimits) >= maxTracked {
			clear(i.peerLimits)
		}
		limiter = rate.NewLimiter(rate.Every(requestInterval), requestBurst)
		i.peerLimits[to] = limiter
	}
	return limiter.AllowN(now, count) && i.responseLimit.AllowN(now, count)
}
