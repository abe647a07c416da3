package policy

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/internal/core"
)

var all = []Policy{
	{Name: "near", Kind: Latency, To: []Choice{{Region: "eu"}, {Region: "us"}, {Region: "ap"}}},
	{Name: "biased", Kind: Geoproximity, To: []Choice{{Region: "eu", Bias: 80}, {Region: "us"}, {Region: "ap", Bias: -50}}},
	{Name: "dear", Kind: Latency, To: []Choice{{Region: "eu"}, {Region: "us", Price: 80_000}, {Region: "ap"}}},
	{Name: "warm", Kind: Failover, Standby: 10_000, To: []Choice{{Region: "ap"}, {Policy: "thirds"}, {Region: "us"}}},
	{Name: "thirds", Kind: Weighted, To: []Choice{{Region: "eu", Weight: 2}, {Region: "us", Weight: 1}, {Region: "ap"}}},
	{Name: "order", Kind: Failover, To: []Choice{{Region: "ap"}, {Region: "us"}, {Region: "eu"}}},
	{Name: "world", Kind: Geo, To: []Choice{
		{Places: []string{"europe"}, Region: "eu"},
		{Places: []string{"US-CA", "asia", "office"}, Region: "ap"},
		{Places: []string{"US"}, Policy: "thirds"},
		{Region: "us"},
	}},
	{Name: "cities", Kind: Geo, To: []Choice{{Places: []string{"GB"}, Region: "eu"}, {Places: []string{"GB-ENG"}, Region: "us"}, {Places: []string{"GB-LND"}, Region: "ap"}}},
	{Name: "nested", Kind: Failover, To: []Choice{{Policy: "world"}, {Region: "ap"}}},
	{Name: "halves", Kind: Weighted, To: []Choice{{Policy: "near"}, {Region: "ap"}}},
	{Name: "loop", Kind: Failover, To: []Choice{{Region: "eu"}, {Policy: "back"}}},
	{Name: "back", Kind: Latency, To: []Choice{{Policy: "loop"}}},
	{Name: "empty", Kind: Latency, To: nil},
	{Name: "lost", Kind: Failover, To: []Choice{{Policy: "nobody"}}},
}

// TestChoose checks each rank's regions and shares in percent. From the United States it is 20 ms to us, 90 to eu
// and 120 to ap.
func TestChoose(t *testing.T) {
	far := map[core.RegionID]core.Micros{"eu": 90_000, "us": 20_000, "ap": 120_000}
	for _, tt := range []struct {
		policy string
		cell   core.CellID
		gone   string
		want   string
	}{
		{"near", "US", "", "eu 0 us 100 ap 0"},
		{"near", "US", "us", "eu 100 ap 0"},
		{"biased", "US", "", "eu 100 us 0 ap 0"}, // 18 ms, 20 and 240
		{"dear", "US", "", "eu 100 us 0 ap 0"},   // 90 ms, 100 and 120
		{"warm", "US", "", "ap 98 (eu 0) (us 1), eu 65 us 33"},
		{"thirds", "US", "", "eu 66 us 33, ap 100"},
		{"thirds", "US", "eu", "us 100, ap 100"},
		{"thirds", "US", "eu us", "ap 100"},
		{"order", "US", "", "ap 100, us 100, eu 100"},
		{"order", "US", "ap", "us 100, eu 100"},
		{"world", "GB", "", "eu 100, us 100"},
		{"world", "US-CA", "", "ap 100, eu 66 us 33"},
		{"world", "US-CA@eu", "", "ap 100, eu 66 us 33"}, // relocation does not affect geo policies
		{"world", "US-NY", "", "eu 66 us 33, ap 100"},
		{"world", "US-NY", "eu us ap", ""},
		{"world", "office", "", "ap 100, us 100"},
		{"world", "203.0.113.0/24", "", "us 100"},
		{"world", "unknown", "", "us 100"},
		{"cities", "GB-ENG/LND", "", "ap 100, us 100, eu 100"},
		{"cities", "GB-ENG", "", "us 100, eu 100"},
		{"cities", "GB", "", "eu 100"},
		{"nested", "GB", "", "eu 100, us 100, ap 100"},
		{"halves", "US", "", "eu 0 us 50 ap 50"},
		{"halves", "US", "us", "eu 50 ap 50"},
	} {
		tree, err := Build(all, tt.policy)
		if err != nil {
			t.Fatal(err)
		}
		gone := strings.Fields(tt.gone)
		ask := &Asker{
			Cell: tt.cell, Left: func(r core.RegionID) bool { return !slices.Contains(gone, string(r)) },
			Away: func(r core.RegionID) core.Micros { return far[r] },
		}
		var got []string
		for {
			var group []string
			for _, p := range tree.Choose(ask) {
				if p.Standby {
					group = append(group, fmt.Sprintf("(%s %d)", p.Region, p.Share/10_000))
					continue
				}
				group = append(group, fmt.Sprintf("%s %d", p.Region, p.Share/10_000))
				gone = append(gone, string(p.Region))
			}
			if group == nil {
				break
			}
			got = append(got, strings.Join(group, " "))
		}
		if s := strings.Join(got, ", "); s != tt.want {
			t.Errorf("%s for %s without %q: %s, want %s", tt.policy, tt.cell, tt.gone, s, tt.want)
		}
	}
}

