package main

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// minTownShare is the smallest share of a country's population listed as a town, in thousandths. With this value the
// United States has about thirty towns, including Honolulu.
const minTownShare = 3

// largeCity is the population from which a city can be named as a location.
const largeCity = 300_000

// townsOf returns a country's population centres, with their shares of its people in place of their populations. In descending
// size, each city joins the first town within [core.TownRadius] or starts a new one.
func townsOf(cities []city) (found []city) {
	var people int64
	for _, c := range largestFirst(cities) {
		people += c.population
		if i := slices.IndexFunc(found, func(t city) bool { return latency.Distance(t.at(), c.at()) <= core.TownRadius }); i >= 0 {
			found[i].population += c.population
		} else {
			found = append(found, c)
		}
	}
	for i := range found {
		found[i].population = found[i].population * int64(core.Whole) / max(1, people)
	}
	return slices.DeleteFunc(found, func(t city) bool { return t.population < minTownShare })
}

func largestFirst(cities []city) []city {
	return slices.SortedStableFunc(slices.Values(cities), func(a, b city) int { return cmp.Compare(b.population, a.population) })
}

// towns returns the population centres of large countries as CSV. Countries with one town are omitted.
func towns(all map[string][]city) []byte {
	var out bytes.Buffer
	fmt.Fprintf(&out, "# Where the people of wide countries live, made from %s (see NOTICE.md).\n", cities.pkg)
	fmt.Fprintln(&out, "code,lat_microdeg,lon_microdeg,permille")
	for _, code := range slices.Sorted(maps.Keys(all)) {
		if found := townsOf(all[code]); len(found) > 1 {
			for _, t := range found {
				fmt.Fprintf(&out, "%s,%d,%d,%d\n", code, t.at().Lat, t.at().Lon, t.population)
			}
		}
	}
	return out.Bytes()
}

// namedCities returns the large cities, capitals and towns as CSV. Of a country's cities with one name, only the largest is listed.
func namedCities(all map[string][]city) []byte {
	var out bytes.Buffer
	fmt.Fprintf(&out, "# Cities that can be named as locations, made from %s (see ../../data/NOTICE.md).\n", cities.pkg)
	fmt.Fprintln(&out, "code,place,lat,lon")
	for _, code := range slices.Sorted(maps.Keys(all)) {
		centres, listed := townsOf(all[code]), map[string]bool{}
		for _, c := range largestFirst(all[code]) {
			isTown := slices.ContainsFunc(centres, func(t city) bool { return t.at() == c.at() })
			if name, _, _ := strings.Cut(c.name, ","); (c.population >= largeCity || c.feature == "PPLC" || isTown) && !listed[name] {
				listed[name] = true
				fmt.Fprintf(&out, "%s/%s,,%.2f,%.2f\n", code, name, float64(c.lat)/1e5, float64(c.lon)/1e5)
			}
		}
	}
	return out.Bytes()
}

func (c city) at() core.Location {
	return core.Location{Lat: int32(c.lat * 10), Lon: int32(c.lon * 10)}
}
