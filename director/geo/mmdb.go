package geo

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/oschwald/geoip2-golang/v2"
	"github.com/oschwald/maxminddb-golang/v2"

	"github.com/rhumb-lb/rhumb/regions"
)

// record holds the decoded fields of a network. Flat databases use country_code, MaxMind's use country.
// registered_country is ignored: for anycast and satellite networks it does not locate the client.
//
// Coordinates are used only with a subdivision. Without one, city databases give an arbitrary point in the middle
// of the country.
type record struct {
	Code    string `maxminddb:"country_code"`
	Country struct {
		Code string `maxminddb:"iso_code"`
	} `maxminddb:"country"`

	State  string   `maxminddb:"state1"`
	County string   `maxminddb:"state2"`
	Lat    *float64 `maxminddb:"latitude"`
	Lon    *float64 `maxminddb:"longitude"`

	Subdivisions []struct {
		Code string `maxminddb:"iso_code"`
	} `maxminddb:"subdivisions"`
	Location struct {
		Lat *float64 `maxminddb:"latitude"`
		Lon *float64 `maxminddb:"longitude"`
	} `maxminddb:"location"`
}

// country returns the upper-case country code, or "".
func (r *record) country() string { return strings.ToUpper(cmp.Or(r.Code, r.Country.Code)) }

// subdivision returns the state, county and coordinates. state is empty if the state name or the
// coordinates are missing.
func (r *record) subdivision() (state, county string, at regions.Location) {
	state, county, lat, lon := r.State, r.County, r.Lat, r.Lon
	if n := len(r.Subdivisions); n > 0 {
		state, county, lat, lon = r.Subdivisions[0].Code, r.Subdivisions[n-1].Code, r.Location.Lat, r.Location.Lon
		if n == 1 {
			county = ""
		}
	}
	if lat == nil || lon == nil || !(math.Abs(*lat) <= 90) || !(math.Abs(*lon) <= 180) {
		return "", "", at
	}
	return state, county, regions.Location{Lat: int32(*lat * 1e6), Lon: int32(*lon * 1e6)}
}

// maxBuilt is the last second of the year 9999. A later build time indicates corruption.
const maxBuilt = 253402300799

// keepOffsets bounds the cache of decoded records. A country database has about 250; a city database has millions,
// some of which are decoded repeatedly.
const keepOffsets = 1 << 16

// read loads a database into the base tables.
func (m *Map) read(data []byte, wanted []regions.CellID) error {
	db, err := maxminddb.OpenBytes(data)
	if err != nil {
		return fmt.Errorf("invalid MaxMind DB file: %w", err)
	}
	if err := checkTree(data, db.Metadata); err != nil {
		return fmt.Errorf("invalid MaxMind DB file: %w", err)
	}
	if uint64(db.Metadata.BuildEpoch) > maxBuilt {
		return fmt.Errorf("invalid MaxMind DB file: build time %d s is after the year 9999", db.Metadata.BuildEpoch)
	}
	if err := checkType(data, db); err != nil {
		return err
	}
	m.kind, m.built = db.Metadata.DatabaseType, db.Metadata.BuildTime().UTC()
	return m.readNetworks(db, wanted)
}

// checkType rejects database types without countries and fully verifies MaxMind's own types. Flat databases lack
// the description that Verify requires; reading every network validates them instead.
func checkType(data []byte, db *maxminddb.Reader) error {
	typed, err := geoip2.OpenBytes(data)
	var flat geoip2.UnknownDatabaseTypeError
	if errors.As(err, &flat) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("invalid MaxMind DB file: %w", err)
	}
	var other geoip2.InvalidMethodError
	if _, err := typed.Country(netip.IPv4Unspecified()); errors.As(err, &other) {
		return fmt.Errorf("a database of type %s does not name countries; want a City or Country database", other.DatabaseType)
	}
	if err := db.Verify(); err != nil {
		return fmt.Errorf("invalid MaxMind DB file: %w", err)
	}
	return nil
}

func (m *Map) readNetworks(db *maxminddb.Reader, wanted []regions.CellID) error {
	codes := newCodes(m.cells, wanted)
	v4, v6 := filler{table: newTable(4)}, filler{table: newTable(6)}
	left := db.Metadata.NodeCount + 1 // a binary tree has one leaf more than nodes
	for network := range db.Networks(maxminddb.IncludeNetworksWithoutData()) {
		if left == 0 {
			return errors.New("invalid MaxMind DB file: its search tree has a loop")
		}
		left--
		where, err := codes.spot(network)
		if err != nil {
			return fmt.Errorf("read network %s: %w", network.Prefix(), err)
		}
		p, cell := network.Prefix(), where.cell
		into := &v6
		switch {
		case p.Addr().Is4():
			into = &v4
		case p.Addr() == netip.IPv6Unspecified() && p.Bits() <= 96:
			// One record covers all of ::/96, where the format stores IPv4.
			if err := v4.add(netip.PrefixFrom(netip.IPv4Unspecified(), 0), cell); err != nil {
				return err
			}
		}
		if p.Addr().Is4() {
			codes.parts.count(cell, where.at, 1<<(32-p.Bits()))
		}
		if err := into.add(p, cell); err != nil {
			return err
		}
	}
	if !codes.found {
		return fmt.Errorf("no record of this database (type %q) has a country, in country_code or country.iso_code", m.kind)
	}
	cells, to := codes.parts.buildCells()
	m.parts = slices.Sorted(maps.Keys(codes.parts.seen))
	m.cells, m.base4, m.base6 = cells, v4.done().renumbered(to), v6.done().renumbered(to)
	return nil
}

// codes maps database records to cells.
type codes struct {
	countries map[string]uint16 // by code
	parts     *subdivisions
	offsets   map[uintptr]spot // cache, by record offset
	found     bool             // some record had a code
}

// spot is a network's cell index and, for subdivisions, its coordinates.
type spot struct {
	cell uint16
	at   regions.Location
}

func newCodes(cells []regions.Cell, wanted []regions.CellID) *codes {
	c := &codes{countries: make(map[string]uint16, len(cells)), parts: newParts(cells, wanted), offsets: make(map[uintptr]spot)}
	for i := range cells {
		if cells[i].Known {
			c.countries[string(cells[i].ID)] = uint16(i)
		}
	}
	return c
}

func (c *codes) spot(network maxminddb.Result) (spot, error) {
	if err := network.Err(); err != nil {
		return spot{}, err
	}
	if !network.Found() {
		return spot{}, nil
	}
	if s, ok := c.offsets[network.Offset()]; ok {
		return s, nil
	}
	var r record
	if err := network.Decode(&r); err != nil {
		return spot{}, err
	}
	code := r.country()
	c.found = c.found || code != ""
	// Non-country codes (EU, AP, ZZ, T1 and others) map to the unknown cell.
	s := spot{cell: c.countries[code]}
	if state, county, at := r.subdivision(); state != "" && s.cell != unknown {
		s = spot{c.parts.number(subdivisionKey{s.cell, state, county}), at}
	}
	if len(c.offsets) < keepOffsets {
		c.offsets[network.Offset()] = s
	}
	return s, nil
}
