package wan

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/simulations/internal/rttfile"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

// File is the configuration file of a WAN; see README.md.
type File struct {
	Seed int `mapstructure:"seed"`
	// Matrix is the path of an RTT matrix, relative to the file's directory.
	Matrix string      `mapstructure:"matrix"`
	Sites  []FileSite  `mapstructure:"sites"`
	All    link.Change `mapstructure:"all"`
	Links  []FileLink  `mapstructure:"links"`
}

// FileSite is a site of a [File].
type FileSite struct {
	Name string `mapstructure:"name"`
	// At is "latitude,longitude" in degrees, or a location name from the matrix.
	At string `mapstructure:"at"`
	// Networks lists additional prefixes routed to the site, such as 133.242.0.0/16.
	Networks []string `mapstructure:"networks"`
}

// FileLink is the form that an [Override] takes in a [File].
type FileLink struct {
	From   string      `mapstructure:"from"`
	To     string      `mapstructure:"to"`
	OneWay bool        `mapstructure:"one_way"`
	Shape  link.Change `mapstructure:"shape"`
}

// Fail receives each validation error: the key path, the problem and the remedy.
type Fail func(path, what, remedy string)

// Options converts the file to [Options], reporting errors to fail. Relative paths are
// resolved against dir.
func (f File) Options(dir string, fail Fail) Options {
	o := DefaultOptions()
	if f.Seed < 0 {
		fail("seed", fmt.Sprintf("%d is negative", f.Seed), "use a non-negative integer")
	} else if f.Seed > 0 {
		o.Seed = uint64(f.Seed)
	}
	if f.Matrix != "" {
		var err error
		if o.Matrix, err = f.matrix(dir); err != nil {
			fail("matrix", err.Error(), "use a CSV file with the columns from,to,rtt_ms; the path is relative to this file")
		}
	}
	for i, s := range f.Sites {
		o.Sites = append(o.Sites, s.place(func(key, what, remedy string) {
			fail(fmt.Sprintf("sites[%d].%s", i, key), what, remedy)
		}))
	}
	o.All = f.All
	for _, x := range f.Links {
		o.Links = append(o.Links, Override{From: x.From, To: x.To, OneWay: x.OneWay, Change: x.Shape})
	}
	if _, err := o.shapes(); err != nil {
		fail("", err.Error(), "correct this file or the matrix")
	}
	return o
}

func (f File) matrix(dir string) (Matrix, error) {
	path := f.Matrix
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	in, err := userfile.Open(path, rttfile.MaxSize)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }() // read-only
	return ReadMatrix(in)
}

func (s FileSite) place(fail Fail) Place {
	p := Place{Name: s.Name}
	for i, text := range s.Networks {
		n, err := netip.ParsePrefix(text)
		if err != nil {
			fail(fmt.Sprintf("networks[%d]", i), fmt.Sprintf("%q is not a valid network", text), "use CIDR notation, such as 133.242.0.0/16")
			continue
		}
		p.Networks = append(p.Networks, n)
	}
	if !strings.Contains(s.At, ",") {
		p.Code = s.At
		return p
	}
	at, err := places.Lookup(s.At)
	if err != nil {
		fail("at", fmt.Sprintf("%q is not a valid location", s.At), `use latitude and longitude in degrees, such as "53.35,-6.26", or a location name from the matrix`)
	}
	p.At = &at
	return p
}
