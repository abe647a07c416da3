// Package places resolves cloud region codes, cities, country codes and coordinates to locations.
package places

import (
	"bytes"
	"cmp"
	_ "embed" // the tables
	"encoding/csv"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/spelling"
)

//go:embed data/cloud-regions.csv
var cloudRows []byte

//go:embed data/cities.csv
var cityRows []byte

// Place is a cloud region, a city or a country.
type Place struct {
	// Code is "aws/eu-west-1", a city's "IE/Dublin", or a country's "IE".
	Code string
	// Name is a cloud region's city. It is empty for other places.
	Name     string
	Location core.Location
	// People is the population; 0 for a cloud region.
	People int64
}

var (
	readClouds    = sync.OnceValues(func() ([]Place, error) { return parsePlaces(cloudRows) })
	readCountries = sync.OnceValues(countries)
	byCode        = sync.OnceValues(index)
	cloudsByName  = sync.OnceValues(func() (map[string][]Place, error) { return indexNames(cloudRows) })
	citiesByName  = sync.OnceValues(func() (map[string][]Place, error) { return indexNames(cityRows) })
)

// Clouds returns the known cloud regions, sorted by code. Callers must not modify the slice.
func Clouds() ([]Place, error) { return readClouds() }

// World returns the populated countries, sorted by code. Callers must not modify the slice.
func World() ([]Place, error) { return readCountries() }

// Lookup resolves a cloud region ("aws/eu-west-1" or "eu-west-1"), a city ("Dublin" or "IE/Dublin"), a country ("IE", its population centroid) or
// "latitude,longitude" in degrees ("53.35,-6.26").
func Lookup(at string) (core.Location, error) {
	if lat, lon, ok := strings.Cut(at, ","); ok {
		return degrees(at, lat, lon)
	}
	all, err := byCode()
	if err != nil {
		return core.Location{}, err
	}
	if p, ok := all[at]; ok {
		return p.Location, nil
	}
	// A cloud region's city takes precedence over other cities of that name.
	for _, byName := range []func() (map[string][]Place, error){cloudsByName, citiesByName} {
		named, err := byName()
		if err != nil {
			return core.Location{}, err
		}
		if found := named[plain(at)]; len(found) > 0 {
			return agree(at, found)
		}
	}
	remedy := `write a cloud region like aws/eu-west-1, a large city like Munich, a country like IE, or degrees like "53.35,-6.26"`
	if code := Suggest(at); code != "" {
		remedy = "did you mean " + code + "?"
	}
	return core.Location{}, fmt.Errorf("unknown location %q; %s", at, remedy)
}

// otherNames holds English and former names of large cities that no rule of spelling leads to.
var otherNames = map[string]string{
	"bangalore": "in/bengaluru", "bombay": "in/mumbai", "calcutta": "in/kolkata", "cologne": "de/koln", "kiev": "ua/kyiv", "madras": "in/chennai",
	"munchen": "de/munich", "nyc": "us/new york city", "saigon": "vn/ho chi minh city", "saint louis": "us/st. louis", "wien": "at/vienna",
}

// Suggest returns the code of the place that an unknown name may mean, or "": a cloud region with a similar code, or a city with another
// name, with more or fewer words, or with a similar spelling.
func Suggest(at string) string {
	clouds, _ := Clouds() // Lookup reports a broken table
	cities, _ := citiesByName()
	var codes []string
	for _, p := range clouds {
		codes = append(codes, p.Code)
	}
	if code := spelling.Nearest(at, codes); code != "" {
		return code
	}
	name, known := plain(at), slices.Sorted(maps.Keys(cities))
	var reworded string
	if i := slices.IndexFunc(known, func(k string) bool { return strings.HasPrefix(k, name+" ") || strings.HasPrefix(name, k+" ") }); i >= 0 {
		reworded = known[i]
	}
	if found := cities[cmp.Or(otherNames[name], reworded, spelling.Nearest(name, known))]; len(found) > 0 {
		return found[0].Code
	}
	return ""
}

// indexNames returns the places in rows by their code, the part of that after its slash, and their city's name, all made plain.
func indexNames(rows []byte) (map[string][]Place, error) {
	list, err := parsePlaces(rows)
	named := map[string][]Place{}
	for _, p := range list {
		_, bare, _ := strings.Cut(p.Code, "/")
		city, _, _ := strings.Cut(p.Name, ",")
		for _, name := range []string{plain(p.Code), plain(bare), plain(city)} {
			named[name] = append(named[name], p)
		}
	}
	delete(named, "")
	return named, err
}

// plain returns a name in lower case and without accents.
func plain(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Mn, r) {
			return -1
		}
		return unicode.ToLower(r)
	}, norm.NFD.String(name))
}

// agree returns the location of places with one name, which must be within about 100 km of each other.
func agree(at string, found []Place) (core.Location, error) {
	const degree = 1e6
	first := found[0]
	for _, p := range found {
		if math.Hypot(float64(p.Location.Lat-first.Location.Lat), float64(p.Location.Lon-first.Location.Lon)) > degree {
			return core.Location{}, fmt.Errorf("the location %q is ambiguous; write %s or %s", at, first.label(), p.label())
		}
	}
	return first.Location, nil
}

func (p Place) label() string { return strings.TrimSuffix(p.Code+" ("+p.Name+")", " ()") }

func degrees(at, lat, lon string) (core.Location, error) {
	y, errY := strconv.ParseFloat(strings.TrimSpace(lat), 64)
	x, errX := strconv.ParseFloat(strings.TrimSpace(lon), 64)
	// The negated comparison also rejects NaN.
	if errY != nil || errX != nil || !(math.Abs(y) <= 90 && math.Abs(x) <= 180) {
		return core.Location{}, fmt.Errorf("invalid coordinates %q; write latitude (-90 to 90) and longitude (-180 to 180) in degrees, like \"53.35,-6.26\"", at)
	}
	return core.Location{Lat: int32(math.Round(y * 1e6)), Lon: int32(math.Round(x * 1e6))}, nil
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

func parsePlaces(rows []byte) ([]Place, error) {
	r := csv.NewReader(bytes.NewReader(rows))
	r.Comment, r.FieldsPerRecord = '#', 4
	records, err := r.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("read the places: %w", err)
	}
	if len(records) == 0 {
		return nil, fmt.Errorf("read the places: the table is empty")
	}
	var all []Place
	for _, rec := range records[1:] {
		at, err := degrees(rec[2]+","+rec[3], rec[2], rec[3])
		if err != nil {
			return nil, fmt.Errorf("read the place %s: %w", rec[0], err)
		}
		all = append(all, Place{Code: rec[0], Name: rec[1], Location: at})
	}
	return all, nil
}
