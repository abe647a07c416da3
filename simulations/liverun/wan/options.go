package wan

import (
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/globe"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

// Options configures a WAN.
type Options struct {
	Sites []Place
	// Matrix holds measured RTTs by site name or code. Missing pairs are estimated from
	// distance.
	Matrix Matrix
	// All applies to every link. Links are applied after it, in order.
	All   link.Change
	Links []Override
	// Seed seeds packet loss and jitter. A link's random sequence depends only on Seed and
	// the names of its two sites.
	Seed   uint64
	Logger *slog.Logger
}

// DefaultOptions returns options with no sites and no logging.
func DefaultOptions() Options {
	return Options{Seed: 1, Logger: slog.New(slog.DiscardHandler)}
}

// Place describes a site and its location.
type Place struct {
	Name string
	// Code is the site's name in the matrix if that differs from Name, such as
	// "aws/eu-west-1".
	Code string
	// At is the site's location. It may be nil if the matrix provides the RTTs.
	At *core.Location
	// Networks lists additional prefixes routed to the site.
	Networks []netip.Prefix
}

// Override changes the link between two sites, in both directions unless OneWay is set.
type Override struct {
	From, To string
	OneWay   bool
	Change   link.Change
}

// MaxSites is the maximum number of sites. The third byte of an IPv4 address identifies the site,
// and the values 0 and 255 are not used because they resemble network and broadcast addresses.
const MaxSites = 254

// The ranges from which sites get their addresses. Both are reserved for benchmarking
// (RFC 2544, RFC 5180), so they never collide with real hosts. Private ranges are avoided
// because programs may treat them specially.
var (
	all4 = netip.MustParsePrefix("198.18.0.0/16")
	all6 = netip.MustParsePrefix("2001:2::/48")
)

// Site is a network namespace. Every address in Net4 and Net6 is local to it.
type Site struct {
	Name string       `json:"name"`
	Net4 netip.Prefix `json:"net4"`
	Net6 netip.Prefix `json:"net6"`
	// Networks lists additional local prefixes, typically public ones that a GeoIP database
	// can locate.
	Networks []netip.Prefix `json:"networks,omitempty"`
	// Namespace is the path of the network namespace, for nsenter(1). It is valid while the
	// WAN is open.
	Namespace string `json:"namespace"`
}

// Addr4 returns the site's default IPv4 source address.
func (s Site) Addr4() netip.Addr { return s.Host4(1) }

// Addr6 returns the site's default IPv6 source address.
func (s Site) Addr6() netip.Addr { return s.Host6(1) }

// Host4 returns the site's nth IPv4 address, for n from 1 to 254.
func (s Site) Host4(n byte) netip.Addr {
	b := s.Net4.Addr().As4()
	b[3] = n
	return netip.AddrFrom4(b)
}

// Host6 returns the site's nth IPv6 address.
func (s Site) Host6(n byte) netip.Addr {
	b := s.Net6.Addr().As16()
	b[15] = n
	return netip.AddrFrom16(b)
}

// siteAt returns the addressing of site i, with Namespace unset.
func siteAt(i int, name string) Site {
	b4, b6 := all4.Addr().As4(), all6.Addr().As16()
	b4[2], b6[7] = byte(i+1), byte(i+1)
	return Site{Name: name, Net4: netip.PrefixFrom(netip.AddrFrom4(b4), 24), Net6: netip.PrefixFrom(netip.AddrFrom16(b6), 64)}
}

// shapes validates the options and returns the settings of every link, indexed by source
// and destination.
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
				if !known && !o.hasExplicitDelay(from.Name, to.Name) && err == nil { // report only the first pair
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

// index validates the sites and maps their names to indexes.
func (o Options) index() (map[string]int, error) {
	if n := len(o.Sites); n < 2 || n > MaxSites {
		return nil, fmt.Errorf("%d sites configured: must be 2 to %d", n, MaxSites)
	}
	index := make(map[string]int, len(o.Sites))
	for i, s := range o.Sites {
		if err := core.RegionID(s.Name).Validate(); err != nil {
			return nil, fmt.Errorf("site: %w", err)
		}
		if _, twice := index[s.Name]; twice {
			return nil, fmt.Errorf("duplicate site %s: names must be unique", s.Name)
		}
		index[s.Name] = i
	}
	return index, o.checkNetworks()
}

// delay returns the one-way delay between two sites: half the measured RTT, or half the
// estimate if there is no measurement.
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

// hasExplicitDelay reports whether the options set a link's delay directly.
func (o Options) hasExplicitDelay(from, to string) bool {
	for _, x := range o.Links {
		there, back := x.From == from && x.To == to, x.From == to && x.To == from
		if x.Change.Delay != nil && (there || back && !x.OneWay) {
			return true
		}
	}
	return o.All.Delay != nil
}

// linkRand returns a link's random source. It is seeded from the site names, so that adding
// a site does not affect other links.
func (o Options) linkRand(from, to string) *rand.Rand {
	h := fnv.New64a()
	_, _ = h.Write([]byte(from + ">" + to)) // never fails
	return rand.New(rand.NewPCG(o.Seed, h.Sum64()))
}
