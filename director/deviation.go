package director

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Landing is what part of a model's requests the plans so far should have brought to a
// region by now, in millionths. It follows them as clients do: their answers end within a
// TTL, and what is counted of them fades.
type Landing struct {
	Region  regions.ID
	Model   regions.ModelName
	Follows int64 // who was sent there and had time to come
	Landed  int64 // the same as regions count it
	Fit     bool  // the region was among those that clients were sent to
}

func (l Landing) compare(m Landing) int {
	return cmp.Or(cmp.Compare(l.Region, m.Region), cmp.Compare(l.Model, m.Model))
}

const (
	million = 1_000_000

	// countedFor is the mean time for which an arrival counts: regions halve them each 20 s.
	countedFor = 29 * time.Second

	// fewStrays are left aside, in standard deviations of what chance makes of as many
	// requests: without, each plan would follow the dice.
	fewStrays = 2
)

// land has a time pass since the plan that gave a region a share of the requests.
func (l Landing) land(share int64, passed, ttl time.Duration) Landing {
	step := func(from, to int64, over time.Duration) int64 {
		return from + int64(float64(to-from)*(1-math.Exp(-passed.Seconds()/over.Seconds())))
	}
	l.Landed = step(l.Landed, l.Follows, countedFor)
	l.Follows = step(l.Follows, share, ttl)
	return l
}

// strays are what part of a model's requests comes to each region beside those that are sent
// there, in millionths; less than none where fewer come. They are clients of caches that ask
// from elsewhere, or that never ask again: no row of their cells moves them.
func strays(came map[regions.ID]int64, all []Place, landed func(regions.ID) int64) []int64 {
	out := make([]int64, len(all))
	var sum int64
	for i := range all {
		sum += came[all[i].ID]
	}
	if sum <= 0 {
		return out
	}
	for i := range all {
		part := mulDiv(came[all[i].ID], million, sum)
		off := part - landed(all[i].ID)
		chance := int64(fewStrays * math.Sqrt(float64(part)*float64(million-part)/float64(sum)))
		out[i] = max(0, off-chance) + min(0, off+chance)
	}
	return out
}

func landingOf(all []Landing, id regions.ID, m regions.ModelName) (Landing, bool) {
	i, ok := slices.BinarySearchFunc(all, Landing{Region: id, Model: m}, Landing.compare)
	if !ok {
		return Landing{Region: id, Model: m}, false
	}
	return all[i], true
}

// strays are those of a model, by region.
func (p *planner) strays(m regions.ModelName) []int64 {
	return strays(p.in.Demand.Came[m], p.places, func(id regions.ID) int64 {
		l, _ := landingOf(p.in.Control.Landings, id, m)
		return l.Landed
	})
}

// lands notes what the split of a model will bring to the regions. When other regions take
// part than before, what came so far is where it begins: while clients move there is no
// telling who strays.
func (p *planner) lands(m regions.ModelName, f *flow) {
	var sum microSlots
	came := int64(0)
	again := false
	for i := range p.places {
		sum += f.load[i] + f.also[i]
		came += p.in.Demand.Came[m][p.places[i].ID]
		l, known := landingOf(p.in.Control.Landings, p.places[i].ID, m)
		again = again || !known || l.Fit != f.usable[i]
	}
	for i := range p.places {
		share := mulDiv(int64(f.load[i]+f.also[i]), million, max(1, int64(sum)))
		l, _ := landingOf(p.in.Control.Landings, p.places[i].ID, m)
		switch {
		case !again:
			l = l.land(share, max(0, p.now.Sub(p.in.Control.Landed)), p.in.TTL)
		case came > 0:
			part := mulDiv(p.in.Demand.Came[m][p.places[i].ID], million, came)
			l.Follows, l.Landed = part, part
		default:
			l.Follows, l.Landed = share, share
		}
		l.Fit = f.usable[i]
		p.control.Landings = append(p.control.Landings, l)
	}
}
