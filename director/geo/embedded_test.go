package geo

import (
	"net/netip"
	"testing"
)

func TestCountryOfAgreesWithTheDefaultMap(t *testing.T) {
	m, err := Default()
	if err != nil {
		t.Fatal(err)
	}
	country, err := CountryOf()
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"8.8.8.0", "193.0.14.0", "::ffff:202.12.27.0", "2a00:1450:4001::", "10.0.0.0", "127.0.0.0", "fd00::"} {
		if a := netip.MustParseAddr(text); country(a) != m.Cell(a) {
			t.Errorf("%s is in %q, want %q", a, country(a), m.Cell(a))
		}
	}
}
