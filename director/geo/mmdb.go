package geo

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/oschwald/geoip2-golang/v2"
	"github.com/oschwald/maxminddb-golang/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// maxBuilt is the latest accepted build time of a database, in Unix seconds: the end of the year 9999. A later build
// time indicates corruption.
const maxBuilt = 253402300799

// maxCachedRecords bounds the cache of decoded records. A country database has about 250; a city database has millions,
// so those that do not fit in the cache are decoded again each time they are used.
const maxCachedRecords = 1 << 16

// Database describes one of the databases behind a [Map].
type Database struct {
	Kind  string    // the type in its metadata, such as "GeoLite2-Country"
	Built time.Time // the build time in its metadata
	// IPv4 and IPv6 report whether it locates any address of that family.
	IPv4, IPv6 bool
}

// layer is one database as tables. Its cell indices are those of [subdivisions.number].
type layer struct {
	Database
	v4, v6 table
}

// readLayer reads a database and adds its subdivisions to parts.
func readLayer(data []byte, parts *subdivisions) (layer, error) {
	db, err := maxminddb.OpenBytes(data)
	if err != nil {
		return layer{}, fmt.Errorf("invalid MaxMind DB file: %w", err)
	}
	if err := checkTree(data, db.Metadata); err != nil {
		return layer{}, fmt.Errorf("invalid MaxMind DB file: %w", err)
	}
	if uint64(db.Metadata.BuildEpoch) > maxBuilt {
		return layer{}, fmt.Errorf("invalid MaxMind DB file: build time %d s is after the year 9999", db.Metadata.BuildEpoch)
	}
	if err := checkType(data); err != nil {
		return layer{}, err
	}
	return readNetworks(db, parts)
}

// checkType rejects the MaxMind types that have no countries, such as ASN. Other vendors' types are accepted
// if their records have countries.
func checkType(data []byte) error {
	typed, err := geoip2.OpenBytes(data)
	if errors.As(err, new(geoip2.UnknownDatabaseTypeError)) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("invalid MaxMind DB file: %w", err)
	}
	var other geoip2.InvalidMethodError
	if _, err := typed.Country(netip.IPv4Unspecified()); errors.As(err, &other) {
		return fmt.Errorf("a database of type %s does not name countries; want a City or Country database", other.DatabaseType)
	}
	return nil
}

// readNetworks decodes the record of every network, which also validates the data that the map uses.
func readNetworks(db *maxminddb.Reader, parts *subdivisions) (layer, error) {
	l := layer{Database: Database{Kind: db.Metadata.DatabaseType, Built: db.Metadata.BuildTime().UTC()}}
	records := newRecordDecoder(parts)
	v4, v6 := filler{table: newTable(4)}, filler{table: newTable(6)}
	for network := range db.Networks(maxminddb.IncludeNetworksWithoutData()) {
		where, err := records.locate(network)
		if err != nil {
			return l, fmt.Errorf("read network %s: %w", network.Prefix(), err)
		}
		p, into := network.Prefix(), &v6
		switch {
		case p.Addr().Is4():
			into = &v4
		case p.Addr() == netip.IPv6Unspecified() && p.Bits() <= 96:
			// One record covers all of ::/96, where the format stores IPv4.
			if err := v4.add(netip.PrefixFrom(netip.IPv4Unspecified(), 0), where.cell); err != nil {
				return l, err
			}
		}
		parts.addNetwork(where.cell, where.at, p)
		if err := into.add(p, where.cell); err != nil {
			return l, err
		}
	}
	if !records.sawCountry {
		return l, fmt.Errorf("no record of this database (type %q) has a country code in country.iso_code, country_code or country", l.Kind)
	}
	l.v4, l.v6 = withoutNonRoutable(v4.done()), withoutNonRoutable(v6.done())
	l.IPv4, l.IPv6 = l.v4.locatesAny(), l.v6.locatesAny()
	return l, nil
}

// recordDecoder maps the records of one database to cells.
type recordDecoder struct {
	countries  map[string]uint16 // cell index by country code
	parts      *subdivisions
	cache      map[uintptr]networkLocation // by record offset
	sawCountry bool                        // some record had a country code
}

// networkLocation is a network's cell index and, for subdivisions, its coordinates.
type networkLocation struct {
	cell uint16
	at   core.Location
}

func newRecordDecoder(parts *subdivisions) *recordDecoder {
	d := &recordDecoder{countries: map[string]uint16{}, parts: parts, cache: map[uintptr]networkLocation{}}
	for i, c := range parts.cells {
		if c.Known {
			d.countries[string(c.ID)] = uint16(i)
		}
	}
	return d
}

func (d *recordDecoder) locate(network maxminddb.Result) (networkLocation, error) {
	if err := network.Err(); err != nil || !network.Found() {
		return networkLocation{}, err
	}
	if where, ok := d.cache[network.Offset()]; ok {
		return where, nil
	}
	var r record
	if err := network.Decode(&r); err != nil {
		return networkLocation{}, err
	}
	code := r.country()
	d.sawCountry = d.sawCountry || code != ""
	// Non-country codes (EU, AP, ZZ, T1 and others) map to the unknown cell.
	where := networkLocation{cell: d.countries[code]}
	if state, county, at := r.subdivision(); state != "" && where.cell != unknown {
		where = networkLocation{d.parts.number(subdivisionKey{where.cell, state, county}), at}
	}
	if len(d.cache) < maxCachedRecords {
		d.cache[network.Offset()] = where
	}
	return where, nil
}
