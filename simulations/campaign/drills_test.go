package campaign_test

import (
	"bytes"
	"testing"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/campaign"
	"github.com/rhumb-lb/rhumb/simulations/drills"
	"github.com/rhumb-lb/rhumb/simulations/report"
)

// step selects every nth drill, and rounds is how often each is run.
var step, rounds = 1, 2

// TestAllDrills runs every built-in drill twice. Each must pass or be an expected failure, and
// both runs must be byte-identical.
func TestAllDrills(t *testing.T) {
	var all []*simulations.Drill
	for i, name := range drills.Names() {
		if i%step > 0 {
			continue
		}
		d, err := drills.Load(name)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, d)
	}
	var first []byte
	for range rounds {
		runs, err := campaign.Run(t.Context(), campaign.Options{Drills: all})
		if err != nil {
			t.Fatal(err)
		}
		var measured, text bytes.Buffer
		if err := report.JSON(&measured, runs); err != nil {
			t.Fatal(err)
		}
		switch {
		case first != nil && !bytes.Equal(first, measured.Bytes()):
			t.Fatal("results differ between runs")
		case first != nil:
			return
		}
		first = measured.Bytes()
		for _, r := range runs {
			if r.OK() {
				continue
			}
			text.Reset()
			if err := report.Text(&text, []report.Run{r}); err != nil {
				t.Fatal(err)
			}
			t.Errorf("%s", text.String())
		}
	}
}
