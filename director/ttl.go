package director

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// ShortTTL is for how long answers live that name a region first, by what room it had for a model, or for a
// host's clients ([Host.Key]), when that was last needed.
type ShortTTL struct {
	Region regions.ID
	Model  regions.ModelName
	TTL    time.Duration
	Needed time.Time
}

func (s ShortTTL) compare(t ShortTTL) int {
	return cmp.Or(cmp.Compare(s.Region, t.Region), cmp.Compare(s.Model, t.Model))
}

// shorter is the one of two of the same region and model that holds for all who know both.
func (s ShortTTL) shorter(t ShortTTL) ShortTTL {
	if cmp.Or(cmp.Compare(s.TTL, t.TTL), t.Needed.Compare(s.Needed)) <= 0 {
		return s
	}
	return t
}

// TTL limits.
const (
	// restlessTTL is for how long answers live at most while clients may have to move soon.
	restlessTTL = 10 * time.Second

	// leastTTL is for how long they live at least: many resolvers keep to no shorter time.
	leastTTL = TurnEvery

	// crowdIn is how soon a crowd can come. How long short requests take says nothing of that.
	crowdIn = 10 * time.Second
)

// ttl is for how long answers live that name a region, by region: no longer than its room would last if
// requests came as they do and none ended. Who has an answer can't be told anything else, be it that the
// region is full or that it is gone. All live shorter while a region is shaky or was lost of late.
func (p *planner) ttl(s *Service) []time.Duration {
	most := p.in.TTL
	for i, have := range s.Supply {
		if v := p.places[i].Verdict; have.Tier != Absent && (s.AllLost || v.State == Degraded || v.State == Leaving || v.Aside > 0) {
			most = min(most, restlessTTL)
		}
	}
	key := s.Model
	if s.host != nil {
		key = s.host.Key()
	}
	out := make([]time.Duration, len(s.Supply))
	for i := range s.Supply {
		out[i] = min(most, p.short(p.places[i].ID, key, s.Supply[i].lasts(p.in.TTL)))
	}
	return out
}

// calm is for how long answers go on living as short as was needed last. Loads sway: without it TTLs would
// change with every other plan where a region is as full as a step needs, and with them the plan, the signed
// answers, and what directors say. Somebody who needs 10 s once in five minutes can do without 20 s.
const calm = 5 * time.Minute

// short is the TTL for a region that needs so much now, given what it needed of late.
func (p *planner) short(region regions.ID, key regions.ModelName, needs time.Duration) time.Duration {
	now := ShortTTL{region, key, needs, p.now}
	if i, had := slices.BinarySearchFunc(p.in.Control.Short, now, ShortTTL.compare); had {
		if before := p.in.Control.Short[i]; p.now.Sub(before.Needed).Abs() < calm { // who said it may be ahead
			now = now.shorter(before)
		}
	}
	if now.TTL < p.in.TTL {
		p.control.Short = append(p.control.Short, now)
	}
	return now.TTL
}

// lasts is for how long the region has room by that, most at the most. Each step is twice the one before:
// if it changed with every request, so would the plan.
func (s *Supply) lasts(most time.Duration) time.Duration {
	load := max(s.Load, s.Planned)
	if load == 0 || s.Capacity == 0 {
		return most
	}
	room := time.Duration(mulDiv(int64(max(crowdIn, s.Residence.Duration())), int64(max(0, s.Capacity-load)), int64(load)))
	step := leastTTL
	for step < most && step <= room/2 {
		step *= 2
	}
	return min(most, step)
}

// AnswerTTL is for how long answers live that name a region first, by its index in [Table.Regions]; in
// turns they are given to those who stand for many.
func (s *Service) AnswerTTL(region uint16, turns bool) time.Duration {
	if turns {
		return min(s.ttl[region], TurnEvery)
	}
	return s.ttl[region]
}
