// Package policy says where clients are to go who are not to be sent by distance and load
// alone: by where they are, by weight, or in an order. Policies nest, and health goes upward:
// one that has no region left is passed over as a lost region is. It is pure.
package policy

import (
	"errors"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// Kind is how a policy chooses.
type Kind string

// The kinds.
const (
	// Latency is the nearest.
	Latency Kind = "latency"
	// Geoproximity is the nearest by distances that are multiplied: [Choice.Bias].
	Geoproximity Kind = "geoproximity"
	// Geo is by where clients are, the narrowest place first: [Choice.Places].
	Geo Kind = "geo"
	// Weighted is all at once, each with its part of the clients: [Choice.Weight].
	Weighted Kind = "weighted"
	// Failover is the first that has a region left.
	Failover Kind = "failover"
)

// Kinds are all of them.
var Kinds = []Kind{Latency, Geoproximity, Geo, Weighted, Failover}

// Policy chooses between regions and other policies.
type Policy struct {
	Name string
	Kind Kind
	To   []Choice
	// Standby is which part of the clients, in millionths, each choice gets that only waits for
	// those before it to be lost: a region that nobody uses is not known to work.
	Standby int64
}

// Choice is a region, or another policy by its name.
type Choice struct {
	Region regions.ID
	Policy string
	// Weight is the part of the clients in proportion to the others'. Who has none comes behind
	// all who have some.
	Weight int
	// Bias makes the region seem nearer, by up to 99 percent, or further away below zero.
	Bias int
	// Price is how much further away the region counts as than it is, for who would rather pay by
	// time than for it.
	Price regions.Micros
	// Places are a state ("US-CA"), a country ("US"), a continent ("north-america") or a cell
	// of the operator's own. Without any it is for whoever is in none of the others' places.
	Places []string
}

// Tree is a policy with those that it leads to. It is immutable.
type Tree struct {
	Kind    Kind
	To      []Branch
	Standby int64
}

// Branch is one of its choices.
type Branch struct {
	Choice
	Below *Tree // nil for a region
}

// maxChoices bounds a tree: policies that each lead to several others have no end.
const maxChoices = 1000

// Build gives the tree of a policy. The error is that of [Check].
func Build(all []Policy, name string) (*Tree, error) {
	left := maxChoices
	return build(all, name, nil, &left)
}

// Check says what is wrong with the policies that one leads to: a name that none has, or a
// way back to it.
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
	// maxBias keeps a distance from vanishing.
	maxBias = 99

	// maxPrice is twice around the world by cable: more is an order, for which there is a kind.
	maxPrice regions.Micros = 1e6

	// maxStandby is what any standby can have: a few are to prove that it works, not to share
	// the load, for which there is a kind.
	maxStandby = whole / 20
)

// Check says what is wrong with a policy by itself.
func (p *Policy) Check() error {
	switch {
	case p.Standby != 0 && p.Kind != Failover:
		return fmt.Errorf("standby requires kind %s", Failover)
	case p.Standby < 0 || p.Standby > maxStandby:
		return fmt.Errorf("standby %g must be between 0 and %g", float64(p.Standby)/whole, float64(maxStandby)/whole)
	}
	return nil
}

// Check says what is wrong with a choice of a policy of some kind.
func (c *Choice) Check(of Kind) error {
	switch {
	case (c.Region == "") == (c.Policy == ""):
		return errors.New("want either a region or a policy")
	case c.Weight != 0 && of != Weighted:
		return fmt.Errorf("weight requires kind %s", Weighted)
	case c.Weight < 0 || c.Weight > 1000:
		return fmt.Errorf("weight %d must be between 0 and 1000", c.Weight)
	case c.Bias != 0 && of != Geoproximity:
		return fmt.Errorf("bias requires kind %s", Geoproximity)
	case c.Bias < -maxBias || c.Bias > maxBias:
		return fmt.Errorf("bias %d must be between -%d and %d", c.Bias, maxBias, maxBias)
	case c.Price != 0 && of != Latency && of != Geoproximity:
		return fmt.Errorf("price requires kind %s or %s", Latency, Geoproximity)
	case c.Price < 0 || c.Price > maxPrice:
		return fmt.Errorf("price %v must be between 0 and %v", c.Price.Duration(), maxPrice.Duration())
	case len(c.Places) > 0 && of != Geo:
		return fmt.Errorf("places requires kind %s", Geo)
	}
	return nil
}

