package geo

import (
	"bytes"
	_ "embed" // the centroids
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/core"
)

//go:embed data/centroids.csv
var centroidRows []byte

//go:embed data/towns.csv
var townRows []byte

// unknown is the index of the unknown cell in every map.
const unknown = 0

// unknownPerMille is the weight of the unknown cell, in thousandths of the world population. It is 1% because the
// embedded database locates the other 99% of IPv4 unicast space.
const unknownPerMille = 10

var readCentroids = sync.OnceValues(func() ([]core.Cell, error) { return parseCentroids(centroidRows, townRows) })

// centroids returns a copy of the built-in cells, the unknown cell first.
func centroids() ([]core.Cell, error) {
	cells, err := readCentroids()
	return slices.Clone(cells), err
}

// parseCentroids builds cells from the country and town tables.
func parseCentroids(countries, towns []byte) ([]core.Cell, error) {
	in := map[core.CellID][]core.Town{}
	if err := eachPlace(towns, func(id core.CellID, at core.Location, share int64) {
		in[id] = append(in[id], core.Town{At: at, Share: core.Permille(share)})
	}); err != nil {
		return nil, fmt.Errorf("read the embedded table of town locations: %w", err)
	}
	cells := []core.Cell{{ID: core.UnknownCell}}
	if err := eachPlace(countries, func(id core.CellID, at core.Location, people int64) {
		cells = append(cells, core.Cell{ID: id, Known: true, Weight: people, Location: at, Towns: in[id]})
		cells[unknown].Weight += people
	}); err != nil {
		return nil, fmt.Errorf("read the embedded table of country locations: %w", err)
	}
	cells[unknown].Weight = cells[unknown].Weight * unknownPerMille / 1000
	return cells, nil
}

// eachPlace calls take for each CSV row after the header: country code, latitude and longitude in microdegrees,
// and population.
func eachPlace(rows []byte, take func(country core.CellID, at core.Location, people int64)) error {
	r := csv.NewReader(bytes.NewReader(rows))
	r.Comment, r.FieldsPerRecord = '#', 4
	records, err := r.ReadAll()
	if err != nil {
		return err
	}
	if len(records) == 0 {
		return errors.New("the table is empty")
	}
	for _, rec := range records[1:] {
		var lat, lon, people int64
		for i, into := range []*int64{&lat, &lon, &people} {
			if *into, err = strconv.ParseInt(rec[i+1], 10, 64); err != nil {
				return fmt.Errorf("%q: %w", rec[0], err)
			}
		}
		if !isCountry(rec[0]) || max(lat, -lat) > 90_000_000 || max(lon, -lon) > 180_000_000 || people < 0 {
			return fmt.Errorf("row %v has an invalid country code, location or population", rec)
		}
		take(core.CellID(rec[0]), core.Location{Lat: int32(lat), Lon: int32(lon)}, people)
	}
	return nil
}

// Countries returns the country cells, sorted by code and weighted by population. It does not load the GeoIP
// database.
func Countries() ([]core.Cell, error) {
	cells, err := centroids()
	if err != nil {
		return nil, err
	}
	return cells[unknown+1:], nil
}

// HasCountry reports whether a country has a centroid. Addresses in countries without one are in the
// unknown cell.
func HasCountry(code string) bool {
	cells, err := Countries()
	return err == nil && slices.ContainsFunc(cells, func(c core.Cell) bool { return string(c.ID) == code })
}
