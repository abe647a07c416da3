package spill

import (
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// TestTargetsAreChosenAfterRestrictions uses a fleet whose allowed regions are not among the four nearest.
func TestTargetsAreChosenAfterRestrictions(t *testing.T) {
	fleet := known(map[regions.ID]int32{"us": 0, "a": 1, "b": 2, "c": 3, "d": 4, "e": 5, "f": 6, "g": 7})()
	for _, r := range fleet.Reports {
		if id := r.Status.Region; id == "us" || id == "f" || id == "g" {
			r.Status.Geographies, r.Status.Restricted = []string{"eu"}, true
		}
	}
	fleet = regions.NewSnapshot(fleet.Reports)
	s := usAgent("us/a", func() regions.Snapshot { return fleet })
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
		req  regions.Request
		want regions.ID
	}{
		"unrestricted":           {regions.Request{}, "a"},
		"only the nearest four":  {regions.Request{Not: []regions.ID{"a", "b", "c", "d"}}, ""},
		"geography":              {regions.Request{Residency: "eu"}, "f"},
		"after a failure":        {regions.Request{Residency: "eu", Not: []regions.ID{"f"}}, "g"},
		"regions":                {regions.Request{Only: []regions.ID{"us", "e"}}, "e"},
		"regions and geography":  {regions.Request{Only: []regions.ID{"e", "g"}, Residency: "eu"}, "g"},
		"geography without pods": {regions.Request{Residency: "eu;de"}, ""},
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
		lease.Done(at(1), regions.Outcome{End: regions.EndServed})
	}
}

func TestUnrestrictedRegionGetsNoFurtherTargets(t *testing.T) {
	s := usAgent("us/a", known(map[regions.ID]int32{"us": 0, "a": 1, "b": 2, "c": 3, "d": 4, "e": 5}))
	if row := s.plan(at(0))["llama"]; len(row.Targets) != 4 || row.Further != nil {
		t.Errorf("got %d targets and %v", len(row.Targets), row.Further)
	}
}
