package director

import (
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
)

var explorationReason = fmt.Sprintf("1 in %d client networks is sent here to measure its RTT", core.Scouts)

// reason explains the choice of the first region.
func (d *Drawn) reason(t *Table) string {
	if d.pinApplied {
		return "the client is pinned here " + d.pin.By()
	}
	reason := drawReason(t, d.service, d.row, d.first)
	if d.isHeld {
		reason = "the client's network holds conversations here"
	}
	if d.exploring {
		reason = "possibly the nearest region: " + explorationReason
	}
	if o := t.Orders.Frozen(); o != nil {
		reason += "; the plan is frozen " + o.By()
	}
	if d.pin != nil {
		reason += fmt.Sprintf("; the client is pinned to %s (unavailable) %s", d.pin.Region, d.pin.By())
	}
	return reason
}

func drawReason(t *Table, s *Service, r *row, first uint16) string {
	near := s.nearest(r)
	weighed := t.Orders.Weighed(t.Regions[near].ID)
	switch {
	case s.Barred && slices.ContainsFunc(s.Supply, func(have Supply) bool { return have.Tier == Silent }):
		return "all regions are drained or lost"
	case s.Barred:
		return "all regions are drained"
	case s.AllLost:
		return "no region is healthy; this is a best guess"
	case r.moved != nil && r.moved.service != nil:
		return drawReason(t, r.moved.service, r.moved.row, first)
	case r.moved != nil && r.moved.from != int(first):
		return fmt.Sprintf("most requests from this location are for models that %s cannot serve", t.Regions[r.moved.from].ID)
	case s.pinned >= 0:
		return "the model is pinned here " + t.Orders.Pinned(s.Model).By()
	case s.failsEverywhere():
		return "the model is failing in every region, so clients are routed as usual"
	case s.Supply[first].failing():
		return "no healthy region has room, although " + failingReason
	case s.hasPolicy():
		return "selected by the policy of host " + s.host.Label
	case weighed != nil && near != first:
		return fmt.Sprintf("the nearest region has a weight of %g%% %s", float64(weighed.Weight)/10, weighed.By())
	case s.failingNearer(r, first):
		return "a nearer region fails or stalls requests for the model"
	case r.rtt[near] < r.rtt[first] && s.Supply[near].Failing == evict.SilentShare:
		return "the nearest region's pods are silent: busy, or stalled"
	case r.rtt[near] < r.rtt[first] && s.Supply[near].Failing > 0:
		return "the nearest is " + recoveringReason
	case r.rtt[near] < r.rtt[first] && s.Supply[near].Aside > 0:
		return "the nearest is held down, because its pods have crashed repeatedly"
	case r.rtt[near] < r.rtt[first] && s.cost(r, near) > s.cost(r, first):
		return fmt.Sprintf("the nearest, %s, is slow, and counts as %s farther", t.Regions[near].ID, inMillis(s.Supply[near].Slowdown-s.Supply[first].Slowdown))
	case s.Supply[first].Slowdown > 0 && !r.pure && s.cost(r, r.ranked[0]) < s.cost(r, first):
		return "slower than another region; this client is a trial or overflows here"
	case r.rtt[near] < r.rtt[first]:
		return "the nearest is full; this client overflows here"
	case r.hasTie(first):
		return "clients are split among regions with equal estimated RTT"
	case !r.pure && weighed != nil:
		return fmt.Sprintf("nearest, with a weight of %g%% %s", float64(weighed.Weight)/10, weighed.By())
	case !r.pure:
		return "nearest; some clients overflow to other regions"
	default:
		return "nearest that can serve"
	}
}

// cost returns a region's RTT plus its slowdown.
func (s *Service) cost(r *row, i uint16) core.Micros { return r.rtt[i] + s.Supply[i].Slowdown }