func TestBadPolicies(t *testing.T) {
	wide := []Policy{{Name: "0", Kind: Latency, To: []Choice{{Region: "eu"}}}}
	for i := range 20 {
		below := Choice{Policy: fmt.Sprint(i)}
		wide = append(wide, Policy{Name: fmt.Sprint(i + 1), Kind: Latency, To: []Choice{below, below}})
	}
	for _, tt := range []struct {
		in   []Policy
		name string
		want string
	}{
		{all, "nobody", `there is no policy "nobody"`}, {all, "lost", `there is no policy "nobody"`},
		{all, "loop", `policy "loop" refers back to itself`}, {all, "empty", "has no choices"},
		{wide, "20", "more than 1000 choices"},
	} {
		if err := Check(tt.in, tt.name); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %s", tt.name, err, tt.want)
		}
	}
	for _, tt := range []struct {
		kind   Kind
		choice Choice
		want   string
	}{
		{Latency, Choice{Region: "eu"}, ""}, {Weighted, Choice{Policy: "near", Weight: 1000}, ""},
		{Latency, Choice{}, "either"}, {Latency, Choice{Region: "eu", Policy: "near"}, "either"},
		{Latency, Choice{Region: "eu", Weight: 1}, "weighted"}, {Weighted, Choice{Region: "eu", Weight: -1}, "0 and 1000"},
		{Weighted, Choice{Region: "eu", Bias: 1}, "geoproximity"}, {Geoproximity, Choice{Region: "eu", Bias: 100}, "-99 and 99"},
		{Latency, Choice{Region: "eu", Price: 40_000}, ""}, {Geoproximity, Choice{Region: "eu", Price: -1}, "0 and 1s"},
		{Failover, Choice{Region: "eu", Price: 1}, "latency or geoproximity"},
		{Failover, Choice{Region: "eu", Places: []string{"US"}}, "geo"},
	} {
		if err := tt.choice.Check(tt.kind); (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s %+v: %v, want %s", tt.kind, tt.choice, err, tt.want)
		}
	}
}

// TestContinents: each country that a client can be in is on one continent.
func TestContinents(t *testing.T) {
	countries, err := geo.Countries()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range countries {
		if continentOf[string(c.ID)] == "" {
			t.Errorf("%s is on no continent", c.ID)
		}
	}
	sum := 0
	for _, codes := range continents {
		sum += len(strings.Fields(codes))
	}
	if sum != len(continentOf) {
		t.Errorf("%d countries, %d of them twice", sum, sum-len(continentOf))
	}
	for place, want := range map[string]bool{"US-CA": true, "US": true, "asia": true, "office": true, "us": false, "Asia": false, "XX-CA": false} {
		if got := Place(place, func(s string) bool { return s == "office" }) == nil; got != want {
			t.Errorf("%s is a place: %v", place, got)
		}
	}
}
