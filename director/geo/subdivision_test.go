package geo

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/maxmind/mmdbwriter"
	"github.com/maxmind/mmdbwriter/mmdbtype"

	"github.com/rhumb-lb/rhumb/internal/core"
)

var cityType = mmdbwriter.Options{
	DatabaseType: "GeoLite2-City", RecordSize: 28,
	Description: map[string]string{"en": "test"}, Languages: []string{"en"},
}

// town and flatTown are a network's record in the two forms.
func town(country, state string, lat, lon float64) mmdbtype.Map {
	r := nested(country)
	r["location"] = mmdbtype.Map{"latitude": mmdbtype.Float64(lat), "longitude": mmdbtype.Float64(lon)}
	if state != "" {
		r["subdivisions"] = mmdbtype.Slice{mmdbtype.Map{"iso_code": mmdbtype.String(state)}, mmdbtype.Map{"iso_code": mmdbtype.String("031")}}
	}
	return r
}

func flatTown(country, state string, lat, lon float64) mmdbtype.Map {
	r := flat(country)
	r["latitude"], r["longitude"] = mmdbtype.Float32(lat), mmdbtype.Float32(lon)
	if state != "" {
		r["state1"] = mmdbtype.String(state)
	}
	return r
}

// TestDistantSubdivisions checks that only distant subdivisions become cells.
func TestDistantSubdivisions(t *testing.T) {
	for _, form := range []struct {
		name   string
		opts   mmdbwriter.Options
		record func(string, string, float64, float64) mmdbtype.Map
	}{{"MaxMind", cityType, town}, {"flat", flatType, flatTown}} {
		t.Run(form.name, func(t *testing.T) {
			m, err := Open(makeDB(t, form.opts,
				entry{"11.0.0.0/8", form.record("US", "", 37.751, -97.822)}, // the country's default coordinates
				entry{"11.1.0.0/16", form.record("US", "CA", 34, -118)},
				entry{"11.2.0.0/17", form.record("US", "CA", 38, -122)},
				entry{"11.3.0.0/16", form.record("US", "NY", 40.7, -74)},
				entry{"12.0.0.0/8", form.record("GB", "ENG", 51.5, -0.1)},
				entry{"13.0.0.0/16", form.record("FJ", "E", -16.8, -179.9)}, // beyond the date line
				entry{"2a00::/16", form.record("US", "CA", 34, -118)},
			))
			if err != nil {
				t.Fatal(err)
			}
			checkPlaces(t, m, []place{
				{"11.1.2.3", "US-CA", "11.1.0.0/16"}, {"11.2.0.1", "US-CA", "11.2.0.0/17"}, {"11.3.0.1", "US-NY", "11.3.0.0/16"},
				{"11.200.0.1", "US", "11.128.0.0/9"}, {"12.1.1.1", "GB", "12.0.0.0/8"}, {"13.0.1.1", "FJ", "13.0.0.0/16"},
				{"2a00::1", "US-CA", "2a00::/20"},
			})
			cells := m.Cells()
			find := func(id core.CellID) core.Cell {
				i := slices.IndexFunc(cells, func(c core.Cell) bool { return c.ID == id })
				return cells[max(0, i)]
			}
			// Two thirds of California's addresses are in the south.
			if at := find("US-CA").Location; at.Lat/10_000 != 3533 || at.Lon/10_000 != -11933 {
				t.Errorf("California is at %v", at)
			}
			embedded, err := Countries()
			if err != nil {
				t.Fatal(err)
			}
			people := embedded[slices.IndexFunc(embedded, func(c core.Cell) bool { return c.ID == "US" })].Weight
			if got := find("US").Weight + find("US-CA").Weight + find("US-NY").Weight; got != people {
				t.Errorf("%d people live in the United States and its states, want %d", got, people)
			}
			if ca, ny := find("US-CA").Weight, find("US-NY").Weight; ca*2/3 < ny-1 || ca*2/3 > ny+1 {
				t.Errorf("%d people with three halves of the addresses of %d", ca, ny)
			}

			with, err := m.WithOverrides([]Override{{Prefix: netip.MustParsePrefix("198.51.100.0/24"), Cell: "US-CA"}})
			if err != nil {
				t.Fatal(err)
			}
			checkPlaces(t, with, []place{{"198.51.100.1", "US-CA", "198.51.100.0/24"}, {"11.3.0.1", "US-NY", "11.3.0.0/16"}})
		})
	}
}

// TestRequestedSubdivisions checks that nearby subdivisions become cells only on request, including nested ones, and that
// unknown ones do not.
func TestRequestedSubdivisions(t *testing.T) {
	london := town("GB", "ENG", 51.5, -0.1)
	london["subdivisions"] = mmdbtype.Slice{mmdbtype.Map{"iso_code": mmdbtype.String("ENG")}, mmdbtype.Map{"iso_code": mmdbtype.String("LND")}}
	data := makeDB(t, cityType,
		entry{"11.0.0.0/16", town("DE", "BY", 49.5, 11.1)}, entry{"11.1.0.0/16", town("DE", "HE", 50.1, 8.7)},
		entry{"12.0.0.0/16", london}, entry{"12.1.0.0/16", town("GB", "ENG", 52.5, -1.9)}, entry{"2a00::/32", town("GB", "SCT", 55.9, -3.2)},
	)
	for _, c := range []struct {
		wanted []core.CellID
		want   []place
	}{
		{nil, []place{{"11.0.0.1", "DE", "11.0.0.0/15"}, {"12.0.0.1", "GB", "12.0.0.0/15"}, {"2a00::1", "GB-SCT", "2a00::/32"}}},
		{[]core.CellID{"DE-BY", "GB-LND", "GB-SCT", "DE-ATLANTIS"}, []place{
			{"11.0.0.1", "DE-BY", "11.0.0.0/16"}, {"11.1.0.1", "DE", "11.1.0.0/16"},
			{"12.0.0.1", "GB-ENG/LND", "12.0.0.0/16"}, {"12.1.0.1", "GB", "12.1.0.0/16"}, {"2a00::1", "GB-SCT", "2a00::/32"},
		}},
		{[]core.CellID{"GB-ENG"}, []place{{"12.0.0.1", "GB-ENG", "12.0.0.0/15"}}},
	} {
		m, err := Open(data, c.wanted...)
		if err != nil {
			t.Fatal(err)
		}
		checkPlaces(t, m, c.want)
		if got := fmt.Sprint(m.Parts()); got != "[DE-031 DE-BY DE-HE GB-031 GB-ENG GB-LND GB-SCT]" {
			t.Errorf("subdivisions = %s", got)
		}
	}
}

// TestSubdivisionLimit checks that subdivisions beyond the index limit fall back to their country.
func TestSubdivisionLimit(t *testing.T) {
	cells, err := centroids()
	if err != nil {
		t.Fatal(err)
	}
	p := newParts(cells, nil)
	for i := range 1 << 17 {
		if n := p.number(subdivisionKey{1, fmt.Sprint(i), ""}); i > 1<<16 && n != 1 {
			t.Fatalf("part %d is number %d", i, n)
		}
	}
	if _, to := p.buildCells(emptyTable(4)); len(to) != 1<<16 {
		t.Errorf("%d numbers", len(to))
	}
}
