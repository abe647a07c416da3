package spill

import (
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestTargetsAreChosenAfterRestrictions uses a fleet whose allowed regions are not among the four nearest.
func TestTargetsAreChosenAfterRestrictions(t *testing.T) {
	fleet := known(map[core.RegionID]int32{"us": 0, "a": 1, "b": 2, "c": 3, "d": 4, "e": 5, "f": 6, "g": 7})()
	for _, r := range fleet.Reports {
		if id := r.Status.Region; id == "us" || id == "f" || id == "g" {
			r.Status.Geographies, r.Status.Restricted = []string{"eu"}, true
		}
	}
	fleet = core.NewSnapshot(fleet.Reports)
	s := usAgent("us/a", func() core.Snapshot { return fleet })
	row := s.plan(at(0))["llama"]
	payload, err := wire.EncodeSpillRow(&row)
	if err != nil {
		t.Fatal(err)
	}
	received, err := wire.DecodeSpillRow(payload)
	if err != nil {
		t.Fatal(err)
	}
	s.Heard(at(0), *received)
	for name, c := range map[string]struct {
		req  core.Query
		want core.RegionID
	}{
		"unrestricted":           {core.Query{}, "a"},
		"only the nearest four":  {core.Query{ExcludedRegions: []core.RegionID{"a", "b", "c", "d"}}, ""},
		"geography":              {core.Query{Request: core.Request{Residency: "eu"}}, "f"},
		"after a failure":        {core.Query{Request: core.Request{Residency: "eu"}, ExcludedRegions: []core.RegionID{"f"}}, "g"},
		"regions":                {core.Query{Request: core.Request{AllowedRegions: []core.RegionID{"us", "e"}}}, "e"},
		"regions and geography":  {core.Query{Request: core.Request{AllowedRegions: []core.RegionID{"e", "g"}, Residency: "eu"}}, "g"},
		"geography without pods": {core.Query{Request: core.Request{Residency: "eu;de"}}, ""},
	} {
		c.req.Model = "llama"
		lease, ok := s.Spill(at(1), c.req, true)
		if ok != (c.want != "") || ok != s.HasTarget(at(1), c.req) {
			t.Errorf("%s: found a target: %v", name, ok)
		}
		if !ok {
			continue
		}
		if lease.Region() != c.want || lease.Endpoint().Host != endpointOf(c.want).Host {
			t.Errorf("%s: got %s at %s, want %s", name, lease.Region(), lease.Endpoint().URL(), c.want)
		}
		lease.Done(at(1), core.Outcome{End: core.EndServed})
	}
}

func TestUnrestrictedRegionGetsNoFurtherTargets(t *testing.T) {
	s := usAgent("us/a", known(map[core.RegionID]int32{"us": 0, "a": 1, "b": 2, "c": 3, "d": 4, "e": 5}))
	if row := s.plan(at(0))["llama"]; len(row.Targets) != 4 || row.Further != nil {
		t.Errorf("got %d targets and %v", len(row.Targets), row.Further)
	}
}
