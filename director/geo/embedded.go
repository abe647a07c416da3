package geo

import (
	"bytes"
	"compress/gzip"
	_ "embed" // the address-to-country database
	"encoding/binary"
	"fmt"
	"io"
	"net/netip"
	"sync"

	"github.com/oschwald/maxminddb-golang/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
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

// CountryOf returns a function that looks up the country cell of an address in the embedded database. It suits
// infrequent lookups: unlike [Default], it builds no tables, and so needs much less time and memory to start.
func CountryOf() (func(netip.Addr) core.CellID, error) {
	db, err := openDefault()
	if err != nil {
		return nil, fmt.Errorf("read the embedded GeoIP database: %w", err)
	}
	cells, err := readCentroids()
	if err != nil {
		return nil, err
	}
	countries := newRecordDecoder(newParts(cells, nil)).countries
	return func(a netip.Addr) core.CellID {
		var r record
		if db.Lookup(a.Unmap()).Decode(&r) != nil {
			return core.UnknownCell
		}
		return cells[countries[r.country()]].ID
	}, nil
}

var openDefault = sync.OnceValues(func() (*maxminddb.Reader, error) {
	data, err := inflate(countryDB)
	if err != nil {
		return nil, err
	}
	return maxminddb.OpenBytes(data)
})

// inflate unpacks a trusted gzip file, whose last four bytes give the size of its content.
func inflate(packed []byte) ([]byte, error) {
	zr, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	data := make([]byte, binary.LittleEndian.Uint32(packed[len(packed)-4:]))
	_, err = io.ReadFull(zr, data)
	return data, err
}
