package geo

import (
	"cmp"
	"math"
	"strconv"
	"strings"

	"github.com/oschwald/maxminddb-golang/v2/mmdbdata"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// record holds the fields that locate a network, in the schemas of all supported vendors. A database sets only
// some of them.
//
// registered_country is ignored, because for anycast and satellite networks it does not locate the client.
type record struct {
	Country countryField `maxminddb:"country"`

	// The nested schema of MaxMind, DB-IP and IP2Location. The last two give only the names of subdivisions.
	Subdivisions []nestedSubdivision `maxminddb:"subdivisions"`
	Location     struct {
		Lat coordinate `maxminddb:"latitude"`
		Lon coordinate `maxminddb:"longitude"`
	} `maxminddb:"location"`

	// The flat schemas of IPinfo and ip-location-db.
	Code       string     `maxminddb:"country_code"`
	RegionCode text       `maxminddb:"region_code"`
	Region     text       `maxminddb:"region"`
	State      string     `maxminddb:"state1"`
	County     string     `maxminddb:"state2"`
	Lat        coordinate `maxminddb:"latitude"`
	Lon        coordinate `maxminddb:"longitude"`
	OldLat     coordinate `maxminddb:"lat"` // in older IPinfo files
	OldLon     coordinate `maxminddb:"lng"`
}

type nestedSubdivision struct {
	Code  string `maxminddb:"iso_code"`
	Names struct {
		English string `maxminddb:"en"`
	} `maxminddb:"names"`
}

// id returns the subdivision's code or, if it has none, its name.
func (s nestedSubdivision) id() string {
	if s.Names.English == "-" { // IP2Location's placeholder for an unknown value
		return s.Code
	}
	return cmp.Or(s.Code, s.Names.English)
}

// country returns the upper-case country code, or "".
func (r *record) country() string {
	if r.Code == "" && isCountry(string(r.Country)) { // in some IPinfo files, country is a name
		return strings.ToUpper(string(r.Country))
	}
	return strings.ToUpper(r.Code)
}

// subdivision returns the state, county and coordinates. state is empty if the state or the coordinates are
// missing. Coordinates without a state are of no use: city databases then give an arbitrary point in the middle
// of the country.
func (r *record) subdivision() (state, county string, at core.Location) {
	state, county = cmp.Or(r.State, string(r.RegionCode), string(r.Region)), r.County
	if n := len(r.Subdivisions); n > 0 {
		state, county = r.Subdivisions[0].id(), ""
		if n > 1 {
			county = r.Subdivisions[n-1].id()
		}
	}
	lat, lon := cmp.Or(r.Location.Lat, r.Lat, r.OldLat), cmp.Or(r.Location.Lon, r.Lon, r.OldLon)
	if !lat.within(90) || !lon.within(180) || lat.degrees == 0 && lon.degrees == 0 { // 0, 0 means unknown
		return "", "", at
	}
	return state, county, core.Location{Lat: int32(lat.degrees * 1e6), Lon: int32(lon.degrees * 1e6)}
}

// text is a string field that is left empty if a database uses its key for another type.
type text string

// UnmarshalMaxMindDBCursor implements mmdbdata.CursorUnmarshaler.
func (t *text) UnmarshalMaxMindDBCursor(c mmdbdata.Cursor) (mmdbdata.Cursor, error) {
	if kind, err := c.Kind(); err != nil || kind != mmdbdata.KindString {
		return c.Skip() // also returns any error
	}
	value, next, err := c.ReadString()
	*t = text(value)
	return next, err
}

// countryField is a string in flat databases, and a map with the key iso_code in nested ones.
type countryField text

// UnmarshalMaxMindDBCursor implements mmdbdata.CursorUnmarshaler.
func (f *countryField) UnmarshalMaxMindDBCursor(c mmdbdata.Cursor) (mmdbdata.Cursor, error) {
	if kind, err := c.Kind(); err != nil || kind != mmdbdata.KindMap {
		return (*text)(f).UnmarshalMaxMindDBCursor(c)
	}
	entries, err := c.Map()
	if err != nil {
		return c, err
	}
	var next mmdbdata.Cursor
	for {
		key, value, ok := entries.Next(next)
		if !ok {
			return entries.End()
		}
		if string(key) == "iso_code" {
			next, err = (*text)(f).UnmarshalMaxMindDBCursor(value)
		} else {
			next, err = value.Skip()
		}
		if err != nil {
			return c, err
		}
	}
}

// coordinate is a latitude or longitude. Some IPinfo files store it as a string, which may be empty.
type coordinate struct {
	degrees float64
	valid   bool
}

// within reports whether the coordinate is present and between -limit and limit.
func (x coordinate) within(limit float64) bool { return x.valid && math.Abs(x.degrees) <= limit }

// UnmarshalMaxMindDBCursor implements mmdbdata.CursorUnmarshaler.
func (x *coordinate) UnmarshalMaxMindDBCursor(c mmdbdata.Cursor) (mmdbdata.Cursor, error) {
	if kind, err := c.Kind(); err == nil && (kind == mmdbdata.KindFloat32 || kind == mmdbdata.KindFloat64) {
		degrees, next, err := c.ReadFloat()
		*x = coordinate{degrees, true}
		return next, err
	}
	var value text
	next, err := value.UnmarshalMaxMindDBCursor(c)
	if degrees, err := strconv.ParseFloat(string(value), 64); err == nil {
		*x = coordinate{degrees, true}
	}
	return next, err
}
