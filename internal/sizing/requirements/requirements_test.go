package requirements

import (
	"fmt"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

var noon = time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)

// unlikeFleet has a model in three regions, of which only us has its adapter, its second version and its large context.
func unlikeFleet() Fleet {
	small := listing.Model{Name: "m", Versions: []int64{1}, Contexts: []int64{8000}}
	large := listing.Model{Name: "m", Versions: []int64{1, 2}, Contexts: []int64{64000}}
	var sources names.Sources
	var reports []core.Report
	add := func(region core.RegionID, geographies []string, models ...listing.Model) {
		sources.Agents = append(sources.Agents, names.Source{Region: region, Listing: &listing.Listing{Models: models}, Described: true})
		reports = append(reports, core.Report{Heard: noon, Status: &core.Status{Agent: core.AgentID(region), Region: region, Geographies: geographies}})
	}
	add("de", []string{"eu", "germany"}, small)
	add("fr", []string{"eu"}, small)
	add("us", nil, listing.Model{Name: "legal", Base: "m"}, large)
	return Fleet{names.Build(sources, noon), core.NewSnapshot(reports)}
}

func TestLocate(t *testing.T) {
	for want, r := range map[string]Row{
		"m [de fr us]":            {Need: Need{Version: 1}, Longest: 8000},
		"legal [us]":              {Need: Need{Adapter: "legal"}},
		"gone []":                 {Need: Need{Adapter: "gone"}},
		"m@v2 [us]":               {Need: Need{Version: 2}},
		"m@long [us]":             {Longest: 8001},
		"m@eu [de fr]":            {Need: Need{Residency: "eu"}},
		"m@germany [de]":          {Need: Need{Residency: "germany"}},
		"m@eu@keys-in-fr+us [fr]": {Need: Need{Residency: "eu", Only: "fr,us"}},
	} {
		r.Model = "m"
		if u := unlikeFleet().Locate(&r); fmt.Sprint(u.Name, " ", u.Regions) != want {
			t.Errorf("got %+v, want %s", u, want)
		}
	}
	var uneven []string
	for _, u := range unlikeFleet().Uneven() {
		uneven = append(uneven, fmt.Sprint(u.Model, "/", u.Name, u.Regions))
	}
	if got := fmt.Sprint(uneven); got != "[m/legal[us] m/m[us] m/m[de] m/m[fr]]" {
		t.Errorf("uneven: %s", got)
	}
}

func TestGeographyHasItsOwnPeak(t *testing.T) {
	eu := Row{Need: Need{Model: "m", Residency: "eu"}}
	got := unlikeFleet().Of("m", []Row{eu}, []Minute{{1, Mix{eu.ID(): 0.25}}, {0.5, Mix{eu.ID(): 1}}})
	if len(got) != 2 || got[0].Share != 0.75 || got[1].Share != 0.5 {
		t.Errorf("got %+v", got)
	}
}

func TestOneRequestIsRemembered(t *testing.T) {
	var tally Tally
	var history History
	rare := Need{Model: "m", Version: 2}
	tally.Add(noon, &rare, 10, 1)
	tally.Add(noon, &Need{Model: "m"}, 10, 3)
	history.Merge(noon, time.Time{}, tally.List(noon, time.Hour))
	if mix := MixOf(history.ByModel(noon)["m"]); len(mix) != 1 || mix[rare.ID()] != 0.25 {
		t.Errorf("got the mix %v", mix)
	}
	later := noon.AddDate(0, 0, 6)
	history.Merge(later, noon, tally.List(later, time.Hour))
	if rows := history.ByModel(noon)["m"]; len(rows) != 2 || len(MixOf(rows)) != 0 || len(tally.rows) != 0 || len(history.ByModel(later)) != 0 {
		t.Errorf("six days later: %+v", rows)
	}
}

func TestMadeUpGeographiesDoNotHideAnAdapter(t *testing.T) {
	var tally Tally
	for i := range maxRows {
		tally.Add(noon, &Need{Model: "m", Residency: core.Residency(fmt.Sprint("eu,x", i))}, 1, 1)
	}
	tally.Add(noon, &Need{Model: "other", Adapter: "legal"}, 1, 1)
	var history History
	history.Merge(noon, noon, tally.List(noon, time.Hour))
	if len(history.Rows) > maxBoundRows+1 || len(history.ByModel(noon)["other"]) != 1 || history.Gap.IsZero() {
		t.Errorf("%d rows, and a gap at %s", len(history.Rows), history.Gap)
	}
}

func TestLongRequestCountsOnlyForItsDay(t *testing.T) {
	var tally Tally
	var history History
	need := &Need{Model: "m"}
	tally.Add(noon, need, 60_000, 1)
	for now := noon; now.Before(noon.AddDate(0, 0, 5)); now = now.Add(10 * time.Minute) {
		tally.Add(now, need, 500, 1)
		if now.Minute() == 50 {
			history.Merge(now, noon, tally.List(now, time.Hour))
		}
	}
	for days, want := range []int64{60_000, 500} {
		if got := history.ByModel(noon.AddDate(0, 0, days))["m"][0].Longest; got != want {
			t.Errorf("from day %d on, the longest request has %d tokens, want %d", days, got, want)
		}
	}
	if kept := history.Rows[0].Longer; len(kept) != 1 {
		t.Errorf("kept %v", kept)
	}
}
