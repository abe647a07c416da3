package overview

import (
	"testing"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestManyUnlocatedClientsAreReported(t *testing.T) {
	for name, c := range map[string]struct {
		unknown, known int64
		degreesApart   int32
		want           string
	}{
		"a company's network":  {90, 10, 60, "90% of the clients have no location, and may get a distant region"},
		"the internet":         {100, 5000, 60, ""},
		"an operator's checks": {10, 0, 60, ""},
		"regions in one city":  {90, 10, 0, ""},
	} {
		table := &director.Table{Regions: []director.Place{{ID: "a"}, {ID: "b", Location: core.Location{Lon: c.degreesApart * 1e6}}}}
		demand := &director.Demand{Cells: map[core.ModelName]map[core.CellID]int64{"llama": {core.UnknownCell: c.unknown, "DE": c.known}}}
		got := ""
		for _, f := range Unlocated(table, demand) {
			got += f.Title
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
