package core

import (
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
)

// RegionID names a region: a site with pods and a public endpoint. It is also a DNS
// label ("eu-west.region.<zone>"), so it must be lower case; see [RegionID.Validate].
type RegionID string

// AgentID names one agent process of a region, unique in the fleet. By
// convention "<region>/<agent>".
type AgentID string

// maxLabel is the longest DNS label, RFC 1035 section 2.3.4.
const maxLabel = 63

// Validate returns an error unless id is a lower-case DNS label of at most 63
// letters, digits and inner hyphens.
func (id RegionID) Validate() error {
	if label := toLabel(string(id)); label != string(id) || id == "" {
		return fmt.Errorf("region name %q is not a lower-case DNS label (a-z, 0-9, inner hyphens, at most %d bytes)", string(id), maxLabel)
	}
	return nil
}

// toLabel converts a name to a DNS label. It lowercases, replaces characters
// outside [a-z0-9-] with hyphens, truncates to 63 bytes and trims outer
// hyphens.
func toLabel(name string) string {
	label := strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= '0' && r <= '9', r == '-':
			return r
		case r >= 'A' && r <= 'Z':
			return r - 'A' + 'a'
		default:
			return '-'
		}
	}, name)
	if len(label) > maxLabel {
		label = label[:maxLabel]
	}
	return strings.Trim(label, "-")
}

// Location is a point on the globe in millionths of a degree (about 11 cm),
// latitude in [-90e6, 90e6], longitude in [-180e6, 180e6].
type Location struct {
	Lat int32 `json:"Lat"`
	Lon int32 `json:"Lon"`
}

// Endpoint is a region's public address. Addrs are the IP addresses for DNS
// answers, and default to Host if that is an IP address.
type Endpoint struct {
	Scheme string       `json:"Scheme"` // "http" or "https"
	Host   string       `json:"Host"`   // name or address, without brackets
	Port   uint16       `json:"Port"`
	Addrs  []netip.Addr `json:"Addrs"`
}

// ParseEndpoint parses a URL such as "https://eu.example.com" or
// "http://192.0.2.1:8080". If the host is a name, addrs supplies its IP
// addresses.
func ParseEndpoint(raw string, addrs ...netip.Addr) (Endpoint, error) {
	u, err := url.Parse(raw)
	if err != nil {
		return Endpoint{}, fmt.Errorf("endpoint %q: %w", raw, err)
	}
	e := Endpoint{Scheme: u.Scheme, Host: u.Hostname(), Addrs: addrs}
	switch {
	case u.Scheme == "http":
		e.Port = 80
	case u.Scheme == "https":
		e.Port = 443
	default:
		return Endpoint{}, fmt.Errorf("endpoint %q: the scheme must be http or https", raw)
	}
	if e.Host == "" || u.User != nil || (u.Path != "" && u.Path != "/") || u.RawQuery != "" {
		return Endpoint{}, fmt.Errorf("endpoint %q: want scheme, host and port only, like https://eu.example.com:8443", raw)
	}
	if p := u.Port(); p != "" {
		n, err := strconv.ParseUint(p, 10, 16)
		if err != nil || n == 0 {
			return Endpoint{}, fmt.Errorf("endpoint %q: the port must be 1 to 65535", raw)
		}
		e.Port = uint16(n)
	}
	if ip, err := netip.ParseAddr(e.Host); err == nil && len(addrs) == 0 {
		e.Addrs = []netip.Addr{ip.Unmap()}
	}
	return e, nil
}

// HostPort is the endpoint's "host:port", with brackets around an IPv6 address.
func (e Endpoint) HostPort() string {
	if strings.Contains(e.Host, ":") {
		return "[" + e.Host + "]:" + strconv.Itoa(int(e.Port))
	}
	return e.Host + ":" + strconv.Itoa(int(e.Port))
}

// URL is the endpoint as a base URL without a trailing slash.
func (e Endpoint) URL() string { return e.Scheme + "://" + e.HostPort() }
