package main

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/regions"
)

// smallest is the least part of its country's people that a town is listed with, in thousandths: Honolulu is, and the United
// States have some thirty.
const smallest = 3

// towns is the table of where the people of wide countries live, as CSV. From the largest down, each city counts
// with the first town that is within [regions.TownRadius], or is one. Countries of one town are left out.
func towns(all map[string][]city) []byte {
	var out bytes.Buffer
	fmt.Fprintf(&out, "# Where the people of wide countries live, made from %s (see NOTICE.md).\n", cities.pkg)
	fmt.Fprintln(&out, "code,lat_microdeg,lon_microdeg,permille")
	for _, code := range slices.Sorted(maps.Keys(all)) {
		var found []city
		var people int64
		for _, c := range slices.SortedStableFunc(slices.Values(all[code]), func(a, b city) int { return cmp.Compare(b.population, a.population) }) {
			people += c.population
			if i := slices.IndexFunc(found, func(t city) bool { return latency.Distance(t.at(), c.at()) <= regions.TownRadius }); i >= 0 {
				found[i].population += c.population
			} else {
				found = append(found, c)
			}
		}
		share := func(t city) int64 { return t.population * int64(regions.Whole) / max(1, people) }
		if found = slices.DeleteFunc(found, func(t city) bool { return share(t) < smallest }); len(found) < 2 {
			continue
		}
		for _, t := range found {
			fmt.Fprintf(&out, "%s,%d,%d,%d\n", code, t.at().Lat, t.at().Lon, share(t))
		}
	}
	return out.Bytes()
}

func (c city) at() regions.Location {
	return regions.Location{Lat: int32(c.lat * 10), Lon: int32(c.lon * 10)}
}
