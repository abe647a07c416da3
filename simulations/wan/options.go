package wan

import (
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations/globe"
	"github.com/rhumb-lb/rhumb/simulations/wan/link"
)

// Options are what a WAN is made of.
type Options struct {
	Sites []Place
	// Matrix is of measured round trips, by the sites' names or codes. What it lacks is
	// estimated by distance.
	Matrix Matrix
	// All is what every link is besides its delay, and Links what some are: a later one
	// changes what an earlier one left.
	All   link.Change
	Links []Override
	// Seed draws every loss and jitter: a link's depend on it and the link's two names.
	Seed   uint64
	Logger *slog.Logger
}

// DefaultOptions is a WAN without sites that says nothing.
func DefaultOptions() Options {
	return Options{Seed: 1, Logger: slog.New(slog.DiscardHandler)}
}

// Place is a site and where it stands.
type Place struct {
	Name string
	// Code is its name in the matrix, if that is another, like "aws/eu-west-1".
	Code string
	// At is where it is; nil if only the matrix knows how far it is from others.
	At *regions.Location
	// Networks are the site's besides those that all sites have.
	Networks []netip.Prefix
}

// Override changes the links between two sites, or only those that go From To.
type Override struct {
	From, To string
	OneWay   bool
	Change   link.Change
}

// MaxSites is how many a WAN can have: one for each value of an address's third byte,
// but the lowest and the highest, which look like a network and a broadcast.
const MaxSites = 254

// The networks of all sites. Both are reserved for tests of network devices (RFC 2544
// and RFC 5180), so that they never are those of a real host, and they are no private
// ones, which programs may treat in other ways than the world's.
var (
	all4 = netip.MustParsePrefix("198.18.0.0/16")
	all6 = netip.MustParsePrefix("2001:2::/48")
)

// Site is a namespace and its addresses: every address of its two networks is its own.
type Site struct {
	Name string       `json:"name"`
	Net4 netip.Prefix `json:"net4"`
	Net6 netip.Prefix `json:"net6"`
	// Networks are more of its own: addresses of the world's, which a geographic database knows.
	Networks []netip.Prefix `json:"networks,omitempty"`
	// Namespace is the path of its network namespace, while the WAN runs; nsenter(1)
	// takes it.
	Namespace string `json:"namespace"`
}

// Addr4 and Addr6 are the addresses that a program has as its source unless it chooses.
func (s Site) Addr4() netip.Addr { return s.Host4(1) }

// Addr6 is like [Site.Addr4].
func (s Site) Addr6() netip.Addr { return s.Host6(1) }

// Host4 is the site's nth address, 1 to 254.
func (s Site) Host4(n byte) netip.Addr {
	b := s.Net4.Addr().As4()
	b[3] = n
	return netip.AddrFrom4(b)
}

// Host6 is the site's nth address.
func (s Site) Host6(n byte) netip.Addr {
	b := s.Net6.Addr().As16()
	b[15] = n
	return netip.AddrFrom16(b)
}

// siteAt is the site with an index, without its namespace.
func siteAt(i int, name string) Site {
	b4, b6 := all4.Addr().As4(), all6.Addr().As16()
	b4[2], b6[7] = byte(i+1), byte(i+1)
	return Site{Name: name, Net4: netip.PrefixFrom(netip.AddrFrom4(b4), 24), Net6: netip.PrefixFrom(netip.AddrFrom16(b6), 64)}
}

// shapes are those of all links by index of from and to, as the options say.
func (o Options) shapes() ([][]link.Shape, error) {
	index, err := o.index()
	if err != nil {
		return nil, err
	}
	shapes := make([][]link.Shape, len(o.Sites))
	for i, from := range o.Sites {
		shapes[i] = make([]link.Shape, len(o.Sites))
		for j, to := range o.Sites {
			if i != j {
				delay, known := o.delay(from, to)
				if !known && !o.says(from.Name, to.Name) && err == nil { // one says how to mend all
					err = fmt.Errorf("%s to %s: unknown delay; set coordinates for both sites, add the pair to the matrix, or set the link's delay", from.Name, to.Name)
				}
				shapes[i][j] = o.All.Of(link.Shape{Delay: delay})
			}
		}
	}
	for _, x := range o.Links {
		for _, name := range [...]string{x.From, x.To} {
			if _, known := index[name]; !known {
				return nil, errors.Join(err, fmt.Errorf("link %s to %s: unknown site %q", x.From, x.To, name))
			}
		}
		if x.From == x.To {
			return nil, errors.Join(err, fmt.Errorf("link %s to %s: %s has no link to itself", x.From, x.To, x.From))
		}
		from, to := index[x.From], index[x.To]
		shapes[from][to] = x.Change.Of(shapes[from][to])
		if !x.OneWay {
			shapes[to][from] = x.Change.Of(shapes[to][from])
		}
	}
	for i, row := range shapes {
		for j, s := range row {
			if bad := s.Check(); bad != nil {
				err = errors.Join(err, fmt.Errorf("%s to %s: %w", o.Sites[i].Name, o.Sites[j].Name, bad))
			}
		}
	}
	return shapes, err
}

// index finds sites by their names.
func (o Options) index() (map[string]int, error) {
	if n := len(o.Sites); n < 2 || n > MaxSites {
		return nil, fmt.Errorf("%d sites configured: must be 2 to %d", n, MaxSites)
	}
	index := make(map[string]int, len(o.Sites))
	for i, s := range o.Sites {
		if err := regions.ID(s.Name).Validate(); err != nil {
			return nil, fmt.Errorf("site: %w", err)
		}
		if _, twice := index[s.Name]; twice {
			return nil, fmt.Errorf("duplicate site %s: names must be unique", s.Name)
		}
		index[s.Name] = i
	}
	return index, o.checkNetworks()
}

// delay is one way between two places: half of what was measured there and back, else
// of the estimate.
func (o Options) delay(from, to Place) (time.Duration, bool) {
	for _, pair := range [...][2]string{{from.Name, to.Name}, {from.Code, to.Code}} {
		if rtt, measured := o.Matrix.RTT(pair[0], pair[1]); measured {
			return rtt / 2, true
		}
	}
	if from.At == nil || to.At == nil {
		return 0, false
	}
	return globe.RTT(*from.At, *to.At) / 2, true
}

// says reports whether the options give a link its delay outright.
func (o Options) says(from, to string) bool {
	for _, x := range o.Links {
		there, back := x.From == from && x.To == to, x.From == to && x.To == from
		if x.Change.Delay != nil && (there || back && !x.OneWay) {
			return true
		}
	}
	return o.All.Delay != nil
}

// chance is the source of a link's draws: by the names, so that a site more changes
// nothing between others.
func (o Options) chance(from, to string) *rand.Rand {
	h := fnv.New64a()
	_, _ = h.Write([]byte(from + ">" + to)) // never fails
	return rand.New(rand.NewPCG(o.Seed, h.Sum64()))
}
