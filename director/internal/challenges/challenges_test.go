package challenges

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

var (
	zone = Zone{Name: "z.test", Routed: func(host string, _ []string) bool { return host == "chat.eu" }}
	noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
)

func holder(role fleet.Role, name string) *fleet.Cert { return &fleet.Cert{Role: role, Name: name} }

// proofs returns one challenge for each host, with values that are unique to the member.
func proofs(member string, hosts ...string) (all []gossip.DNSChallenge) {
	for i, host := range hosts {
		all = append(all, gossip.DNSChallenge{Name: "_acme-challenge." + host, Value: strings.ReplaceAll(fmt.Sprintf("%40s%03d", member, i), " ", "-")})
	}
	return all
}

func TestAMemberProvesOnlyItsOwnNames(t *testing.T) {
	eu, ns1 := holder(fleet.RoleRegion, "eu"), holder(fleet.RoleDirector, "ns1")
	for _, c := range []struct {
		from    *fleet.Cert
		hosts   string
		allowed bool
	}{
		{eu, "z.test z.test eu.region.z.test eu.route.z.test chat.eu.z.test", true},
		{eu, "z.test us.region.z.test", false},
		{eu, "us.route.z.test", false},
		{eu, "region.z.test", false}, // would prove *.region
		{eu, "route.z.test", false},
		{eu, "ns1.z.test", false},
		{eu, "docs.z.test", false},
		{eu, "x.eu.region.z.test", false},
		{eu, "eu.region.other.test", false},
		{eu, "z.test z.test z.test", false},
		{ns1, "ns1.z.test route.z.test", true},
		{ns1, "ns2.z.test", false},
		{ns1, "z.test", false},
		{holder(fleet.RoleDirector, "eu"), "eu.region.z.test", false},
		{holder(fleet.RoleOperator, "eu"), "z.test", false},
	} {
		var table Table
		all := proofs("m", strings.Fields(c.hosts)...)
		err := table.Set(zone, c.from, c.from.Name, all, noon)
		if served := len(table.All(noon)); (err == nil) != c.allowed || c.allowed && served != len(all) || !c.allowed && served > 0 {
			t.Errorf("%s %s proves %s: error %v, %d records", c.from.Role, c.from.Name, c.hosts, err, served)
		}
	}
}

func TestTwentyRegionsShareTheApex(t *testing.T) {
	var table Table
	present := func(region, agent string, at time.Time, hosts ...string) error {
		return table.Set(zone, holder(fleet.RoleRegion, region), region+"/"+agent, proofs(region+agent, hosts...), at)
	}
	count := func(at time.Time) int { return len(table.Texts("_acme-challenge", at)) }
	for i := range 40 { // each region tries twice
		if err := present(fmt.Sprint("r", i%20), "a", noon, "z.test", "z.test"); err != nil {
			t.Fatal(err)
		}
	}
	if got := count(noon); got != 40 {
		t.Fatalf("the apex has %d values, want 40", got)
	}
	for i := range 100 {
		if err := present("r0", fmt.Sprint("x", i), noon, "z.test", "z.test"); (err == nil) != (i < maxMembers-1) {
			t.Fatalf("further agent %d of one region: %v", i, err)
		}
	}
	if err := present("r1", "a", noon); err != nil || count(noon) != 46 {
		t.Errorf("after a withdrawal: %d values, %v", count(noon), err)
	}
	later := noon.Add(lifetime)
	if err := present("r0", "new", later, "z.test"); err != nil || count(later) != 1 {
		t.Errorf("after expiry: %d values, %v", count(later), err)
	}
}

func TestRevocationEndsAMembersRecords(t *testing.T) {
	eu, us := holder(fleet.RoleRegion, "eu"), holder(fleet.RoleRegion, "us")
	var revoked *fleet.Cert
	table := Table{Revoked: func(c *fleet.Cert) bool { return c == revoked }}
	for _, from := range []*fleet.Cert{eu, us} {
		if err := table.Set(zone, from, from.Name+"/a", proofs(from.Name, "z.test"), noon); err != nil {
			t.Fatal(err)
		}
	}
	revoked = us
	got := table.Texts("_acme-challenge", noon)
	if len(got) != 1 || got[0] != proofs("eu", "z.test")[0].Value || len(table.All(noon)) != 1 {
		t.Errorf("served %v and listed %v, want only the value of eu", got, table.All(noon))
	}
}

func TestASharedNameFitsInTheAuthoritysBuffer(t *testing.T) {
	var table Table
	present := func(i int, hosts ...string) error {
		region := fmt.Sprint("r", i)
		return table.Set(zone, holder(fleet.RoleRegion, region), region+"/a", proofs(region, hosts...), noon)
	}
	for i := range 100 { // each region repeats its request
		if err := present(i%50, "z.test", "z.test"); (err == nil) != (i%50 < 30) {
			t.Fatalf("region %d: %v", i%50, err)
		}
	}
	if err := present(40, "r40.region.z.test"); err != nil {
		t.Errorf("another name: %v", err)
	}
	if err := present(0); err != nil {
		t.Fatal(err)
	}
	if err := present(40, "z.test", "z.test"); err != nil {
		t.Errorf("after a withdrawal: %v", err)
	}
}
