package regionloss

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

const (
	// UsableCache is how full caches may be. Conversations do not divide evenly among pods.
	UsableCache = 0.9

	// rounding is a share of the load that counts as none.
	rounding = 1e-6
)

// resource is something of which the remaining regions need enough.
type resource struct {
	load      float64
	usable    float64 // share of a region's amount
	of        func(*Region) Amount
	isGuessed bool
	// shortage is a format for the name of the load, the regions' amount, the load, and the amount that it needs.
	shortage string
}

func throughputOf(r *Region) Amount  { return r.Throughput }
func slotsOf(r *Region) Amount       { return r.Slots }
func cacheTokensOf(r *Region) Amount { return r.CacheTokens }

func (c *Case) resources() []resource {
	all := []resource{
		{
			load: c.Contexts, usable: UsableCache, of: cacheTokensOf,
			shortage: "the caches of %s hold %.0f tokens; conversations of %.0f tokens need %.0f",
		},
		{
			load: c.Rate, usable: podspeed.Usable, of: throughputOf, isGuessed: len(c.Guesses) > 0,
			shortage: "the pods of %s can complete %.1f requests a second" + c.turns() + "; a load of %.1f needs %.1f",
		},
		{
			load: c.Running, usable: 1, of: slotsOf,
			shortage: "the pods of %s can run %.0f requests at once; the load needs at least %.0[4]f",
		},
	}
	if caches := c.total(cacheTokensOf); caches.Known == 0 && caches.Unproven {
		all = all[1:] // no number of such pods would be enough; see judgeCacheProof
	}
	return slices.DeleteFunc(all, func(r resource) bool { return r.load <= 0 })
}

// judgeCacheProof returns whether the caches have proven room for the conversations. A reported size may be eight times too large.
func (c *Case) judgeCacheProof(parts []Part) Finding {
	if c.Contexts <= 0 || len(c.Regions) == 0 {
		return Finding{}
	}
	proven := resource{
		load: c.Contexts, usable: UsableCache, of: func(r *Region) Amount { return Amount{Known: r.ProvenCache, Unproven: true} },
		shortage: "the caches of %s have proven room for %.0f tokens; conversations of %.0f tokens need %.0f",
	}
	return proven.judge(c, parts)
}

// Strength returns the share of the load that a region has shown room for, or false if no amount of the load is known.
func (c *Case) Strength(region *Region) (share float64, isKnown bool) {
	share = math.Inf(1)
	for _, r := range c.resources() {
		if room := r.room(region); room > 0 {
			share = min(share, room)
			isKnown = true
		}
	}
	return share, isKnown
}

// room returns the share of the load for which a region is known to have enough.
func (r *resource) room(region *Region) float64 { return r.usable * r.of(region).Known / r.load }

func (c *Case) total(of func(*Region) Amount) (sum Amount) {
	for i := range c.Regions {
		amount := of(&c.Regions[i])
		sum.Known += amount.Known
		sum.Unproven = sum.Unproven || amount.Unproven
	}
	return sum
}

func (r *resource) judge(c *Case, parts []Part) Finding {
	least := make([]float64, len(c.Regions))
	most := make([]float64, len(c.Regions))
	var unproven []string
	for i := range c.Regions {
		region := &c.Regions[i]
		least[i] = r.room(region)
		most[i] = least[i]
		if amount := r.of(region); amount.Unproven {
			most[i] = cmp.Or(least[i]*amount.Ceiling, shareOf(parts))
			unproven = append(unproven, region.Name)
		}
	}
	demand := DemandOf(parts)
	if demand.Unplaced(least) <= rounding {
		return Finding{}
	}
	excess := demand.Unplaced(most)
	if excess <= rounding || r.isGuessed {
		reason := r.describe(c, parts, least)
		if len(unproven) > 0 {
			reason += ", but the pods in " + mark.List(unproven) + " may carry more than they have shown"
		}
		return Finding{Outcome: Unproven, Reason: reason}
	}
	smallest := slices.MinFunc(tightest(parts, most).Regions, func(a, b int) int { return cmp.Compare(most[a], most[b]) })
	out := Finding{Outcome: No, Reason: r.describe(c, parts, most), Excess: excess / max(1, shareOf(parts)), AddIn: c.Regions[smallest].Name, AddPods: 1}
	if least[smallest] > 0 {
		out.AddPods = int(math.Ceil((excess - rounding) * float64(c.Regions[smallest].Pods) / least[smallest]))
	}
	return out
}

// tightest returns the part whose regions lack the most room. Its share includes the parts that have no other regions.
func tightest(parts []Part, room []float64) (out Part) {
	worst := math.Inf(-1)
	for _, p := range parts {
		p.Share = confinedTo(parts, p.Regions)
		lack := p.Share
		for _, i := range p.Regions {
			lack -= room[i]
		}
		if lack > worst {
			worst = lack
			out = p
		}
	}
	return out
}

// describe says which part of the load lacks the most, if each region has room for the given share of the load.
func (r *resource) describe(c *Case, parts []Part, room []float64) string {
	short := tightest(parts, room)
	var amount float64
	for _, i := range short.Regions {
		amount += room[i] * r.load / r.usable
	}
	load := r.load * short.Share
	return c.without() + fmt.Sprintf(r.shortage, short.What, amount, load, load/r.usable)
}
