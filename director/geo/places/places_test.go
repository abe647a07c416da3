package places

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestLookup(t *testing.T) {
	for _, c := range []struct {
		at   string
		want core.Location
		err  string
	}{
		{at: "aws/eu-west-1", want: core.Location{Lat: 53_349_800, Lon: -6_260_300}},
		{at: "53.35,-6.26", want: core.Location{Lat: 53_350_000, Lon: -6_260_000}},
		{at: "-90, 180", want: core.Location{Lat: -90_000_000, Lon: 180_000_000}},
		{at: "aws/eu-west-9", err: "unknown location"},
		{at: "", err: "unknown location"},
		{at: "ie", err: "unknown location"},
		{at: "91,0", err: "invalid coordinates"},
		{at: "nan,0", err: "invalid coordinates"},
		{at: "1,2,3", err: "invalid coordinates"},
		{at: ",", err: "invalid coordinates"},
	} {
		got, err := Lookup(c.at)
		if c.err == "" && (err != nil || got != c.want) || c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err)) {
			t.Errorf("Lookup(%q) = %v, %v; want %v, %q", c.at, got, err, c.want, c.err)
		}
	}
}

func TestTables(t *testing.T) {
	clouds, err := Clouds()
	if err != nil || len(clouds) != 141 {
		t.Fatalf("%d cloud regions, %v", len(clouds), err)
	}
	shape := regexp.MustCompile(`^(aws|azure|gcp|ibm)/[a-z0-9-]+$`)
	for i, p := range clouds {
		if !shape.MatchString(p.Code) || p.Name == "" || i > 0 && p.Code <= clouds[i-1].Code {
			t.Errorf("row %d: %+v", i, p)
		}
	}
	world, err := World()
	if err != nil || len(world) < 200 {
		t.Fatalf("%d countries, %v", len(world), err)
	}
	if at, err := Lookup("IE"); err != nil || at.Lat < 51e6 || at.Lat > 56e6 {
		t.Errorf("Ireland is at %v, %v", at, err)
	}
}

func TestBrokenTables(t *testing.T) {
	for rows, want := range map[string]string{
		"":                                     "table is empty",
		"code,place,lat\n":                     "wrong number of fields",
		"code,place,lat,lon\na/b,c,91,0\n":     "a/b",
		"code,place,lat,lon\na/b,c,x,0\n":      "invalid coordinates",
		"code,place,lat,lon\n\"a/b,c,91,0\n\n": "quote",
	} {
		if _, err := parsePlaces([]byte(rows)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", rows, err, want)
		}
	}
}

func TestLookupAcceptsShortNames(t *testing.T) {
	for short, code := range map[string]string{"eu-west-1": "aws/eu-west-1", "frankfurt": "aws/eu-central-1", "Munich": "48.14,11.58", "dusseldorf": "DE/Düsseldorf", "gb/birmingham": "52.48,-1.9"} {
		want, _ := Lookup(code)
		if got, err := Lookup(short); err != nil || got != want {
			t.Errorf("%s: got %v, %v, want %v", short, got, err, want)
		}
	}
	if _, err := Lookup("Valencia"); err == nil || !strings.Contains(err.Error(), "write ES/Valencia or VE/Valencia") {
		t.Errorf("the name of two distant cities: %v", err)
	}
}

func TestUnknownCityGetsASuggestion(t *testing.T) {
	for name, want := range map[string]string{
		"New York": "US/New York City", "us/new york": "US/New York City", "Tel Aviv Yafo": "IL/Tel Aviv", "Ho Chi Minh": "VN/Ho Chi Minh City",
		"St Louis": "US/St. Louis", "Muenich": "DE/Munich", "Cologne": "DE/Köln", "Bangalore": "IN/Bengaluru", "aws/eu-wset-1": "aws/eu-west-1",
	} {
		if _, err := Lookup(name); err == nil || !strings.Contains(err.Error(), "did you mean "+want+"?") {
			t.Errorf("%s: got %v, want the suggestion %s", name, err, want)
		}
	}
	for name := range otherNames {
		if _, err := Lookup(name); err == nil || !strings.Contains(plain(err.Error()), "did you mean "+otherNames[name]+"?") {
			t.Errorf("%s: got %v, want the suggestion %s", name, err, otherNames[name])
		}
	}
	for _, name := range []string{"aws/moon-1", "ZZ", "Middle of nowhere", ""} {
		if _, err := Lookup(name); err == nil || strings.Contains(err.Error(), "did you mean") {
			t.Errorf("%q: got %v, want no suggestion", name, err)
		}
	}
}

func TestEveryBuiltInCityIsALocation(t *testing.T) {
	cities, err := parsePlaces(cityRows)
	if err != nil || len(cities) < 1500 {
		t.Fatalf("%d cities, %v", len(cities), err)
	}
	countries, _ := geo.Countries()
	for _, country := range countries {
		for _, town := range country.Towns {
			if !slices.ContainsFunc(cities, func(p Place) bool { return latency.Distance(p.Location, town.At) < 2000 }) {
				t.Errorf("the town at %v in %s has no name", town.At, country.ID)
			}
		}
	}
}
