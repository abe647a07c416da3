package director

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// ShortTTL is a TTL reduced because a region had little headroom for a model or host ([Host.Key]). Needed is the
// last time the reduction was required.
type ShortTTL struct {
	Region regions.ID        `json:"Region"`
	Model  regions.ModelName `json:"Model"`
	TTL    time.Duration     `json:"TTL"`
	Needed time.Time         `json:"Needed"`
}

func (s ShortTTL) compare(t ShortTTL) int {
	return cmp.Or(cmp.Compare(s.Region, t.Region), cmp.Compare(s.Model, t.Model))
}

// shorter returns the entry with the lower TTL or, on a tie, the more recently needed one.
func (s ShortTTL) shorter(t ShortTTL) ShortTTL {
	if cmp.Or(cmp.Compare(s.TTL, t.TTL), t.Needed.Compare(s.Needed)) <= 0 {
		return s
	}
	return t
}

// answerLifetime returns how long clients may go on using an answer. That is longer than a very short TTL, which many
// resolvers raise.
func (in *Inputs) answerLifetime() time.Duration { return max(in.TTL, minTTL) }

// chooseTTLs returns the answer TTL for each region. A cached answer cannot be revoked, so the TTL is at most the
// time that the region's headroom would last if no request finished. All TTLs are capped while any region is
// degraded, leaving, failing or recently lost.
func (p *planner) chooseTTLs(s *Service) []time.Duration {
	most := p.in.TTL
	for i, have := range s.Supply {
		if v := p.places[i].Verdict; have.Tier != Absent && (s.AllLost || v.State == Degraded || v.State == Leaving || max(v.Aside, have.Aside) > 0 || have.Failing > 0) {
			most = min(most, unstableTTL)
		}
	}
	key := s.Model
	if s.host != nil {
		key = s.host.Key()
	}
	out := make([]time.Duration, len(s.Supply))
	for i := range s.Supply {
		out[i] = min(most, p.retainShortTTL(p.places[i].ID, key, s.Supply[i].headroomTTL(p.in.TTL)))
	}
	return out
}

// retainShortTTL returns the lower of the TTL needed now (needs) and any recently needed TTL, and
// records it for the next plan.
func (p *planner) retainShortTTL(region regions.ID, key regions.ModelName, needs time.Duration) time.Duration {
	now := ShortTTL{region, key, needs, p.now}
	if i, had := slices.BinarySearchFunc(p.in.Control.Short, now, ShortTTL.compare); had {
		if before := p.in.Control.Short[i]; p.now.Sub(before.Needed).Abs() < shortTTLRetention { // a peer's clock may be ahead
			now = now.shorter(before)
		}
	}
	if now.TTL < p.in.TTL {
		p.control.Short = append(p.control.Short, now)
	}
	return now.TTL
}

// headroomTTL returns how long the region would take to fill if no request finished, up to the given maximum. The
// result is rounded down to minTTL times a power of two, so the table does not change with every request.
func (s *Supply) headroomTTL(most time.Duration) time.Duration {
	load := max(s.Load, s.Planned)
	if load == 0 || s.Capacity == 0 {
		return most
	}
	room := time.Duration(mulDiv(int64(max(surgeTime, s.Residence.Duration())), int64(max(0, s.Capacity-load)), int64(load)))
	step := minTTL
	for step < most && step <= room/2 {
		step *= 2
	}
	return min(most, step)
}

// AnswerTTL returns the TTL of answers that list Table.Regions[region] first. If the answers rotate among regions
// (turns), it is at most [TurnEvery].
func (s *Service) AnswerTTL(region uint16, turns bool) time.Duration {
	if turns {
		return min(s.ttl[region], TurnEvery)
	}
	return s.ttl[region]
}
