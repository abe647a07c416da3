package totals

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// PreviewPath is where the admin API serves a [Preview]. The parameter correction is a [budget.Correction] in JSON.
const PreviewPath = "/api/v1/usage/preview"

// Preview says what a correction would change.
type Preview struct {
	Changes []CostChange `json:"changes"`
	// Obstacle is set if the totals are too coarse for the correction.
	Obstacle string `json:"obstacle,omitempty"`
	// OlderModels lists the models with usage that release 0.5.0 or earlier has recorded.
	OlderModels []core.ModelName `json:"older_models,omitempty"`
	// Warnings name the usage that may be missing.
	Warnings []string `json:"warnings,omitempty"`
}

// CostChange describes a team's tokens in one month that get another price, or their first.
type CostChange struct {
	Month  string      `json:"month"`
	Team   string      `json:"team"`
	Tokens int64       `json:"tokens"`
	Before usage.Money `json:"before"`
	After  usage.Money `json:"after"`
}

// PreviewOf compares the totals with and without a correction. members is as in [Store.Report].
func PreviewOf(store *Store, c budget.Correction, now time.Time, members ...string) Preview {
	terms := store.Terms()
	present := budget.NewBill(terms)
	terms.Corrections = terms.Corrections.With(c)
	corrected := budget.NewBill(terms)
	changes := map[[2]string]*CostChange{}
	older := map[core.ModelName]bool{}
	p := Preview{Changes: []CostChange{}}
	p.Warnings = store.Scan(usage.Query{Since: c.Since, Until: now.UTC().Format(time.DateOnly)}, members, func(row *usage.Row, lot *usage.Lot) {
		tokens := row.Input + row.Output
		if !lot.IsRecorded() && tokens > 0 && !older[core.ModelName(row.Model)] {
			older[core.ModelName(strings.Clone(row.Model))] = true
		}
		before := present.Add(row, lot)
		after := corrected.Add(row, lot)
		if before.Cost == after.Cost && before.IsPriced == after.IsPriced {
			return
		}
		month := row.Day[:len("2006-01")]
		change := changes[[2]string{month, row.Team}]
		if change == nil {
			change = &CostChange{Month: month, Team: strings.Clone(row.Team)}
			changes[[2]string{month, change.Team}] = change
		}
		change.Tokens += tokens
		change.Before = change.Before.Plus(before.Cost)
		change.After = change.After.Plus(after.Cost)
	})
	for _, change := range changes {
		p.Changes = append(p.Changes, *change)
	}
	slices.SortFunc(p.Changes, func(a, b CostChange) int { return cmp.Or(cmp.Compare(a.Month, b.Month), cmp.Compare(a.Team, b.Team)) })
	p.Obstacle = corrected.Obstacle(&c)
	p.OlderModels = slices.Sorted(maps.Keys(older))
	return p
}
