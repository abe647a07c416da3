package config

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/dnsserver/tap"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

func (c *checker) director(d *Director) {
	if !c.shadow(d) {
		c.nonEmpty("director.dns.listen", len(d.DNS.Listen), "list the addresses for DNS, like 192.0.2.1:53")
	}
	c.listeners("director.dns.listen", d.DNS.Listen)
	c.listeners("director.dns.tls", d.DNS.TLS)
	if len(d.DNS.TLS) > 0 && d.Redirect.TLS.CertFile == "" && d.Redirect.ACME.Directory == "" {
		c.fail("director.dns.tls", "needs a certificate", "set director.redirect.tls")
	}
	if d.DNS.HTTPS && len(d.Redirect.Listen) == 0 {
		c.fail("director.dns.https", "needs the redirector", "list its addresses in director.redirect.listen")
	}
	if _, _, err := tap.Address(d.DNS.Tap); d.DNS.Tap != "" && err != nil {
		c.fail("director.dns.tap", err.Error(), "set it to the dnstap collector's address")
	}
	c.networks("director.dns.proxies", d.DNS.Proxies)
	c.file("director.dns.cookie_file", &d.DNS.CookieFile, optional)
	c.file("director.dns.update_keys_file", &d.DNS.UpdateKeysFile, optional)
	if err := d.DNS.Rate.options().Check(); err != nil {
		c.fail("director.dns.rate", err.Error(), "leave it out for the defaults")
	}
	c.listeners("director.redirect.listen", d.Redirect.Listen)
	c.oneOf("director.redirect.location", d.Redirect.Location, "name", "endpoint")
	c.oneOf("director.redirect.scheme", d.Redirect.Scheme, "http", "https")
	between(c, "director.redirect.port", d.Redirect.Port, 0, math.MaxUint16)
	c.addresses("director.redirect.addresses", d.Redirect.Addresses)
	c.tls("director.redirect.tls", &d.Redirect.TLS)
	c.acme("director.redirect", &d.Redirect.ACME, d.Redirect.TLS)
	if d.StateFile == off {
		d.StateFile, c.cfg.loaded.stateOff = "", true
	}
	c.outputFile("director.state_file", &d.StateFile)
	c.outputFile("director.journal.path", &d.Journal.Path)
	between(c, "director.journal.size", d.Journal.Size, minJournal, maxJournal)
	for i, at := range d.Resolvers {
		if to, err := netip.ParseAddrPort(at); err != nil || to.Port() == 0 {
			c.fail(index("director.resolvers", i), fmt.Sprintf("%q is not IP:port", at), "write it like 192.0.2.53:53")
		}
	}
	between(c, "director.hold", d.Hold, 0, maxHold)
	between(c, "director.moves", d.Moves, 0, 1)
	between(c, "director.rollout", d.Rollout, 0, time.Hour)
	c.geoSettings(&d.Geo)
}

// Bounds of director.shadow.every, the duration of one comparison with the existing DNS service. A
// comparison takes about 600 queries, so the minimum keeps the rate at a harmless five per second. Above
// the maximum, the results would be stale.
const (
	minShadow = 2 * time.Minute
	maxShadow = 24 * time.Hour
)

// shadow checks the shadow mode settings and reports whether shadow mode is enabled.
func (c *checker) shadow(d *Director) bool {
	s := &d.Shadow
	if s.Name == "" && !c.doc.Has("director.shadow") {
		return false
	}
	s.Name = strings.ToLower(strings.TrimSuffix(s.Name, "."))
	if !isName(s.Name) {
		c.fail("director.shadow.name", fmt.Sprintf("%q is not a domain name", s.Name), "use the name that clients currently look up, like chat.example.com")
	}
	c.nonEmpty("director.shadow.servers", len(s.Servers), "list the name's current servers, or a resolver that forwards EDNS Client Subnet, like 8.8.8.8:53")
	for i, at := range s.Servers {
		if to, err := netip.ParseAddrPort(at); err != nil || to.Port() == 0 {
			c.fail(index("director.shadow.servers", i), fmt.Sprintf("%q is not IP:port", at), "write it like 192.0.2.53:53")
		}
	}
	if s.Host != "@" {
		c.hostName("director.shadow.host", s.Host)
	}
	between(c, "director.shadow.every", s.Every, minShadow, maxShadow)
	for i, r := range s.Regions {
		at := index("director.shadow.regions", i)
		c.hostLabel(at+".name", r.Name)
		c.nonEmpty(at+".addresses", len(r.Addresses), "list the region's addresses in the existing DNS service")
		c.addresses(at+".addresses", r.Addresses)
	}
	for path, listen := range map[string][]string{"director.dns.listen": d.DNS.Listen, "director.dns.tls": d.DNS.TLS, "director.redirect.listen": d.Redirect.Listen} {
		if len(listen) > 0 {
			c.fail(path, "cannot be combined with director.shadow, which serves no clients", "remove one of them")
		}
	}
	return true
}

