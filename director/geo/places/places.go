// Package places resolves cloud region codes, country codes and coordinates to locations.
package places

import (
	"bytes"
	_ "embed" // the cloud regions
	"encoding/csv"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/regions"
)

//go:embed data/cloud-regions.csv
var cloudRows []byte

// Place is a cloud region or a country.
type Place struct {
	// Code is "aws/eu-west-1", or a country's "IE".
	Code string
	// Name is a cloud region's city. It is empty for a country.
	Name     string
	Location regions.Location
	// People is the population; 0 for a cloud region.
	People int64
}

var (
	readClouds    = sync.OnceValues(func() ([]Place, error) { return parseClouds(cloudRows) })
	readCountries = sync.OnceValues(countries)
	byCode        = sync.OnceValues(index)
)

// Clouds returns the known cloud regions, sorted by code. Callers must not modify the slice.
func Clouds() ([]Place, error) { return readClouds() }

// World returns the populated countries, sorted by code. Callers must not modify the slice.
func World() ([]Place, error) { return readCountries() }

// Lookup resolves a cloud region ("aws/eu-west-1"), a country ("IE", its population centroid) or
// "latitude,longitude" in degrees ("53.35,-6.26").
func Lookup(at string) (regions.Location, error) {
	if lat, lon, ok := strings.Cut(at, ","); ok {
		return degrees(at, lat, lon)
	}
	all, err := byCode()
	if err != nil {
		return regions.Location{}, err
	}
	if p, ok := all[at]; ok {
		return p.Location, nil
	}
	return regions.Location{}, fmt.Errorf("unknown location %q; write a cloud region like aws/eu-west-1, a country like IE, or degrees like \"53.35,-6.26\"", at)
}

func degrees(at, lat, lon string) (regions.Location, error) {
	y, errY := strconv.ParseFloat(strings.TrimSpace(lat), 64)
	x, errX := strconv.ParseFloat(strings.TrimSpace(lon), 64)
	// The negated comparison also rejects NaN.
	if errY != nil || errX != nil || !(math.Abs(y) <= 90 && math.Abs(x) <= 180) {
		return regions.Location{}, fmt.Errorf("invalid coordinates %q; write latitude (-90 to 90) and longitude (-180 to 180) in degrees, like \"53.35,-6.26\"", at)
	}
	return regions.Location{Lat: int32(math.Round(y * 1e6)), Lon: int32(math.Round(x * 1e6))}, nil
}

func index() (map[string]Place, error) {
	clouds, err := Clouds()
	if err != nil {
		return nil, err
	}
	world, err := World()
	if err != nil {
		return nil, err
	}
	all := make(map[string]Place, len(clouds)+len(world))
	for _, list := range [][]Place{clouds, world} {
		for _, p := range list {
			all[p.Code] = p
		}
	}
	return all, nil
}

func countries() ([]Place, error) {
	cells, err := geo.Countries()
	if err != nil {
		return nil, fmt.Errorf("read country populations: %w", err)
	}
	var all []Place
	for _, c := range cells {
		if c.Weight > 0 {
			all = append(all, Place{Code: string(c.ID), Location: c.Location, People: c.Weight})
		}
	}
	return all, nil
}

func parseClouds(rows []byte) ([]Place, error) {
	r := csv.NewReader(bytes.NewReader(rows))
	r.Comment, r.FieldsPerRecord = '#', 4
	records, err := r.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("read the cloud regions: %w", err)
	}
	if len(records) == 0 {
		return nil, fmt.Errorf("read the cloud regions: the table is empty")
	}
	var all []Place
	for _, rec := range records[1:] {
		at, err := degrees(rec[2]+","+rec[3], rec[2], rec[3])
		if err != nil {
			return nil, fmt.Errorf("read the cloud region %s: %w", rec[0], err)
		}
		all = append(all, Place{Code: rec[0], Name: rec[1], Location: at})
	}
	return all, nil
}
