package compat

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// TestUsesFormats checks the record of what clients have used, as an agent sends it and as a director stores it.
func TestUsesFormats(t *testing.T) {
	for _, r := range releasesSince(v070) {
		r.checkFormat(t, "uses", readUses)
	}
}

func writeUsesFormats() {
	now := written.Add(-time.Hour)
	var tally requirements.Tally
	for i, need := range []requirements.Need{
		{Model: "llama"},
		{Model: "llama", Adapter: "tuned"},
		{Model: "llama", Version: 2},
		{Model: "llama", Exceeds: 8192},
		{Model: "llama", Residency: "europe"},
		{Model: "llama", Only: "eu,us"},
	} {
		tally.Add(now, &need, int64(9000+i), float64(100+i))
	}
	list := tally.List(now, time.Hour)
	list.Incomplete = true
	writeFile("uses.json", must(json.Marshal(list)))

	var book peaks.Book
	model := core.ModelStatus{
		Name:          "llama",
		Slots:         core.Slots(4),
		Pods:          core.PodCounts{Ready: 1},
		CacheTokens:   500_000,
		ContextTokens: 200_000,
	}
	for range 2 * time.Minute / peaks.Step {
		now = now.Add(peaks.Step)
		model.Completions += 50
		book.LearnUses(now, list)
		sampleLoad(&book, now, model)
	}
	writeFile("uses.peaks", must(book.Encode()))
}

func readUses(_ *testing.T, f *facts) {
	var list requirements.List
	check(json.Unmarshal(readFile("uses.json"), &list))
	f.add("list", list)
	for i, row := range list.Rows {
		f.addf("id[%d] = %q", i, row.ID()) // the stored minutes refer to a need by its ID
	}
	var book peaks.Book
	check(book.Restore(readFile("uses.peaks")))
	f.addJSON("encoded", must(book.Encode()))
}
