package fleet

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// parseURINames reads the holder and the grant from the URI names of an issuer's certificate:
//
//	rhumb://ROLE/NAME
//	rhumb://endpoint/URL?address=IP&address=IP
//	rhumb://network/CIDR
//	rhumb://geography/LABEL
//	rhumb://max-slots/NUMBER
//
// It ignores other schemes. It refuses other names of this scheme, because they may be restrictions.
func parseURINames(names []*url.URL) (Request, error) {
	var r Request
	for _, u := range names {
		if u.Scheme != "rhumb" {
			continue
		}
		if err := r.addURIName(u); err != nil {
			return Request{}, fmt.Errorf("URI name %q: %w", u, err)
		}
	}
	if r.Role == "" {
		return Request{}, errors.New("the certificate has no URI name like rhumb://region/eu-west")
	}
	slices.Sort(r.Grant.Geographies)
	r.Grant.Geographies = slices.Compact(r.Grant.Geographies)
	if err := errors.Join(r.Grant.checkFor(r.Role), core.CheckGeographies(r.Grant.Geographies)); err != nil {
		return Request{}, fmt.Errorf("the URI names of %s %q: %w", r.Role, r.Name, err)
	}
	return r, nil
}

func (r *Request) addURIName(u *url.URL) (err error) {
	value, g := strings.TrimPrefix(u.Path, "/"), &r.Grant
	if u.User != nil || u.Fragment != "" || u.RawQuery != "" && u.Host != "endpoint" {
		return errors.New("unexpected user, query or fragment")
	}
	switch u.Host {
	case "endpoint":
		return g.addEndpoint(value, u.RawQuery)
	case "network":
		p, err := netip.ParsePrefix(value)
		if err != nil || p != p.Masked() {
			return errors.New("want an address block without host bits, such as 192.0.2.0/24")
		}
		g.Prefixes = append(g.Prefixes, p)
	case "geography":
		g.Geographies = append(g.Geographies, value)
	case "max-slots":
		slots, err := strconv.ParseInt(value, 10, 32)
		if err != nil || slots <= 0 || g.MaxSlots != 0 {
			return errors.New("want one positive number of slots")
		}
		g.MaxSlots = int(slots)
	default:
		earlier := r.Role
		if r.Role, r.Name, err = parseSubject(u); err == nil && earlier != "" {
			return errors.New("the certificate already names a holder")
		}
	}
	return err
}

func (g *Grant) addEndpoint(endpoint, query string) error {
	values, err := url.ParseQuery(query)
	if err != nil || len(values) > 1 || len(values) == 1 && !values.Has("address") {
		return errors.New("the query may hold only address=IP")
	}
	var addrs []netip.Addr
	for _, text := range values["address"] {
		a, err := netip.ParseAddr(text)
		if err != nil {
			return err
		}
		addrs = append(addrs, a)
	}
	e, err := core.ParseEndpoint(endpoint, addrs...)
	if err != nil {
		return err
	}
	if g.AllowsEndpoint(core.Endpoint{Scheme: e.Scheme, Host: e.Host, Port: e.Port}) == nil {
		return errors.New("the endpoint is listed twice; give all its addresses in one name")
	}
	g.Endpoints = append(g.Endpoints, e)
	return nil
}
