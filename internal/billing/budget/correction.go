package budget

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// CorrectionKind is the kind of change whose record is a [Correction]. Its name is [Correction.Name].
const CorrectionKind = "correction"

// Correction says that an item should have had a price from a day on. It applies to the usage that was recorded without
// knowledge of it, so it also covers an agent that learns of it late. Corrections are only added.
type Correction struct {
	// Number orders the corrections.
	Number int64 `json:"Number"`
	Item   Item  `json:"Item"`
	Price  Price `json:"Price"`
	// Since is the first day that it covers, and Made the day on which it was made, both in UTC.
	Since string `json:"Since"`
	Made  string `json:"Made"`
	// Usage without a basis is known only by its model. Models lists the ones that have the item's price, and Targets
	// those that have it only if the client names a route.
	Models  []core.ModelName `json:"Models,omitempty"`
	Targets []core.ModelName `json:"Targets,omitempty"`
}

// Name returns the name of the correction's change.
func (c *Correction) Name() string { return strconv.FormatInt(c.Number, 10) }

// Validate returns an error of the form "problem; remedy".
func (c *Correction) Validate() error {
	for _, day := range []string{c.Since, c.Made} {
		if _, err := time.Parse(time.DateOnly, day); err != nil {
			return fmt.Errorf("%q is not a date; write it like 2026-12-01", day)
		}
	}
	return cmp.Or(c.Item.Validate(), c.Price.Validate())
}

// Corrections is a list in the order of their numbers. It is replaced rather than changed.
type Corrections []Correction

func (all Corrections) search(number int64) (at int, found bool) {
	return slices.BinarySearchFunc(all, number, func(c Correction, n int64) int { return cmp.Compare(c.Number, n) })
}

// With returns a list that also has the given corrections.
func (all Corrections) With(more ...Correction) Corrections {
	for _, c := range more {
		if at, found := all.search(c.Number); !found {
			all = slices.Insert(slices.Clip(all), at, c)
		}
	}
	return all
}

// Latest returns the last correction of an item, or the zero value.
func (all Corrections) Latest(item Item) Correction {
	for i := len(all) - 1; i >= 0; i-- {
		if all[i].Item == item {
			return all[i]
		}
	}
	return Correction{}
}

// Next returns a correction that follows all others. Its number is at least the time, so that operators who cannot see
// each other's corrections choose different ones.
func (all Corrections) Next(item Item, price Price, since, now time.Time) Correction {
	c := Correction{Number: now.UnixMicro(), Item: item, Price: price, Since: since.UTC().Format(time.DateOnly), Made: now.UTC().Format(time.DateOnly)}
	if len(all) > 0 {
		c.Number = max(c.Number, all[len(all)-1].Number+1)
	}
	return c
}

// Era returns a number that two days share only if no correction tells them apart.
func (all Corrections) Era(day string) (era int) {
	for i := range all {
		if all[i].Since <= day {
			era++
		}
		if all[i].Made < day {
			era++
		}
	}
	return era
}

// step is a correction that concerns some usage.
type step struct {
	*Correction
	obstacle string // why it cannot be applied, or ""
}

// stepsFor returns the corrections that concern a lot with a basis, in order.
func (all Corrections) stepsFor(lot *usage.Lot) (steps []step) {
	sought := strings.Split(lot.Sought, usage.BasisSeparator)
	for i := range all {
		c := &all[i]
		rank := slices.Index(sought, c.Item.String())
		switch {
		case rank < 0, c.Number <= lot.Correction, lot.Last < c.Since:
		case lot.First < c.Since:
			steps = append(steps, step{c, keptAsWhole(lot)})
		default:
			steps = append(steps, step{Correction: c})
			sought = sought[:rank+1] // the prices after it no longer matter
		}
	}
	return steps
}

// stepsWithoutBasis is like stepsFor for a row of release 0.5.0 or earlier.
func (all Corrections) stepsWithoutBasis(steps []step, lot *usage.Lot, row *usage.Row) []step {
	model := core.ModelName(row.Model)
	for i := range all {
		c := &all[i]
		isTarget := slices.Contains(c.Targets, model)
		concernsModel := isTarget || slices.Contains(c.Models, model)
		missedProvider := c.Item.Provider != "" && row.Hosted == 0
		switch {
		case !concernsModel, missedProvider, lot.Last < c.Since, c.Made < lot.First:
		case row.Hosted > 0:
			steps = append(steps, step{c, notRecorded(lot, "provider")})
		case isTarget:
			steps = append(steps, step{c, notRecorded(lot, "route")})
		case lot.First < c.Since, c.Made < lot.Last:
			steps = append(steps, step{c, keptAsWhole(lot)})
		default:
			steps = append(steps, step{Correction: c})
		}
	}
	return steps
}

func keptAsWhole(lot *usage.Lot) string {
	return fmt.Sprintf("the usage from %s to %s is kept only as a whole; correct from the first day of a month", lot.First, lot.Last)
}

func notRecorded(lot *usage.Lot, detail string) string {
	return fmt.Sprintf("the usage up to %s is from release 0.5.0 or earlier, whose totals do not separate tokens by %s; correct from a later day", lot.Last, detail)
}
