package scaffold

import (
	"strings"
	"testing"
	"time"
)

func TestRetirementKeepsTheRestValid(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	before, err := Run(dir, Change{
		Zone: "zone.test", Deploy: DeployJoin, Models: []string{"old", "new"}, Directors: []string{"ns1,region=eu", "ns2,region=us"},
		Regions: []string{"eu,location=aws/eu-west-1,address=192.0.2.10,model=old", "us,location=aws/us-east-1,address=192.0.2.20,model=old,model=new"},
	}, now)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := RetireModel("old").Check(dir); err == nil || !strings.Contains(err.Error(), "region eu has no other model") {
		t.Errorf("the last model of a region: %v", err)
	}
	var after *Result
	for _, r := range []Retirement{RetireRegion("eu"), RetireModel("old"), RetireDirector("ns2"), RetireDirector("ns2")} {
		if after, err = r.Apply(dir, now); err != nil {
			t.Fatal(err)
		}
	}
	s := after.Spec
	if len(s.Models) != 1 || len(s.Regions) != 1 || len(s.Directors) != 1 || s.Directors[0].Addresses[0].String() != "192.0.2.10" || s.Serial != before.Spec.Serial+1 {
		t.Errorf("the fleet is %+v", s)
	}
	if _, err := RetireRegion("us").Check(dir); err == nil {
		t.Error("the last region can be retired")
	}
}
