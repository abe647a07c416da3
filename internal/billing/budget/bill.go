package budget

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Terms holds what a report needs to know of the prices.
type Terms struct {
	Corrections Corrections `json:"corrections,omitempty"`
	HasPrices   bool        `json:"has_prices,omitempty"`
	// Free lists the models that are priced at 0, in order. Without a basis, their usage looks as if it had no price.
	Free []core.ModelName `json:"free,omitempty"`
}

// TermsOf returns a book's terms.
func TermsOf(b *Book) Terms {
	t := Terms{Corrections: b.corrections, HasPrices: len(b.Prices) > 0}
	for item, price := range b.Prices {
		if IsFree(price) && item.Provider == "" {
			t.Free = append(t.Free, item.Model)
		}
	}
	slices.Sort(t.Free)
	return t
}

func (t Terms) isFree(model core.ModelName) bool {
	return slices.Contains(t.Free, model) || slices.Contains(t.Free, withoutTag(model))
}

// Union combines the terms that two members have saved.
func (t Terms) Union(u Terms) Terms {
	free := slices.Sorted(slices.Values(slices.Concat(t.Free, u.Free)))
	return Terms{t.Corrections.With(u.Corrections...), t.HasPrices || u.HasPrices, slices.Compact(free)}
}

// Bill applies corrections to rows of usage, and collects what a report must say of their prices.
type Bill struct {
	terms Terms

	lot   usage.Lot // of the previous row
	steps []step    // for that lot

	effects   map[int64]*effect    // by the correction's number
	obstacles map[int64]obstacle   // likewise
	unpriced  map[string]*shortage // by model
	// lacksCorrection means that some usage was recorded in view of a correction that the terms do not have.
	lacksCorrection bool
}

// effect holds the cost of the rows that a correction has changed.
type effect struct{ before, after usage.Money }

// obstacle is the reason for the latest usage that a correction cannot be applied to.
type obstacle struct{ day, reason string }

// shortage describes the tokens of a model that have no price.
type shortage struct {
	tokens int64
	since  string
}

// NewBill returns a bill without any rows.
func NewBill(terms Terms) *Bill {
	return &Bill{terms: terms, effects: map[int64]*effect{}, obstacles: map[int64]obstacle{}, unpriced: map[string]*shortage{}}
}

// Repricing is the result of [Bill.Add].
type Repricing struct {
	Cost     usage.Money
	IsPriced bool
	Adjustment
}

// Add returns what a row costs after all corrections.
func (b *Bill) Add(row *usage.Row, lot *usage.Lot) Repricing {
	tokens := row.Input + row.Output
	if tokens == 0 {
		return Repricing{Cost: row.Cost, IsPriced: true}
	}
	b.prepare(row, lot)
	r := Repricing{Cost: row.Cost, IsPriced: lot.Found}
	if !lot.IsRecorded() {
		r.IsPriced = row.Cost > 0 || b.terms.isFree(core.ModelName(row.Model))
	}
	for i, s := range b.steps {
		if s.obstacle == "" {
			b.apply(s.Correction, row, &r)
			continue
		}
		isReplaced := slices.ContainsFunc(b.steps[i:], func(later step) bool { return later.Item == s.Item && later.obstacle == "" })
		if !isReplaced && lot.Last > b.obstacles[s.Number].day {
			b.obstacles[s.Number] = obstacle{lot.Last, s.obstacle}
		}
	}
	if !r.IsPriced {
		b.noteUnpriced(row.Model, tokens, lot.First)
	}
	return r
}

// prepare finds the steps for a row. Consecutive rows mostly share their lot.
func (b *Bill) prepare(row *usage.Row, lot *usage.Lot) {
	all := b.terms.Corrections
	switch {
	case !lot.IsRecorded():
		b.steps = all.stepsWithoutBasis(b.steps[:0], lot, row)
	case *lot == b.lot:
		return
	default:
		b.steps = all.stepsFor(lot)
		b.terms.HasPrices = b.terms.HasPrices || lot.Found
		_, isKnown := all.search(lot.Correction)
		if isReplaced := len(b.steps) > 0; lot.Correction != 0 && !isKnown && !isReplaced {
			b.lacksCorrection = true
		}
	}
	b.lot = *lot
}

func (b *Bill) apply(c *Correction, row *usage.Row, r *Repricing) {
	cost := c.Price.total(row)
	if r.IsPriced && max(cost-r.Cost, r.Cost-cost) <= c.Price.rounding(row.Requests) {
		cost = r.Cost // it had this price already
	} else {
		e := b.effects[c.Number]
		if e == nil {
			e = new(effect)
			b.effects[c.Number] = e
		}
		e.before = e.before.Plus(r.Cost)
		e.after = e.after.Plus(cost)
	}
	*r = Repricing{cost, true, r.Plus(Adjustment{Refund: r.Cost, Recharge: cost})}
}

func (b *Bill) noteUnpriced(model string, tokens int64, day string) {
	s := b.unpriced[model]
	if s == nil {
		s = &shortage{since: day}
		b.unpriced[strings.Clone(model)] = s // it may be part of a whole sheet
	}
	s.tokens += tokens
	s.since = min(s.since, day)
}

// Obstacle returns why a correction could not be applied to all rows that it concerns, or "".
func (b *Bill) Obstacle(c *Correction) string { return b.obstacles[c.Number].reason }

// Annotate adds the corrections that have changed rows to their report, and warns of the costs that it lacks.
func (b *Bill) Annotate(report *usage.Report) {
	warn := func(format string, args ...any) {
		report.Warnings = append(report.Warnings, fmt.Sprintf(format, args...))
	}
	for _, c := range b.terms.Corrections {
		subject := fmt.Sprintf("the price of %s since %s was corrected on %s", c.Item, c.Since, c.Made)
		if e := b.effects[c.Number]; e != nil {
			report.Corrections = append(report.Corrections, fmt.Sprintf("%s to %s; usage that cost %v costs %v", subject, Describe(c.Price), e.before, e.after))
		}
		if reason := b.Obstacle(&c); reason != "" {
			warn("%s, but some costs are unchanged: %s", subject, reason)
		}
	}
	if b.lacksCorrection {
		warn("costs may be wrong, because a price has a correction that is not known here; report from the gateway's or a director's current totals, or repeat it")
	}
	if !b.terms.HasPrices {
		return
	}
	for _, model := range slices.Sorted(maps.Keys(b.unpriced)) {
		s := b.unpriced[model]
		warn("%d tokens of %q had no price, and are not in the cost; set one, even 0, with `rhumb prices set MODEL --input PRICE --output PRICE --since %s`", s.tokens, model, s.since)
	}
}
