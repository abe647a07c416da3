package latency

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestContinents(t *testing.T) {
	for want, towns := range map[continent]map[string]core.Location{
		northAmerica:  {"Honolulu": at(21.3, -157.9), "Panama": at(9, -79.5), "Halifax": at(44.6, -63.6)},
		southAmerica:  {"Caracas": at(10.5, -66.9), "Quito": at(-0.2, -78.5), "Recife": at(-8, -34.9)},
		europe:        {"Reykjavik": at(64.1, -21.9), "Valletta": at(35.9, 14.5), "Novosibirsk": at(55, 82.9)},
		africa:        {"Dakar": at(14.7, -17.4), "Cairo": at(30, 31.2), "Port Louis": at(-20.2, 57.5)},
		southAsia:     {"Tel Aviv": at(32.1, 34.8), "Colombo": at(6.9, 79.9), "Dhaka": at(23.8, 90.4)},
		southeastAsia: {"Yangon": at(16.8, 96.2), "Jakarta": at(-6.2, 106.8), "Manila": at(14.6, 121)},
		eastAsia:      {"Hong Kong": at(22.3, 114.2), "Sapporo": at(43.1, 141.4)},
		oceania:       {"Darwin": at(-12.5, 130.8), "Port Moresby": at(-9.4, 147.2), "Papeete": at(-17.5, -149.6)},
	} {
		for name, place := range towns {
			if got := continentOf(place); got != want {
				t.Errorf("%s is on continent %d, want %d", name, got, want)
			}
		}
	}
}

// fit computes paces as total RTT over total distance. A prior of 20,000 km at worldPace keeps a few short paths
// from dominating.
func fit(places []Place, rtt map[[2]core.RegionID]core.Micros) (out [continents][]core.Micros) {
	const before = 20_000_000
	var took, metres [continents][continents]float64
	for _, a := range places {
		for _, b := range places {
			if is := rtt[[2]core.RegionID{a.ID, b.ID}]; is > 0 {
				x, y := continentOf(a.Location), continentOf(b.Location)
				took[max(x, y)][min(x, y)] += float64(is - fixedOverhead)
				metres[max(x, y)][min(x, y)] += float64(Distance(a.Location, b.Location))
			}
		}
	}
	for x := range out {
		for y := range x + 1 {
			out[x] = append(out[x], core.Micros(math.Round((took[x][y]*tenKm+float64(worldPace)*before)/(metres[x][y]+before))))
		}
	}
	return out
}

// TestContinentFactorsMatchFit also cross-validates the fit, holding out all regions within 500 km.
func TestContinentFactorsMatchFit(t *testing.T) {
	places, rtt := measured(t)
	if want := fit(places, rtt); !reflect.DeepEqual(paces, want) {
		t.Errorf("the fit is %v", want)
	}
	var wrong []float64
	var sum, squares, left float64
	for _, a := range places {
		blind := fit(slices.DeleteFunc(slices.Clone(places), func(p Place) bool { return Distance(a.Location, p.Location) < 500_000 }), rtt)
		for _, b := range places {
			if is := float64(rtt[[2]core.RegionID{a.ID, b.ID}]); is > 0 {
				x, y := continentOf(a.Location), continentOf(b.Location)
				by := is - float64(fixedOverhead) - float64(Distance(a.Location, b.Location))*float64(blind[max(x, y)][min(x, y)])/tenKm
				wrong, sum, squares, left = append(wrong, by/1000), sum+is, squares+is*is, left+by*by
			}
		}
	}
	slices.Sort(wrong)
	n := len(wrong)
	explained := 1 - left/(squares-sum*sum/float64(n))
	t.Logf("%d pairs: %.1f %% of the variance explained; wrong by %+.0f ms (p10), %+.0f ms (median), %+.0f ms (p90)", n, 100*explained, wrong[n/10], wrong[n/2], wrong[n*9/10])
	if explained < 0.88 {
		t.Error("the fit is worse than director/geo/README.md states")
	}
}