// maxHold bounds director.hold, the time for which a recovered region gets no new clients.
const maxHold = 10 * time.Minute

// Bounds of the journal size. The minimum, 1 MiB, holds a few routing plans of the largest fleet. The
// maximum, 1 TiB, is about the size of a whole disk.
const (
	minJournal = strict.Size(1 << 20)
	maxJournal = strict.Size(1 << 40)
)

// outputFile resolves the path of a file that the daemon creates. Only its directory must exist.
func (c *checker) outputFile(path string, name *string) {
	if *name == "" {
		return
	}
	*name = c.resolvePath(*name)
	if c.skip {
		return
	}
	dir := filepath.Dir(*name)
	switch err := c.disk.Do(func() error { return openFile(dir, true) }); {
	case isDiskFailure(err):
		c.warn(path, "cannot use the directory: "+err.Error(), "repair the volume; until then, rhumb runs without this file")
		return
	case errors.Is(err, fs.ErrNotExist):
		c.fail(path, fmt.Sprintf("directory %s does not exist", dir), "create the directory or correct the path")
	case err != nil:
		c.fail(path, "cannot use the directory: "+err.Error(), "use a directory that this user can write to")
	}
	const writable = 2 // W_OK of access(2)
	if err := syscall.Access(dir, writable); errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		c.warn(path, "this user cannot create files in "+dir, "make the directory writable for the user that runs rhumb")
	}
	if info, err := os.Stat(*name); err == nil && !info.Mode().IsRegular() {
		c.fail(path, fmt.Sprintf("%s is not a regular file", *name), "use the path of a file")
	}
}

// Longest prefixes of a location override. Clients are identified by their /24 or /48, so an override with
// a longer prefix would either apply to the whole /24 or /48, or match no client at all.
const (
	maxBits4 = 24
	maxBits6 = 48
)

func (c *checker) overrides(path string, list []Override) {
	first := map[netip.Prefix]string{}
	for i, o := range list {
		at := index(path, i)
		c.overrideLocation(at, o)
		if !c.network(at+".cidr", o.CIDR) {
			continue
		}
		longest := maxBits6
		if o.CIDR.Addr().Is4() {
			longest = maxBits4
		}
		if o.CIDR.Bits() > longest {
			c.fail(at+".cidr", fmt.Sprintf("%v is longer than /%d", o.CIDR, longest), fmt.Sprintf("use the enclosing /%d, the granularity at which clients are located", longest))
			continue
		}
		if other, duplicate := first[o.CIDR]; duplicate {
			c.fail(at+".cidr", fmt.Sprintf("%v is already the network of %s", o.CIDR, other), "remove one")
			continue
		}
		first[o.CIDR] = at
	}
}

// countryShape matches an ISO 3166-1 alpha-2 country code, such as DE.
var countryShape = regexp.MustCompile(`^[A-Z]{2}$`)

func (c *checker) overrideLocation(at string, o Override) {
	atPoint, given := c.doc.Has(at+".lat") || c.doc.Has(at+".lon"), 0
	for _, is := range []bool{atPoint, o.Country != "", o.Location != ""} {
		if is {
			given++
		}
	}
	switch {
	case given > 1:
		c.fail(at, "has more than one location", "keep one of country, location, and lat and lon")
	case given == 0:
		c.fail(at, "has no location", "give it a country, a location like aws/us-east-1, or lat and lon")
	case o.Country != "" && !countryShape.MatchString(o.Country):
		c.fail(at+".country", fmt.Sprintf("%q is not a country code", o.Country), "write two capital letters, like DE")
	case o.Country == "UK":
		c.fail(at+".country", `"UK" is not an ISO 3166-1 code`, "write GB")
	case o.Country != "" && !geo.HasCountry(o.Country):
		c.fail(at+".country", fmt.Sprintf("%q is not a country with a known location", o.Country), "use its ISO 3166-1 code, or give lat and lon")
	case o.Location != "":
		if _, what, remedy := cloudRegion(o.Location); what != "" {
			c.fail(at+".location", what, remedy)
		}
	case atPoint:
		c.location(at, o.Lat, o.Lon)
	}
}

func (c *checker) location(at string, lat, lon float64) {
	for _, v := range []struct {
		key          string
		value, bound float64
	}{{"lat", lat, 90}, {"lon", lon, 180}} {
		path := strict.Join(at, v.key)
		switch {
		case !c.doc.Has(path):
			c.fail(path, "is missing", "write it in degrees, like 50.11")
		case !(v.value >= -v.bound && v.value <= v.bound): // also rejects NaN
			c.fail(path, fmt.Sprintf("%v is out of range", v.value), fmt.Sprintf("write degrees from -%v to %v", v.bound, v.bound))
		}
	}
}

// isDiskFailure reports whether err comes from a failed disk or network file system rather than from a wrong path.
func isDiskFailure(err error) bool {
	return errors.Is(err, userfile.ErrDisk) || errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ESTALE) || errors.Is(err, syscall.ENOTCONN)
}
