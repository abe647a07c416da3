package geo

import (
	"bytes"
	"compress/gzip"
	_ "embed" // the address-to-country database
	"fmt"
	"io"
	"net/netip"
	"sync"

	"github.com/rhumb-lb/rhumb/regions"
)

//go:generate go run ./internal/gen

//go:embed data/country.mmdb.gz
var countryDB []byte

var readDefault = sync.OnceValues(func() (*Map, error) {
	data, err := inflate(countryDB)
	if err != nil {
		return nil, fmt.Errorf("unpack the embedded GeoIP database: %w", err)
	}
	m, err := Open(data)
	if err != nil {
		return nil, fmt.Errorf("read the embedded GeoIP database: %w", err)
	}
	return m, nil
})

// Default returns the shared embedded map. The first call unpacks it, which takes a few hundred milliseconds.
func Default() (*Map, error) { return readDefault() }

// CountryOf returns a function that looks up cells in the [Default] map.
func CountryOf() (func(netip.Addr) regions.CellID, error) {
	m, err := Default()
	if err != nil {
		return nil, err
	}
	return func(a netip.Addr) regions.CellID { return m.Locate(a).Cell }, nil
}

func inflate(packed []byte) ([]byte, error) {
	zr, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(zr)
}