// Place checks one of a choice's places, given the cells of the operator's own.
func Place(name string, own func(string) bool) error {
	if known(name) || own(name) {
		return nil
	}
	return fmt.Errorf("%q is not a state (US-CA), country (US), continent (north-america) or cell of director.geo.overrides", name)
}

// Part is what of a cell's clients a region gets.
type Part struct {
	Region regions.ID
	Share  int64 // in millionths; 0 of a region that only takes what the others have no room for
	// Standby is set where the region gets its share only to show that it works: beyond that it
	// comes after those that stand first.
	Standby bool
}

// whole is a share of all.
const whole = 1_000_000

// Asker is for whom a tree chooses.
type Asker struct {
	Cell regions.CellID
	// Left reports whether a region can be chosen.
	Left func(regions.ID) bool
	// Away is how far a region is from the cell.
	Away func(regions.ID) regions.Micros
}

// Choose gives the regions that stand first for a cell's clients, and how these are split. It
// is empty if none is left. Who comes next is who would stand first without them.
func (t *Tree) Choose(a *Asker) []Part {
	switch t.Kind {
	case Weighted:
		return t.weighted(a)
	case Latency, Geoproximity:
		return t.nearest(a)
	case Geo:
		return t.place(a)
	default:
		return t.first(a)
	}
}

// first gives all to the first choice that is left, but for what those behind it get as standbys.
func (t *Tree) first(a *Asker) []Part {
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

// Prices are those of the tree's regions; where several ways lead to one, that of the cheapest.
func (t *Tree) Prices() map[regions.ID]regions.Micros {
	out := map[regions.ID]regions.Micros{}
	for _, b := range t.To {
		below := map[regions.ID]regions.Micros{b.Region: 0}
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

// weighted has each choice that is left have its part.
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
	if sum == 0 { // of those that are left none has a weight: all alike
		for i := range weights {
			weights[i] = 1
		}
		sum = int64(len(weights))
	}
	var out []Part
	for i, parts := range all {
		if weights[i] > 0 { // the others come when none of these is left
			out = add(out, parts, weights[i], sum)
		}
	}
	return out
}

// nearest gives all to the nearest choice; to several that are as near alike.
func (t *Tree) nearest(a *Asker) []Part {
	var all [][]Part
	var far []regions.Micros
	least, ties := regions.Micros(-1), int64(0)
	for _, b := range t.To {
		parts := b.choose(a)
		if len(parts) == 0 {
			continue
		}
		d := b.biased(away(a, parts)) + b.Price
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

// away is how far the nearest region is that gets clients.
func away(a *Asker, parts []Part) regions.Micros {
	least := regions.Micros(-1)
	for _, p := range parts {
		if d := a.Away(p.Region); p.Share > 0 && !p.Standby && (least < 0 || d < least) {
			least = d
		}
	}
	return max(0, least)
}

// biased is a distance as Amazon Route 53 has it of its geoproximity routing.
func (b *Branch) biased(d regions.Micros) regions.Micros {
	if b.Bias >= 0 {
		return d * regions.Micros(100-b.Bias) / 100
	}
	return d * 100 / regions.Micros(100+b.Bias)
}

// place gives all to the choice with the narrowest place that the cell is in, of those that
// are left.
func (t *Tree) place(a *Asker) []Part {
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

// add adds parts times a fraction. A region can be in several choices.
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
