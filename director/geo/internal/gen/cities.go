package main

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// city holds the needed fields of a protobuf record. Coordinates are delta-encoded, in 100,000ths of a degree.
type city struct {
	name, country, feature string
	population             int64
	lon, lat               int64
}

// The fields of a record.
const (
	fieldName       = 2
	fieldCountry    = 3
	fieldFeature    = 7
	fieldPopulation = 9
	fieldLon        = 10
	fieldLat        = 11
)

// skippedFeatures are the GeoNames codes for city sections (counted with their city) and for abandoned, destroyed
// and historical places.
var skippedFeatures = []string{"PPLX", "PPLQ", "PPLW", "PPLH"}

// sum adds up cities as vectors from the Earth's centre, weighted by population. The result points
// to their centroid.
type sum struct {
	x, y, z    float64
	population int64
}

func (s *sum) add(lat, lon, weight float64) {
	sinLat, cosLat := math.Sincos(lat * math.Pi / 180)
	sinLon, cosLon := math.Sincos(lon * math.Pi / 180)
	s.x += weight * cosLat * cosLon
	s.y += weight * cosLat * sinLon
	s.z += weight * sinLat
}

// place returns the centroid in microdegrees. Rounding to 0.001 degrees (110 m) hides floating-point differences
// between machines.
func (s *sum) place() (lat, lon int64) {
	round := func(rad float64) int64 { return int64(math.Round(rad*180/math.Pi*1000)) * 1000 }
	return round(math.Atan2(s.z, math.Hypot(s.x, s.y))), round(math.Atan2(s.y, s.x))
}

// readCities returns the cities by country, with absolute coordinates.
func readCities(raw []byte) (map[string][]city, error) {
	all := map[string][]city{}
	var lat, lon int64
	for len(raw) > 0 {
		msg, n := protowire.ConsumeBytes(raw)
		if n < 0 {
			return nil, fmt.Errorf("read record: %w", protowire.ParseError(n))
		}
		c, err := readCity(msg)
		if err != nil {
			return nil, err
		}
		raw = raw[n:]
		lat, lon = lat+c.lat, lon+c.lon
		if c.lat, c.lon = lat, lon; len(c.country) == 2 && !slices.Contains(skippedFeatures, c.feature) {
			all[c.country] = append(all[c.country], c)
		}
	}
	return all, nil
}

// centroids returns the country table as CSV. A country without population data gets the unweighted mean and
// population 0.
func centroids(all map[string][]city) []byte {
	var out bytes.Buffer
	fmt.Fprintf(&out, "# Population-weighted centroids, made from %s (see NOTICE.md).\n", cities.pkg)
	fmt.Fprintln(&out, "code,lat_microdeg,lon_microdeg,population")
	for _, code := range slices.Sorted(maps.Keys(all)) {
		var s, plain sum
		for _, c := range all[code] {
			plain.add(float64(c.lat)/1e5, float64(c.lon)/1e5, 1)
			s.add(float64(c.lat)/1e5, float64(c.lon)/1e5, float64(c.population))
			s.population += c.population
		}
		if s.population == 0 {
			s = plain
		}
		lat, lon := s.place()
		fmt.Fprintf(&out, "%s,%d,%d,%d\n", code, lat, lon, s.population)
	}
	return out.Bytes()
}

func readCity(msg []byte) (city, error) {
	numbers := map[protowire.Number]uint64{}
	texts := map[protowire.Number]string{}
	for len(msg) > 0 {
		field, kind, n := protowire.ConsumeTag(msg)
		if n < 0 {
			return city{}, fmt.Errorf("read field tag: %w", protowire.ParseError(n))
		}
		msg = msg[n:]
		switch kind {
		case protowire.VarintType:
			numbers[field], n = protowire.ConsumeVarint(msg)
		case protowire.BytesType:
			texts[field], n = protowire.ConsumeString(msg)
		default:
			return city{}, fmt.Errorf("field %d has the unexpected wire type %d", field, kind)
		}
		if n < 0 {
			return city{}, fmt.Errorf("read field %d: %w", field, protowire.ParseError(n))
		}
		msg = msg[n:]
	}
	return city{
		name:       texts[fieldName],
		country:    texts[fieldCountry],
		feature:    texts[fieldFeature],
		population: int64(numbers[fieldPopulation]),
		lon:        protowire.DecodeZigZag(numbers[fieldLon]),
		lat:        protowire.DecodeZigZag(numbers[fieldLat]),
	}, nil
}
