package regions_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

func TestRequestedResidency(t *testing.T) {
	for _, c := range []struct {
		header []string
		query  string
		want   regions.Residency
		bad    bool
	}{
		{query: "a=b&rhumb_geography_x=eu"},
		{header: []string{" EU , ch"}, want: "eu,ch"},
		{header: []string{"eu", "de", "eu"}, want: "eu;de"},
		{header: []string{"eu"}, query: "x=1&rhumb_geography=eu%3Bde%2Cfr", want: "eu;de,fr"},
		{query: "rhumb_geography=eu;de", want: "eu;de"},
		{header: []string{""}, bad: true},
		{header: []string{"eu,"}, bad: true},
		{header: []string{"e u"}, bad: true},
		{header: []string{"a,b,c,d,e,f,g,h,i"}, bad: true},
		{query: "rhumb_geography", bad: true},
		{query: "rhumb_geography=%zz", bad: true},
	} {
		if got, err := regions.RequestedResidency(c.header, c.query); got != c.want || (err != nil) != c.bad {
			t.Errorf("%q, %q: got %q, %v; want %q", c.header, c.query, got, err, c.want)
		}
	}
}

func TestResidencyAllows(t *testing.T) {
	for residency, want := range map[regions.Residency]bool{"": true, "eu": true, "us,eu": true, "eu;de": true, "eu;fr": false, "e": false, ";": false} {
		if got := residency.Allows([]string{"de", "eu"}); got != want {
			t.Errorf("%q: got %v", string(residency), got)
		}
	}
}

// FuzzRequestedResidency checks that whatever a request sends can only narrow a restriction, and survives forwarding.
func FuzzRequestedResidency(f *testing.F) {
	f.Add("eu,us;de", "rhumb_geography=us", "de,eu,us")
	f.Add("us", "", "us")
	f.Fuzz(func(t *testing.T, header, query, labels string) {
		asked, err := regions.RequestedResidency([]string{header}, query)
		if err != nil {
			return
		}
		const key regions.Residency = "eu,ch"
		region := strings.Split(labels, ",")
		if got, want := key.And(asked).Allows(region), key.Allows(region) && asked.Allows(region); got != want {
			t.Errorf("%q at %q: got %v", string(asked), region, got)
		}
		if again, err := regions.RequestedResidency([]string{string(asked)}, ""); again != asked || err != nil {
			t.Errorf("%q became %q, %v", string(asked), string(again), err)
		}
	})
}

func TestRegionHasOnlyTheGeographiesOfAllItsLiveAgents(t *testing.T) {
	now := time.Unix(1000, 0)
	report := func(agent regions.AgentID, age time.Duration, labels ...string) regions.Report {
		return regions.Report{Heard: now.Add(-age), Status: &regions.Status{Agent: agent, Region: "r", Geographies: labels}}
	}
	first := report("r/a", 0, "de", "eu")
	for want, second := range map[string]regions.Report{
		"":      report("r/earlier-release", time.Second),
		"eu":    report("r/b", time.Second, "eu"),
		"de,eu": report("r/gone", time.Minute),
	} {
		if got := strings.Join(regions.NewSnapshot([]regions.Report{first, second}).Region("r").Geographies, ","); got != want {
			t.Errorf("with %s: got %q, want %q", second.Status.Agent, got, want)
		}
	}
}
