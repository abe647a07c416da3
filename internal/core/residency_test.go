package core_test

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestRequestedResidency(t *testing.T) {
	for _, c := range []struct {
		header, only []string
		query        string
		want         core.Residency
		bad          bool
	}{
		{query: "a=b&rhumb_geography_x=eu"},
		{header: []string{" EU , ch"}, want: "eu,ch"},
		{header: []string{"eu", "de", "eu"}, want: "eu;de"},
		{header: []string{"eu"}, query: "x=1&rhumb_geography=eu%3Bde%2Cfr", want: "eu;de,fr"},
		{query: "rhumb_geography=eu;de", want: "eu;de"},
		{only: []string{"*"}},
		{header: []string{"eu"}, only: []string{"Paris, bern"}, want: "eu;@paris,@bern"},
		{only: []string{"*"}, query: "rhumb_only=paris%3Bparis%2Cbern", want: "@paris;@paris,@bern"},
		{only: []string{"paris,*"}, bad: true},
		{only: []string{""}, bad: true},
		{only: []string{strings.Repeat("paris,", 1000) + "bern"}, bad: true},
		{header: []string{"@paris"}, bad: true},
		{header: []string{""}, bad: true},
		{header: []string{"eu,"}, bad: true},
		{header: []string{"e u"}, bad: true},
		{header: []string{"a,b,c,d,e,f,g,h,i"}, bad: true},
		{query: "rhumb_geography", bad: true},
		{query: "rhumb_geography=%zz", bad: true},
	} {
		header := map[string][]string{core.GeographyHeader: c.header, core.OnlyHeader: c.only}
		got, namesRegions, err := core.RequestedResidency(header, c.query)
		if got != c.want || (err != nil) != c.bad || namesRegions != (c.only != nil && !c.bad) {
			t.Errorf("%q, %q: got %q, %v, %v; want %q", header, c.query, string(got), namesRegions, err, string(c.want))
		}
	}
}

func TestResidencyAllows(t *testing.T) {
	for residency, want := range map[core.Residency]bool{
		"": true, "eu": true, "us,eu": true, "eu;de": true, "eu;fr": false, "e": false, ";": false,
		"@paris,@berlin;eu": true, "@berlin;@paris": false, "@eu": false, "berlin": false,
	} {
		if got := residency.Allows("berlin", []string{"de", "eu"}); got != want {
			t.Errorf("%q: got %v", string(residency), got)
		}
	}
}

func TestNoProviderIsAmongTheListedRegions(t *testing.T) {
	for _, only := range []string{"eu", "eu,", ","} {
		if core.FromOnly(only).Allows("", []string{"eu"}) {
			t.Errorf("%q allows a provider", only)
		}
	}
}

func TestResidencySplits(t *testing.T) {
	const both core.Residency = "@paris,@bern;eu,ch;@paris"
	if both.Geographies() != "eu,ch" || core.FromOnly(both.Only()) != "@paris,@bern;@paris" {
		t.Errorf("got %q and %q", string(both.Geographies()), both.Only())
	}
	if got := both.Describe(); got != "the geography eu or ch and the region paris or bern and also paris" {
		t.Errorf("got %q", got)
	}
}

func TestHostName(t *testing.T) {
	for host, want := range map[string]string{" EU.example.test.:8443": "eu.example.test", "192.0.2.1:80": "192.0.2.1", "[2001:DB8::1]:80": "2001:db8::1", "": ""} {
		if got := core.HostName(host); got != want {
			t.Errorf("%q: got %q", host, got)
		}
	}
}

// FuzzRequestedResidency checks that whatever a request sends can only narrow a restriction, and survives forwarding.
func FuzzRequestedResidency(f *testing.F) {
	f.Add("eu,us;de", "rhumb_geography=us", "de,eu,us")
	f.Add("us", "", "us")
	f.Add("us", "rhumb_only=paris,bern", "us")
	f.Fuzz(func(t *testing.T, header, query, labels string) {
		asked, _, err := core.RequestedResidency(map[string][]string{core.GeographyHeader: {header}}, query)
		if err != nil {
			return
		}
		const key core.Residency = "eu,ch"
		region := strings.Split(labels, ",")
		if got, want := key.And(asked).Allows("paris", region), key.Allows("paris", region) && asked.Allows("paris", region); got != want {
			t.Errorf("%q at %q: got %v", string(asked), region, got)
		}
		forwarded := map[string][]string{core.GeographyHeader: {string(asked.Geographies())}, core.OnlyHeader: {cmp.Or(asked.Only(), core.AnyRegion)}}
		if again, _, err := core.RequestedResidency(forwarded, ""); again != asked || err != nil {
			t.Errorf("%q became %q, %v", string(asked), string(again), err)
		}
	})
}

func TestRegionHasOnlyTheGeographiesOfAllItsLiveAgents(t *testing.T) {
	now := time.Unix(1000, 0)
	report := func(agent core.AgentID, age time.Duration, labels ...string) core.Report {
		return core.Report{Heard: now.Add(-age), Status: &core.Status{Agent: agent, Region: "r", Geographies: labels}}
	}
	first := report("r/a", 0, "de", "eu")
	for want, second := range map[string]core.Report{
		"":      report("r/earlier-release", time.Second),
		"eu":    report("r/b", time.Second, "eu"),
		"de,eu": report("r/gone", time.Minute),
	} {
		if got := strings.Join(core.NewSnapshot([]core.Report{first, second}).Region("r").Geographies, ","); got != want {
			t.Errorf("with %s: got %q, want %q", second.Status.Agent, got, want)
		}
	}
}
