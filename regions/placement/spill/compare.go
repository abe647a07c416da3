package spill

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// This file describes the spillover targets for package soonest, which chooses among them.

// Targets appends the regions that a request may go to. areCurrent means that a director has confirmed them within lostPause.
func (s *Spiller) Targets(now time.Time, req *core.Query, into []soonest.Region) (targets []soonest.Region, areCurrent bool) {
	scope, same := s.scopeOf(req), s.sameAs(*req)
	s.mu.Lock()
	defer s.mu.Unlock()
	row, isDirected := s.directedLocked(now, nameOf(&req.Request))
	if !isDirected {
		row, _ = s.rowLocked(now, nameOf(&req.Request))
	}
	areCurrent = isDirected && now.Sub(s.heard) < lostPause
	for i, t := range scope.targets(&row) {
		if !same(t.Region) || s.failedLocked(t.Region, now) {
			continue
		}
		target := s.describeLoadLocked(now, req, &t, i)
		target.IsHelper = t.IsHelper && areCurrent && target.Pods > 0 && req.Class >= core.ClassNormal && s.linkLocked(t.Region).works()
		target.MayQueue = target.MayQueue && scope.holders.IsAble(t.Region)
		target.OtherWeights = s.hasOtherWeightsLocked(t.Region, &req.Request)
		if len(req.Prefix) > 0 {
			match := s.opts.Prefixes.Find(now, holder(t.Region), &req.Request)
			retention := s.retentionLocked(t.Region, &req.Request)
			target.Cached = retention.Expect(now, match)
			target.Continues = match.Continues
			target.Evicted = retention.Evicted(now)
		}
		into = append(into, target)
	}
	return into, areCurrent
}

// describeLoadLocked returns a target's reported load, plus what this region has sent there since the report. It assumes that the
// region's other agents have sent as much as this one. position is the target's place in its row.
func (s *Spiller) describeLoadLocked(now time.Time, req *core.Query, t *core.SpillTarget, position int) soonest.Region {
	used := s.usageLocked(s.budgetOf(t.Region, nameOf(&req.Request)))
	inRegion := func(load core.MilliSlots) float64 {
		return float64(load) / float64(core.Slots(1)) * float64(max(1, s.agents))
	}
	target := soonest.Region{ID: t.Region, RTT: s.rttOf(t), Sent: inRegion(used.inFlight)}
	target.Upload = s.linkLocked(t.Region).consider(now, req.BodyBytes)
	target.HasSlot = used.mayAsk(now, req.Class, false) && used.withOneMore() <= partOf(t.Budget, s.index+position, s.agents)
	m := s.statusOf(t, req)
	if m == nil {
		return target
	}
	unreported := inRegion(used.inFlight - used.counted)
	target.Pods = float64(m.Pods.Taking())
	target.Requests = max(0, float64(m.InFlight)+float64(m.Queued)+unreported)
	target.Service = m.Residence.Duration()
	target.Speed = m.Speed
	target.Wait = m.Wait.Duration()
	target.Backlog = m.TTFT.Duration()
	if !target.HasSlot && m.Slots > 0 {
		slots := float64(m.Slots) / float64(core.Slots(1))
		target.Wait = max(target.Wait, time.Duration((target.Requests+1-slots)/slots*float64(target.Service)))
		target.MayQueue = used.queueFull.allows(now, used.inFlight, false) && m.Failing == 0 && req.LastResort == nil
	}
	return target
}

// statusOf returns what a target has reported about the request's model, or nil. The copy in a row is the more recent.
func (s *Spiller) statusOf(t *core.SpillTarget, req *core.Query) *core.ModelStatus {
	if t.Status != nil {
		return t.Status
	}
	return s.entryIn(t.Region, s.budgetOf(t.Region, nameOf(&req.Request)).model)
}

func (s *Spiller) rttOf(t *core.SpillTarget) time.Duration {
	if t.Status != nil {
		return t.RTT.Duration()
	}
	return s.rtt(t.Region)
}

// Join leases a place in the queue of one of the request's targets.
func (s *Spiller) Join(now time.Time, req core.Query, region core.RegionID) (*place.QueueLease, bool) {
	scope := s.scopeOf(&req)
	s.mu.Lock()
	defer s.mu.Unlock()
	row, _ := s.rowLocked(now, nameOf(&req.Request))
	for _, t := range scope.targets(&row) {
		if t.Region == region {
			lease := s.claimLocked(now, &t, scope)
			lease.mayWait = true
			return &place.QueueLease{SpillLease: lease, MayWait: true, IsFull: true}, true
		}
	}
	return nil, false
}

// CountRequest adds a request of the region's own clients to its model's traffic statistics. It clears sample.CanForward unless
// the request can reach its targets cheaply.
func (s *Spiller) CountRequest(now time.Time, req *core.Query, sample soonest.Sample) {
	scope := s.scopeOf(req)
	s.mu.Lock()
	defer s.mu.Unlock()
	if traffic := s.traffic[req.Model]; traffic != nil {
		sample.CanForward = sample.CanForward && s.isLinkedLocked(now, scope)
		traffic.Count(sample)
	}
}

// An upload is cheap if it takes at most 1/cheapPart of the target's service time, or at most [slowUpload].
const cheapPart = 10

// isLinkedLocked reports whether the request can be uploaded cheaply, over working links, to most of the pods in its targets.
// Targets with other weights do not count. If it cannot, directors must move the region's excess load by DNS.
func (s *Spiller) isLinkedLocked(now time.Time, scope scope) bool {
	var linked, all int
	row, _ := s.rowLocked(now, nameOf(&scope.req.Request))
	for _, t := range scope.targets(&row) {
		if s.hasOtherWeightsLocked(t.Region, &scope.req.Request) {
			continue
		}
		cheap, pods, l := slowUpload, 1, s.linkLocked(t.Region)
		if t.Status != nil {
			cheap, pods = max(cheap, t.Status.Residence.Duration()/cheapPart), t.Status.Pods.Taking()
		}
		all += pods
		if l.works() && l.expected(now, scope.req.BodyBytes, l.rtt) <= cheap {
			linked += pods
		}
	}
	return 2*linked > all
}

// DescribeTraffic adds the statistics from [Spiller.CountRequest] to the statuses of all the agent's models.
func (s *Spiller) DescribeTraffic(now time.Time, models []core.ModelStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.otherWeights)
	known := s.traffic
	s.traffic = make(map[core.ModelName]*soonest.Traffic, len(models))
	for i := range models {
		m := &models[i]
		traffic := known[m.Name]
		if traffic == nil {
			traffic = new(soonest.Traffic)
		}
		s.traffic[m.Name] = traffic
		traffic.Describe(now, m)
	}
}
