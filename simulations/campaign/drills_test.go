package campaign_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/campaign"
	"github.com/rhumb-lb/rhumb/simulations/drills"
	"github.com/rhumb-lb/rhumb/simulations/report"
)

// TestAllDrills runs every built-in drill. Each must pass or be an expected failure, and
// a second run of every eighth must be byte-identical.
func TestAllDrills(t *testing.T) {
	slowtest.SkipSlow(t, "it runs whole drills, each in one goroutine")
	var all []*simulations.Drill
	for _, name := range drills.Names() {
		d, err := drills.Load(name)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, d)
	}
	runs, err := campaign.Run(t.Context(), campaign.Options{Drills: all})
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range runs {
		if i%8 == 0 {
			again, err := campaign.Run(t.Context(), campaign.Options{Drills: all[i : i+1]})
			var first, second bytes.Buffer
			if err := errors.Join(err, report.JSON(&first, runs[i:i+1]), report.JSON(&second, again)); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(first.Bytes(), second.Bytes()) {
				t.Errorf("%s: results differ between runs", r.Drill.Name)
			}
		}
		if !r.OK() {
			var text bytes.Buffer
			if err := report.Text(&text, []report.Run{r}); err != nil {
				t.Fatal(err)
			}
			t.Errorf("%s", text.String())
		}
	}
}
