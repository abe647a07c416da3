package geo

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/maxmind/mmdbwriter"
	"github.com/maxmind/mmdbwriter/mmdbtype"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func checkCells(t *testing.T, m *Map, want map[string]core.CellID) {
	t.Helper()
	for addr, cell := range want {
		if got := m.Cell(netip.MustParseAddr(addr)); got != cell {
			t.Errorf("%s is in %s, want %s", addr, got, cell)
		}
	}
}

func TestVendorSchemas(t *testing.T) {
	type (
		fields = mmdbtype.Map
		str    = mmdbtype.String
	)
	named := func(name string) fields { return fields{"names": fields{"en": str(name), "de": str("x")}} }
	nestedNames := func(state string) fields {
		r := town("US", "", 34, -118)
		r["subdivisions"] = mmdbtype.Slice{named(state)}
		return r
	}
	for _, c := range []struct {
		name, kind string
		record     fields
		want       core.CellID
	}{
		{"MaxMind", "GeoIP2-City", town("US", "CA", 34, -118), "US-CA"},
		{"DB-IP", "DBIP-City-Lite", nestedNames("California"), "US-California"},
		{"IP2Location", "IP2LITE-City", nestedNames("California"), "US-California"},
		{"IP2Location without a state", "GeoLite2-City", nestedNames("-"), "US"},
		{"a state at 0, 0", "GeoLite2-City", town("US", "CA", 0, 0), "US"},
		{"IPinfo Lite", "ipinfo lite", fields{"country": str("United States"), "country_code": str("US")}, "US"},
		{"IPinfo Core", "ipinfo core", fields{
			"country": str("United States"), "country_code": str("US"), "region": str("California"), "region_code": str("CA"),
			"latitude": mmdbtype.Float64(34), "longitude": mmdbtype.Float64(-118),
		}, "US-CA"},
		{"IPinfo with strings", "ipinfo location", fields{"country": str("US"), "region": str("New Mexico"), "latitude": str("35.1"), "longitude": str("-106.6")}, "US-New-Mexico"},
		{"IPinfo with lng", "ipinfo location", fields{"country": str("US"), "region": str("California"), "lat": str("34"), "lng": str("-118")}, "US-California"},
		{"IPinfo without coordinates", "ipinfo location", fields{"country": str("US"), "region": str("California"), "lat": str(""), "lng": str("")}, "US"},
	} {
		for _, network := range []string{"11.0.0.0/16", "2a00::/32"} { // each family alone
			t.Run(c.name+" "+network, func(t *testing.T) {
				m, err := Open(makeDB(t, mmdbwriter.Options{DatabaseType: c.kind}, entry{network, c.record}))
				if err != nil {
					t.Fatal(err)
				}
				checkCells(t, m, map[string]core.CellID{netip.MustParsePrefix(network).Addr().String(): c.want})
			})
		}
	}
}

func TestMergePrefersEarlierFilesAndFallsBack(t *testing.T) {
	v4Only := flatType
	v4Only.IPVersion, v4Only.DatabaseType = 4, "first"
	m, err := Merge([]File{
		{"v4", makeDB(t, v4Only, entry{"11.0.0.0/16", flatTown("US", "CA", 34, -118)}, entry{"81.2.69.0/24", flat("EU")})},
		{"both", makeDB(t, cityType, entry{"11.0.0.0/15", nested("MX")}, entry{"2600:1::/32", town("US", "CA", 34, -118)})},
	})
	if err != nil {
		t.Fatal(err)
	}
	checkCells(t, m, map[string]core.CellID{
		"11.0.0.1": "US-CA", "2600:1::1": "US-CA", "11.1.0.1": "MX", "81.2.69.1": "GB", "2003::1": "DE", "8.8.8.8": "US",
	})
	for addr, kind := range map[string]string{"11.0.0.1": "first", "11.1.0.1": "GeoLite2-City", "2003::1": embedded(t).Kind()} {
		if got := m.Source(netip.MustParseAddr(addr)); !strings.HasPrefix(got, "database "+kind+" of ") {
			t.Errorf("%s is located by %s, want %s", addr, got, kind)
		}
	}
	if got, want := m.Databases()[0], (Database{"first", builtAt, true, false}); !reflect.DeepEqual(got, want) {
		t.Errorf("the first database is %+v, want %+v", got, want)
	}
	cells := m.Cells()
	weight := func(id core.CellID) int64 {
		return cells[slices.IndexFunc(cells, func(c core.Cell) bool { return c.ID == id })].Weight
	}
	if weight("US-CA") == 0 || weight("US-CA") > weight("US")/1000 {
		t.Errorf("one /16 has %d people and the rest of the country %d", weight("US-CA"), weight("US"))
	}
	if _, err := Merge([]File{{"broken.mmdb", []byte("x")}}); err == nil || !strings.Contains(err.Error(), "broken.mmdb") {
		t.Errorf("an invalid file gives %v", err)
	}
}

func TestNonRoutableAddressesNeedAnOverride(t *testing.T) {
	opts := flatType
	opts.DisableIPv4Aliasing = true
	m, err := Merge([]File{{"all", makeDB(t, opts, entry{"::/0", flat("NZ")})}})
	if err != nil {
		t.Fatal(err)
	}
	for _, addr := range []string{"10.1.0.1", "100.64.0.1", "127.0.0.1", "169.254.252.1", "172.31.0.1", "192.168.1.1", "255.0.0.1", "::1", "fd00::1", "fe80::1"} {
		checkCells(t, m, map[string]core.CellID{addr: core.UnknownCell})
	}
	if m, err = m.WithOverrides([]Override{{Prefix: netip.MustParsePrefix("10.1.0.0/16"), Country: "DE"}}); err != nil {
		t.Fatal(err)
	}
	checkCells(t, m, map[string]core.CellID{"10.1.0.1": "DE", "10.2.0.1": core.UnknownCell, "172.32.0.1": "NZ", "2001:200::1": "NZ"})
}

func TestFirstLocatedNetworkDecidesASplitPrefix(t *testing.T) {
	m, err := Open(makeDB(t, flatType, entry{"11.0.0.56/29", flat("SE")}, entry{"11.0.0.128/25", flat("GB")}, entry{"2a00:0:0:5::/64", flat("FR")}))
	if err != nil {
		t.Fatal(err)
	}
	checkPlaces(t, m, []place{{"11.0.0.200", "SE", "11.0.0.0/24"}, {"11.0.1.1", "unknown", "11.0.1.0/24"}, {"2a00::1", "FR", "2a00::/48"}})
}
