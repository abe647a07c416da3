package names

import (
	"cmp"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

// Path is where the admin API of directors and agents serves [Table.Summaries].
const Path = "/api/v1/names"

// Summary is an [Entry] in the admin API.
type Summary struct {
	Name      core.ModelName   `json:"name"`
	Spellings []core.ModelName `json:"spellings,omitempty"`
	Base      core.ModelName   `json:"base,omitempty"`
	Regions   []core.RegionID  `json:"regions,omitempty"` // empty while its pods are gone
}

// Summaries describes all models and adapters.
func (t *Table) Summaries() []Summary {
	all := make([]Summary, len(t.ordered))
	for i, e := range t.ordered {
		all[i] = Summary{Name: e.Name, Spellings: e.Spellings, Base: e.Base}
		for _, h := range e.Holders {
			all[i].Regions = append(all[i].Regions, h.Region)
		}
	}
	return all
}

// FromSummaries returns a table that resolves and prices names as the summarized one does.
func FromSummaries(all []Summary) *Table {
	models := make([]listing.Model, len(all))
	for i, s := range all {
		models[i] = listing.Model{Name: s.Name, Short: cmp.Or(s.Spellings...), Base: s.Base}
	}
	return Of("", models...)
}
