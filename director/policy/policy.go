// Package policy implements routing policies: latency, geoproximity, geo, weighted and failover. Policies nest,
// and one with no available region is skipped like a lost region. The package does no I/O.
package policy

import (
	"errors"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Kind is a policy's selection method.
type Kind string

// Policy kinds.
const (
	// Latency selects the choice that sends the first token soonest: the lowest RTT plus [Asker.Slowdown].
	Latency Kind = "latency"
	// Geoproximity selects by network distance alone: the lowest RTT, scaled by [Choice.Bias].
	Geoproximity Kind = "geoproximity"
	// Geo selects the most specific match for the client's location in [Choice.Places].
	Geo Kind = "geo"
	// Weighted splits clients in proportion to [Choice.Weight].
	Weighted Kind = "weighted"
	// Failover selects the first choice that has an available region.
	Failover Kind = "failover"
)

// Kinds lists all policy kinds.
var Kinds = []Kind{Latency, Geoproximity, Geo, Weighted, Failover}

// Policy chooses between regions and other policies.
type Policy struct {
	Name string   `json:"Name"`
	Kind Kind     `json:"Kind"`
	To   []Choice `json:"To"`
	// Standby is the share of clients, in millionths, sent to each backup choice of a failover policy to verify
	// that it works.
	Standby int64 `json:"Standby"`
}

// Choice is a region, or another policy by its name.
type Choice struct {
	Region core.RegionID `json:"Region"`
	Policy string        `json:"Policy"`
	// Weight is the relative share of clients. Choices with weight 0 rank last.
	Weight int `json:"Weight"`
	// Bias makes the region appear up to 99 percent nearer or, if negative, farther.
	Bias int `json:"Bias"`
	// Price is a penalty added to the RTT, to trade latency for cost.
	Price core.Micros `json:"Price"`
	// Places lists states ("US-CA"), countries ("US"), continents ("north-america") or operator-defined cells. A
	// choice without places is the default.
	Places []string `json:"Places"`
}

// Tree is an immutable policy with its nested policies resolved.
type Tree struct {
	Kind    Kind     `json:"Kind"`
	To      []Branch `json:"To"`
	Standby int64    `json:"Standby"`
}

// Branch is a resolved choice of a [Tree].
type Branch struct {
	Choice
	Below *Tree `json:"Below"` // nil for a region
}

// maxChoices bounds a tree, since nested policies can expand exponentially.
const maxChoices = 1000

// Build resolves the named policy. It returns the same errors as [Check].
func Build(all []Policy, name string) (*Tree, error) {
	left := maxChoices
	return build(all, name, nil, &left)
}

// Check returns an error if the named policy or a nested one is undefined, empty, cyclic or too large.
func Check(all []Policy, name string) error {
	_, err := Build(all, name)
	return err
}

func build(all []Policy, name string, above []string, left *int) (*Tree, error) {
	i := slices.IndexFunc(all, func(p Policy) bool { return p.Name == name })
	switch {
	case i < 0:
		return nil, fmt.Errorf("there is no policy %q", name)
	case slices.Contains(above, name):
		return nil, fmt.Errorf("policy %q refers back to itself", name)
	case len(all[i].To) == 0:
		return nil, fmt.Errorf("policy %q has no choices", name)
	}
	if *left -= len(all[i].To); *left < 0 {
		return nil, fmt.Errorf("policy %q expands to more than %d choices", name, maxChoices)
	}
	t := &Tree{Kind: all[i].Kind, Standby: all[i].Standby}
	for _, c := range all[i].To {
		b := Branch{Choice: c}
		if c.Policy != "" {
			var err error
			if b.Below, err = build(all, c.Policy, append(slices.Clone(above), name), left); err != nil {
				return nil, err
			}
		}
		t.To = append(t.To, b)
	}
	return t, nil
}

const (
	// maxBias limits [Choice.Bias], in percent. A bias of 100 would reduce an RTT to zero.
	maxBias = 99

	// maxPrice limits [Choice.Price] to roughly the RTT of a path twice around the world by cable.
	// Use Failover for a strict order.
	maxPrice core.Micros = 1e6

	// maxStandby limits [Policy.Standby] to a share that is enough to verify a backup. Use Weighted
	// to share load.
	maxStandby = whole / 20
)

// Check validates the policy's own fields, but not its choices.
func (p *Policy) Check() error {
	switch {
	case p.Standby != 0 && p.Kind != Failover:
		return fmt.Errorf("a policy can have standby regions only if its kind is %s", Failover)
	case p.Standby < 0 || p.Standby > maxStandby:
		return fmt.Errorf("standby capacity %g must be between 0 and %g", float64(p.Standby)/whole, float64(maxStandby)/whole)
	}
	return nil
}

// Check validates a choice for a policy of the given kind.
func (c *Choice) Check(of Kind) error {
	switch {
	case (c.Region == "") == (c.Policy == ""):
		return errors.New("a choice must name either a region or a policy")
	case c.Weight != 0 && of != Weighted:
		return fmt.Errorf("weight requires a policy of kind %s", Weighted)
	case c.Weight < 0 || c.Weight > 1000:
		return fmt.Errorf("weight %d must be between 0 and 1000", c.Weight)
	case c.Bias != 0 && of != Geoproximity:
		return fmt.Errorf("bias requires a policy of kind %s", Geoproximity)
	case c.Bias < -maxBias || c.Bias > maxBias:
		return fmt.Errorf("bias %d must be between -%d and %d", c.Bias, maxBias, maxBias)
	case c.Price != 0 && of != Latency && of != Geoproximity:
		return fmt.Errorf("price requires a policy of kind %s or %s", Latency, Geoproximity)
	case c.Price < 0 || c.Price > maxPrice:
		return fmt.Errorf("price %v must be between 0 and %v", c.Price.Duration(), maxPrice.Duration())
	case len(c.Places) > 0 && of != Geo:
		return fmt.Errorf("places requires a policy of kind %s", Geo)
	}
	return nil
}

// Place validates a place name. own reports whether a name is an operator-defined cell.
func Place(name string, own func(string) bool) error {
	if known(name) || own(name) {
		return nil
	}
	return fmt.Errorf("%q is not a state (US-CA), country (US), continent (north-america) or cell of director.geo.overrides", name)
}

// Part is a region's share of a cell's clients.
type Part struct {
	Region core.RegionID
	Share  int64 // in millionths; 0 if the region takes only clients that do not fit elsewhere
	// Standby marks a share that only verifies a backup. The region otherwise keeps its lower rank.
	Standby bool
}

// whole is a share of 100%.
const whole = 1_000_000

// Asker describes the clients for which a policy is evaluated.
type Asker struct {
	Cell core.CellID
	// Left reports whether a region is available and not yet chosen.
	Left func(core.RegionID) bool
	// Away returns the RTT from the cell to a region.
	Away func(core.RegionID) core.Micros
	// Slowdown returns how much later a region sends the first token than the fastest does. It may be nil.
	Slowdown func(core.RegionID) core.Micros
}

// Choose returns the top-ranked available regions and their shares, or nil if there are none. To get the next rank,
// make [Asker.Left] exclude those regions and call Choose again.
func (t *Tree) Choose(a *Asker) []Part {
	switch t.Kind {
	case Weighted:
		return t.weighted(a)
	case Latency, Geoproximity:
		return t.nearest(a)
	case Geo:
		return t.byLocation(a)
	default:
		return t.failover(a)
	}
}

// failover selects the first available choice and gives each later one the standby share.
func (t *Tree) failover(a *Asker) []Part {
	var all [][]Part
	for _, b := range t.To {
		if parts := b.choose(a); len(parts) > 0 {
			if all = append(all, parts); t.Standby == 0 {
				return parts
			}
		}
	}
	var out []Part
	for i, parts := range all {
		if i == 0 {
			out = add(out, parts, whole-t.Standby*int64(len(all)-1), whole)
			continue
		}
		parts = slices.Clone(parts)
		for j := range parts {
			parts[j].Standby = true
		}
		out = add(out, parts, t.Standby, whole)
	}
	return out
}

// Prices returns each region's RTT penalty. If a region appears more than once, the lowest applies.
func (t *Tree) Prices() map[core.RegionID]core.Micros {
	out := map[core.RegionID]core.Micros{}
	for _, b := range t.To {
		below := map[core.RegionID]core.Micros{b.Region: 0}
		if b.Below != nil {
			below = b.Below.Prices()
		}
		for id, price := range below {
			if old, known := out[id]; !known || price+b.Price < old {
				out[id] = price + b.Price
			}
		}
	}
	return out
}

func (b *Branch) choose(a *Asker) []Part {
	switch {
	case b.Below != nil:
		return b.Below.Choose(a)
	case a.Left(b.Region):
		return []Part{{Region: b.Region, Share: whole}}
	}
	return nil
}

// weighted splits clients among the available choices.
func (t *Tree) weighted(a *Asker) []Part {
	var all [][]Part
	var weights []int64
	var sum int64
	for _, b := range t.To {
		if parts := b.choose(a); len(parts) > 0 {
			all, weights = append(all, parts), append(weights, int64(b.Weight))
			sum += int64(b.Weight)
		}
	}
	if sum == 0 { // all remaining weights are zero: split evenly
		for i := range weights {
			weights[i] = 1
		}
		sum = int64(len(weights))
	}
	var out []Part
	for i, parts := range all {
		if weights[i] > 0 { // zero-weight choices belong to the next rank
			out = add(out, parts, weights[i], sum)
		}
	}
	return out
}

// nearest selects the choice with the lowest adjusted RTT, splitting ties evenly.
func (t *Tree) nearest(a *Asker) []Part {
	var all [][]Part
	var far []core.Micros
	least, ties := core.Micros(-1), int64(0)
	for _, b := range t.To {
		parts := b.choose(a)
		if len(parts) == 0 {
			continue
		}
		d := b.biased(t.lowestCost(a, parts)) + b.Price
		all, far = append(all, parts), append(far, d)
		switch {
		case least < 0 || d < least:
			least, ties = d, 1
		case d == least:
			ties++
		}
	}
	var out []Part
	for i, parts := range all {
		part := int64(0)
		if far[i] == least {
			part = 1
		}
		out = add(out, parts, part, ties)
	}
	return out
}

// lowestCost returns the lowest RTT, plus slowdown for a latency policy, among the parts with a non-standby share.
func (t *Tree) lowestCost(a *Asker, parts []Part) core.Micros {
	least := core.Micros(-1)
	for _, p := range parts {
		d := a.Away(p.Region)
		if t.Kind == Latency && a.Slowdown != nil {
			d += a.Slowdown(p.Region)
		}
		if p.Share > 0 && !p.Standby && (least < 0 || d < least) {
			least = d
		}
	}
	return max(0, least)
}

// biased applies the bias formula of Amazon Route 53 geoproximity routing.
func (b *Branch) biased(d core.Micros) core.Micros {
	if b.Bias >= 0 {
		return d * core.Micros(100-b.Bias) / 100
	}
	return d * 100 / core.Micros(100+b.Bias)
}

// byLocation selects the available choice with the most specific place that contains the cell.
func (t *Tree) byLocation(a *Asker) []Part {
	for _, name := range append(names(a.Cell), "") {
		for _, b := range t.To {
			if name == "" && len(b.Places) > 0 || name != "" && !slices.Contains(b.Places, name) {
				continue
			}
			if parts := b.choose(a); len(parts) > 0 {
				return parts
			}
		}
	}
	return nil
}

// add merges parts, scaled by the fraction times/over, into out. A region may appear in several
// choices.
func add(out, parts []Part, times, over int64) []Part {
	for _, p := range parts {
		p.Share = p.Share * times / over
		if i := slices.IndexFunc(out, func(q Part) bool { return q.Region == p.Region }); i >= 0 {
			out[i].Share += p.Share
			out[i].Standby = out[i].Standby && p.Standby
			continue
		}
		out = append(out, p)
	}
	return out
}
