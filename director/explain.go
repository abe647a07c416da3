package director

import (
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// scouting is why scouts go where they do.
var scouting = fmt.Sprintf("1 in %d client networks is sent here to measure its RTT", regions.Scouts)

// reason is why the client gets this region.
func (d *Drawn) reason(t *Table) string {
	if d.led {
		return "the client is pinned here " + d.pin.By()
	}
	reason := drawReason(t, d.service, d.row, d.first)
	if d.scout {
		reason = "possibly the nearest region: " + scouting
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
	case s.Barred:
		return "all regions are drained"
	case s.AllLost:
		return "no region is healthy; this is a best guess"
	case s.pinned >= 0:
		return "the model is pinned here " + t.Orders.Pinned(s.Model).By()
	case s.steered():
		return "selected by the policy of host " + s.host.Label
	case weighed != nil && near != first:
		return fmt.Sprintf("the nearest region has a weight of %g%% %s", float64(weighed.Weight)/10, weighed.By())
	case r.rtt[near] < r.rtt[first]:
		return "the nearest is full; this client overflows here"
	case r.apart(first):
		return "clients are split among regions with equal estimated RTT"
	case !r.pure && weighed != nil:
		return fmt.Sprintf("nearest, with a weight of %g%% %s", float64(weighed.Weight)/10, weighed.By())
	case !r.pure:
		return "nearest; some clients overflow to other regions"
	default:
		return "nearest that can serve"
	}
}

// apart reports whether another region is exactly as far as this one, as for clients
// of whom no place is known, who are shared among all.
func (r *row) apart(first uint16) bool {
	return slices.ContainsFunc(r.ranked, func(i uint16) bool { return i != first && r.rtt[i] == r.rtt[first] })
}

// nearest is the nearest region of the best tier, whatever the wait there.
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
	switch s.Supply[i].Tier {
	case Fit:
		if s.steered() {
			return "next in the policy of host " + s.host.Label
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

// Explanation is a decision with the split that it was drawn from.
type Explanation struct {
	Decision Decision
	// Bucket is the client's draw, and Shares how many of the row's 256 buckets
	// each region has.
	Bucket int
	Shares map[regions.ID]int
	// Turns is set where the client is told the regions in turn, each as often as it has
	// shares: it gets another bucket every [TurnEvery].
	Turns bool
	// Stays is set where load sends the client nowhere else: an operator has pinned it, or has frozen the plan.
	Stays bool
	// Supply is what each region had for the model when the plan was made.
	Supply map[regions.ID]Supply
}

// Explain makes a client's decision and shows what it rests on. It is false
// where [Decide] is.
func Explain(t *Table, model regions.ModelName, client regions.Client) (Explanation, bool) {
	drawn, ok := Draw(t, model, client)
	if !ok {
		return Explanation{}, false
	}
	d, s, r := drawn.decision(t, model), drawn.service, drawn.row
	e := Explanation{Decision: d, Bucket: Bucket(model, client.Unit), Shares: map[regions.ID]int{}, Supply: map[regions.ID]Supply{}}
	e.Stays = drawn.led || s.pinned >= 0 || t.Orders.Frozen() != nil
	if e.Turns = client.Turn > 0 && r.turns != nil && !d.Wide; e.Turns { // a pin is wide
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
