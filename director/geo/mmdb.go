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

// record is what is read of a network's data. A flat database has country_code,
// MaxMind's types have country. Their registered_country is left alone: it says
// where the holder has its papers, which for anycast and satellite networks is
// not where the client is.
//
// City databases say the state or province, too, and where the network is. Where they know
// the country alone they say some place in its middle, where nobody lives: that is not used.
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

// country is its code, empty if it has none.
func (r *record) country() string { return strings.ToUpper(cmp.Or(r.Code, r.Country.Code)) }

// part is the state or province, what is said of where in that, and the network's place; the state is
// empty if it or the place is not said.
func (r *record) part() (state, county string, at regions.Location) {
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

// maxBuilt is the last second of the year 9999: what claims to be younger is
// corrupt.
const maxBuilt = 253402300799

// keepOffsets bounds the memory of which record means which cell. A country
// database has some 250 records; a city database has millions, which are decoded
// again now and then.
const keepOffsets = 1 << 16

// read takes a database's networks into the map's base tables.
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

// checkType lets databases pass that can name countries, and has MaxMind's own
// kinds verified in full. The flat ones do not pass that verification, which
// demands a description; reading every network checks those.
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
			// No border within ::/96, where these files keep IPv4.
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
	cells, to := codes.parts.settle()
	m.parts = slices.Sorted(maps.Keys(codes.parts.told))
	m.cells, m.base4, m.base6 = cells, v4.done().renumbered(to), v6.done().renumbered(to)
	return nil
}

// codes finds the cell of a record.
type codes struct {
	countries map[string]uint16 // by code
	parts     *parts
	offsets   map[uintptr]spot // by where the record is in the file
	found     bool             // some record had a code
}

// spot is the number of a network's cell, and where the network is if that is a part's.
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
	// Codes that are no country's (EU, AP, ZZ, T1 and others) have no centroid.
	s := spot{cell: c.countries[code]}
	if state, county, at := r.part(); state != "" && s.cell != unknown {
		s = spot{c.parts.number(named{s.cell, state, county}), at}
	}
	if len(c.offsets) < keepOffsets {
		c.offsets[network.Offset()] = s
	}
	return s, nil
}
