package config

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// maxGeoFiles is the maximum number of GeoIP databases. The limit bounds memory use, because all of them
// are in memory while they are merged.
const maxGeoFiles = 8

// geoCache holds the GeoIP map that was built last, because building one from a city database takes
// seconds. Successive versions of a configuration share it. It is not safe for concurrent use.
type geoCache struct {
	digests [][sha256.Size]byte // SHA-256 hashes of the files' contents
	states  []core.CellID
	built   *geo.Map
}

// load returns the GeoIP map built from the given database files. states lists the country subdivisions,
// such as US-CA, that become cells of their own. load builds a new map only if the files' contents or the
// states have changed.
func (c *geoCache) load(paths []string, states []core.CellID) (*geo.Map, error) {
	var files []geo.File
	var digests [][sha256.Size]byte
	for _, path := range paths {
		data, err := userfile.ReadBytes(path, geo.MaxFileSize)
		if err != nil {
			return nil, err
		}
		files, digests = append(files, geo.File{Name: path, Data: data}), append(digests, sha256.Sum256(data))
	}
	states = slices.Compact(slices.Sorted(slices.Values(states)))
	if c.built == nil || !slices.Equal(digests, c.digests) || !slices.Equal(states, c.states) {
		built, err := geo.Merge(files, states...)
		if err != nil {
			return nil, err
		}
		*c = geoCache{digests, states, built}
	}
	return c.built, nil
}

// paths returns the key that lists the databases, and their paths.
func (g *Geo) paths() (key string, paths []string) {
	if g.File != "" {
		return "director.geo.file", []string{g.File}
	}
	return "director.geo.files", g.Files
}

// geoSettings checks the settings of the geo section.
func (c *checker) geoSettings(g *Geo) {
	c.file("director.geo.file", &g.File, optional)
	for i := range g.Files {
		path := index("director.geo.files", i)
		c.nonEmpty(path, len(g.Files[i]), "write the path of a database")
		c.file(path, &g.Files[i], optional)
	}
	c.distinct("director.geo.files", g.Files)
	switch {
	case g.File != "" && len(g.Files) > 0:
		c.fail("director.geo.files", "cannot be combined with director.geo.file", "list all databases here")
	case len(g.Files) > maxGeoFiles:
		c.fail("director.geo.files", fmt.Sprintf("lists %d databases", len(g.Files)), fmt.Sprintf("list at most %d", maxGeoFiles))
	case g.File == "" && len(g.Files) == 0:
		c.subdivisions("the built-in database", nil) // it has only countries
	}
	c.overrides("director.geo.overrides", g.Overrides)
}

// geoDatabases loads and checks the configured GeoIP databases.
func (c *checker) geoDatabases(g *Geo) {
	key, paths := g.paths()
	if len(paths) == 0 || len(paths) > maxGeoFiles {
		return
	}
	for i, path := range paths {
		if c.unreadable[key] || !c.readable(index(key, i), path) {
			return // already reported
		}
	}
	m, err := c.cfg.loaded.geoCache.load(paths, c.cfg.Zone.states())
	if err != nil {
		c.fail(key, err.Error(), "use a city or country database in MaxMind DB format, or remove the setting to use the built-in one")
		return
	}
	c.cfg.loaded.geo = m
	c.subdivisions(key, m.Parts())
	var hasIPv4, hasIPv6 bool
	for _, db := range m.Databases()[:len(paths)] {
		hasIPv4, hasIPv6 = hasIPv4 || db.IPv4, hasIPv6 || db.IPv6
	}
	warnOfMissing := func(family string) {
		c.warn(key, fmt.Sprintf("has no %s networks, so the built-in database locates %[1]s clients, by country only", family),
			fmt.Sprintf("list an %s database too, in director.geo.files", family))
	}
	if !hasIPv4 {
		warnOfMissing("IPv4")
	}
	if !hasIPv6 {
		warnOfMissing("IPv6")
	}
}

// geoMap returns the map of the GeoIP databases.
func (c *Config) geoMap() (*geo.Map, error) {
	if c.loaded.geo != nil {
		return c.loaded.geo, nil
	}
	key, paths := c.Director.Geo.paths()
	m, err := new(geoCache).load(paths, c.Zone.states())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return m, nil
}

// subdivider returns the function that builds the map of the GeoIP databases for other subdivisions, or nil without such
// databases. It has its own cache, because a director calls it at any time.
func (c *Config) subdivider() func([]core.CellID) (*geo.Map, error) {
	_, paths := c.Director.Geo.paths()
	if len(paths) == 0 {
		return nil
	}
	var mu sync.Mutex
	var cache geoCache
	return func(states []core.CellID) (*geo.Map, error) {
		mu.Lock()
		defer mu.Unlock()
		return cache.load(paths, states)
	}
}
