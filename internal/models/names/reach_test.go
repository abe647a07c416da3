package names

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

func TestOutOfReach(t *testing.T) {
	big, tuned := onPod("big", "", ""), onPod("tuned", "", "big")
	has, lacks, us := agentIn("eu", big), agentIn("eu"), agentIn("us", big, tuned)
	unloaded := Source{"eu", &listing.Listing{Removed: []core.ModelName{"big"}}, true}
	for name, c := range map[string]struct {
		history [][]Source
		apart   time.Duration
		model   core.ModelName
		want    bool
	}{
		"never there":            {[][]Source{{lacks, us}}, 0, "big", true},
		"there":                  {[][]Source{{has, us}}, 0, "big", false},
		"only its base is there": {[][]Source{{has, us}}, 0, "tuned", true},
		"scaled to zero":         {[][]Source{{agentIn("eu", listing.Model{Name: "big"}), us}}, 0, "big", false},
		"left with its pods":     {[][]Source{{has, us}, {lacks, us}, {lacks, us}}, time.Hour, "big", false},
		"left long ago":          {[][]Source{{has, us}, {lacks, us}, {lacks, us}}, rememberFor, "big", true},
		"unloaded":               {[][]Source{{has, us}, {unloaded, us}}, 0, "big", true},
		"left another region":    {[][]Source{{lacks, us}, {lacks, agentIn("us")}}, 0, "big", true},
		"its region is lost":     {[][]Source{{has, us}, {us}}, 0, "big", false},
		"the listing is pending": {[][]Source{{{"eu", has.Listing, false}, us}}, 0, "tuned", false},
	} {
		var table *Table
		now := time.Unix(0, 0)
		for _, agents := range c.history {
			now = now.Add(c.apart)
			table = Build(Sources{Agents: agents, Previous: table, Serves: func(core.RegionID, core.ModelName) bool { return false }}, now)
		}
		geographies := func(region core.RegionID) []string {
			if table.isUnheard(region) {
				return nil
			}
			return []string{"in-" + string(region)}
		}
		byRegion := table.IsOutOfReach(c.model, []core.RegionID{"eu"}, "", geographies)
		byGeography := table.IsOutOfReach(c.model, nil, "in-eu", geographies)
		if byRegion != c.want || byGeography != c.want || table.IsOutOfReach(c.model, nil, "", geographies) {
			t.Errorf("%s: got %v by region and %v by geography, want %v", name, byRegion, byGeography, c.want)
		}
	}
}
