package compat

import (
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestCorrectionFormats checks the corrections of prices in each place that stores them.
func TestCorrectionFormats(t *testing.T) {
	for _, r := range releasesSince(v060) {
		r.checkFormat(t, "fleet-corrections", readFleetCorrections)
		r.checkFormat(t, "gateway-corrections", readGatewayCorrections)
		r.checkFormat(t, "corrected-totals", readCorrectedTotals)
	}
}

func writeCorrectionFormats(t *testing.T, bin string) {
	writeFleetCorrections(t)
	writeGatewayCorrections(t, bin)
	writeCorrectedTotals(t)
}

func sampleCorrection() budget.Correction {
	return budget.Correction{
		Number:  written.UnixMicro(),
		Item:    budget.Item{Model: "llama"},
		Price:   budget.Price{Input: 2 * budget.Unit, Cached: budget.Unit, Output: 6 * budget.Unit},
		Since:   "2023-12-01",
		Made:    "2024-01-01",
		Models:  []core.ModelName{"llama", "tuned"},
		Targets: []core.ModelName{"routed"},
	}
}

func writeFleetCorrections(t *testing.T) {
	correction := sampleCorrection()
	correction.Item.Provider = "hosted"
	change := changeset.Change{Kind: budget.CorrectionKind, Name: correction.Name()}
	check(change.SetRecord(correction))
	storeChanges(t, "corrections.json", "corrections.changes", []changeset.Change{change})
}

func readFleetCorrections(t *testing.T, f *facts) {
	loadChanges(t, f, "corrections.json", "corrections.changes", map[string]any{budget.CorrectionKind: new(budget.Correction)})
}

func writeGatewayCorrections(t *testing.T, bin string) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	run(t, bin, "prices", "set", "llama", "--input", "0.20", "--cached", "0.02", "--output", "0.60", "--since", "7d")
	run(t, bin, "prices", "set", "llama", "--provider", "hosted", "--input", "0.90", "--output", "1.10", "--since", "2d")
	packTree(dir, "corrections.tree")
}

func readGatewayCorrections(t *testing.T, f *facts) {
	gateway := home.ServeIn(unpackTree(t, "corrections.tree"))
	must(gateway.Store().Settle(written))
	gateway.Routes = "" // the import has all its records
	var book budget.Book
	for _, c := range must(gateway.Store().Read()).InForce() {
		check(book.Set(c.Kind, c.Name, c.ReadRecord))
	}
	f.add("terms", budget.TermsOf(&book))
}

// writeCorrectedTotals stores an agent's totals with a correction. Each key's usage was priced in another way.
func writeCorrectedTotals(t *testing.T) {
	dir := t.TempDir()
	correction := sampleCorrection()
	store := recoverAgentTotals(dir, clock)
	store.Begin("eu/a")
	for key, basis := range map[string]usage.Basis{
		"wrong-price":     {Sought: "llama", Found: true, KeyBudget: true},
		"inherited-price": {Sought: "tuned" + usage.BasisSeparator + "llama", Found: true, TeamBudget: true},
		"own-price":       {Sought: "tuned", Found: true},
		"no-price":        {Sought: "llama"},
		"right-price":     {Sought: "llama", Found: true, Correction: correction.Number},
	} {
		record := usage.Record{
			Time:    written,
			Key:     key,
			Team:    "research",
			Model:   "tuned",
			Region:  "eu",
			Pod:     "p",
			Outcome: usage.Served,
			Tokens:  usage.Tokens{Input: 100, Cached: 20, Output: 7},
			Pricing: basis,
		}
		if basis.Found {
			record.Cost = 12345
		}
		store.Add(&record)
	}
	store.SetTerms(budget.Terms{Corrections: budget.Corrections{correction}, HasPrices: true, Free: []core.ModelName{"free"}})
	check(store.Finish())
	check(store.Close())
	packTree(dir, "corrected-totals.tree")
}

func readCorrectedTotals(t *testing.T, f *facts) {
	store := recoverAgentTotals(unpackTree(t, "corrected-totals.tree"), clock)
	query := usage.Query{Since: "2024-01-01", Until: "2024-01-01", By: []string{"key"}}
	store.Scan(query, nil, func(row *usage.Row, lot *usage.Lot) { f.add("lots."+row.Key, lot) })
	report := must(store.Report(query))
	f.add("terms", store.Terms())
	f.add("rows", report.Rows)
	f.add("corrections", len(report.Corrections))
	f.add("warnings", len(report.Warnings))
	check(store.Close())
}