// failsEverywhere reports whether the model is failing in all regions that have pods for it.
func (s *Service) failsEverywhere() bool {
	works := func(have Supply) bool { return have.Tier <= Shaky && !have.failing() }
	return slices.ContainsFunc(s.Supply, func(have Supply) bool { return have.failing() }) && !slices.ContainsFunc(s.Supply, works)
}

// failingNearer reports whether the model is failing in a region that is nearer than the first.
func (s *Service) failingNearer(r *row, first uint16) bool {
	return slices.ContainsFunc(r.ranked, func(i uint16) bool { return s.Supply[i].failing() && r.rtt[i] < r.rtt[first] })
}

func inMillis(d core.Micros) string { return fmt.Sprintf("%d ms", d.Duration().Milliseconds()) }

// hasTie reports whether another region has exactly the same RTT, as happens for clients of unknown location.
func (r *row) hasTie(first uint16) bool {
	return slices.ContainsFunc(r.ranked, func(i uint16) bool { return i != first && r.rtt[i] == r.rtt[first] })
}

// nearest returns the best-tier region with the lowest RTT, ignoring queue wait.
func (s *Service) nearest(r *row) uint16 {
	best := r.ranked[0]
	for _, i := range r.ranked[1:] {
		if s.Supply[i].Tier == s.Supply[best].Tier && r.rtt[i] < r.rtt[best] {
			best = i
		}
	}
	return best
}

func rankReason(t *Table, s *Service, i uint16) string {
	if have := &s.Supply[i]; have.failing() && have.Tier <= Shaky {
		return "failing: " + failingReason
	}
	switch s.Supply[i].Tier {
	case Fit:
		if s.hasPolicy() {
			return "next in the policy of host " + s.host.Label
		}
		if extra := s.Supply[i].Slowdown; extra > 0 {
			return "next by RTT and queue wait, plus " + inMillis(extra) + " because it is slow"
		}
		return "next by RTT and queue wait"
	case Closed:
		return t.Regions[i].Verdict.Reason
	case Empty:
		return "no pod accepts requests for the model"
	default:
		return t.Regions[i].Verdict.State.String() + ": " + t.Regions[i].Verdict.Reason
	}
}

// Explanation is a decision together with the split that produced it.
type Explanation struct {
	Decision Decision
	// Bucket is the client's hash bucket, and Shares the number of the 256 buckets assigned to each region.
	Bucket int
	Shares map[core.RegionID]int
	// Turns is set if the client's answers rotate: it moves to another bucket every [TurnEvery].
	Turns bool
	// Stays is set if load cannot reroute the client, because of a pin or a freeze, or because its region's conversations must keep their caches.
	Stays bool
	// Supply is each region's capacity and load at planning time.
	Supply map[core.RegionID]Supply
}

// Explain returns a client's decision and the data behind it. It returns false if [Decide] would.
func Explain(t *Table, model core.ModelName, client core.Client) (Explanation, bool) {
	drawn, ok := Draw(t, model, client)
	if !ok {
		return Explanation{}, false
	}
	d, s, r := drawn.decision(t, model), drawn.service, drawn.row
	e := Explanation{Decision: d, Bucket: Bucket(model, client.Unit), Shares: map[core.RegionID]int{}, Supply: map[core.RegionID]Supply{}}
	isSticky := s.Supply[drawn.first].stickyShare == core.Whole && s.Supply[drawn.first].keepsClients()
	e.Stays = drawn.pinApplied || s.pinned >= 0 || t.Orders.Frozen() != nil || isSticky
	if e.Turns = client.Turn > 0 && r.turns != nil && !d.Wide && !drawn.isHeld; e.Turns { // a client pin sets Wide, and its answers do not rotate
		e.Bucket = TurnBucket(model, client.Unit, client.Turn)
	}
	for _, i := range r.buckets {
		e.Shares[t.Regions[i].ID]++
	}
	for i, have := range s.Supply {
		e.Supply[t.Regions[i].ID] = have
	}
	return e, true
}
