// Package geotest generates synthetic GeoIP databases for tests and benchmarks.
package geotest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/maxmind/mmdbwriter"
	"github.com/maxmind/mmdbwriter/mmdbtype"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// States builds a City-format database from a map of CIDRs to subdivisions such as "DE-BY".
func States(networks map[string]string) ([]byte, error) {
	tree, err := newTree("Made up, to tell states apart")
	if err != nil {
		return nil, err
	}
	for network, state := range networks {
		_, into, err := net.ParseCIDR(network)
		country, part, _ := strings.Cut(state, "-")
		if err == nil {
			err = tree.Insert(into, mmdbtype.Map{
				"country":      mmdbtype.Map{"iso_code": mmdbtype.String(country)},
				"subdivisions": mmdbtype.Slice{mmdbtype.Map{"iso_code": mmdbtype.String(part)}},
				"location":     mmdbtype.Map{"latitude": mmdbtype.Float64(50), "longitude": mmdbtype.Float64(10)},
			})
		}
		if err != nil {
			return nil, fmt.Errorf("add %s to a GeoIP database: %w", network, err)
		}
	}
	return written(tree)
}

func newTree(what string) (*mmdbwriter.Tree, error) {
	tree, err := mmdbwriter.New(mmdbwriter.Options{
		DatabaseType: "GeoLite2-City", RecordSize: 28, Languages: []string{"en"}, BuildEpoch: 1_767_225_600,
		Description: map[string]string{"en": what},
	})
	if err != nil {
		return nil, fmt.Errorf("make a GeoIP database: %w", err)
	}
	return tree, nil
}

func written(tree *mmdbwriter.Tree) ([]byte, error) {
	var b bytes.Buffer
	if _, err := tree.WriteTo(&b); err != nil {
		return nil, fmt.Errorf("write a GeoIP database: %w", err)
	}
	return b.Bytes(), nil
}

// City builds a City-format database of IPv4 networks located in proportion to population, and returns client
// prefixes from samples of them. The result is determined by seed.
func City(seed uint64, networks, samples int) (data []byte, units []netip.Prefix, err error) {
	earth, err := geo.Default()
	if err != nil {
		return nil, nil, err
	}
	cells := slices.DeleteFunc(earth.Cells(), func(c core.Cell) bool { return !c.Known || len(c.ID) != 2 })
	var people int64
	for _, c := range cells {
		people += c.Weight
	}
	tree, err := newTree("Made up, to measure name servers by")
	if err != nil {
		return nil, nil, err
	}
	random := rand.New(rand.NewPCG(seed, 0))
	for i := range networks {
		at := random.Int64N(people)
		home := 0
		for at >= cells[home].Weight {
			at -= cells[home].Weight
			home++
		}
		// Public unicast space, in provider-sized blocks.
		network := netip.PrefixFrom(netip.AddrFrom4([4]byte{byte(11 + random.IntN(89)), byte(random.IntN(256)), byte(random.IntN(256)), 0}), 18+random.IntN(7)).Masked()
		_, into, err := net.ParseCIDR(network.String())
		if err == nil {
			err = tree.Insert(into, record(cells[home], random))
		}
		if err != nil {
			return nil, nil, fmt.Errorf("add %s to a GeoIP database: %w", network, err)
		}
		if i >= networks-samples {
			units = append(units, core.Unit(network.Addr()))
		}
	}
	data, err = written(tree)
	return data, units, err
}

// record returns a record within a few hundred kilometres of home. Longitude selects one of three continents.
func record(home core.Cell, random *rand.Rand) mmdbtype.Map {
	lat := float64(home.Location.Lat)/1e6 + random.Float64()*4 - 2
	lon := float64(home.Location.Lon)/1e6 + random.Float64()*4 - 2
	continent := "AS"
	switch {
	case lon < -30:
		continent = "NA"
	case lon < 60:
		continent = "EU"
	}
	return mmdbtype.Map{
		"continent": mmdbtype.Map{"code": mmdbtype.String(continent)},
		"country":   mmdbtype.Map{"iso_code": mmdbtype.String(home.ID)},
		"location":  mmdbtype.Map{"latitude": mmdbtype.Float64(lat), "longitude": mmdbtype.Float64(lon)},
	}
}
