package fleet

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Grant limits what a region may publish. It is empty for directors and operators.
//
// It is stored in a certificate extension as the DER encoding of
//
//	Grant ::= SEQUENCE {
//	    version   INTEGER,                      -- 1
//	    maxSlots  INTEGER,                      -- 0: no limit
//	    endpoints SEQUENCE OF SEQUENCE {
//	        url    Text,
//	        addrs  SEQUENCE OF Text },
//	    prefixes  SEQUENCE OF Text,
//	    geographies [0] SEQUENCE OF Text OPTIONAL }
//	Text ::= CHOICE { PrintableString, UTF8String }
//
// under object identifier 2.25.1395862869. Identifiers that start with 2.25 need no registration (ITU-T
// X.667). The last number was chosen at random, and fits in 32 bits so that every ASN.1 parser accepts
// it. The extension is not marked critical, because TLS libraries reject unknown critical extensions.
// An issuer's certificate has the grant in URI names instead; see urinames.go.
type Grant struct {
	// Endpoints lists the permitted endpoints and their permitted addresses. If an endpoint has none and there
	// are no Prefixes, the region may publish only its host name, which directors resolve.
	Endpoints []core.Endpoint
	// Prefixes are additional permitted address ranges, for load balancers whose addresses change.
	Prefixes []netip.Prefix
	// MaxSlots caps the slots reported per model, so that a stolen key cannot attract all traffic.
	// Zero means no limit.
	MaxSlots int
	// Geographies are the labels by which keys, host names and requests may select the region; see [core.Residency].
	Geographies []string
}

var grantOID = asn1.ObjectIdentifier{2, 25, 1395862869}

const grantVersion = 1

type grantDER struct {
	Version   int
	MaxSlots  int
	Endpoints []endpointDER
	Prefixes  []string
	// Geographies is last, where earlier releases ignore it.
	Geographies []string `asn1:"optional,omitempty,tag:0"`
}

type endpointDER struct {
	URL   string
	Addrs []string
}

// AllowsEndpoint checks that e's scheme, host and port match a granted endpoint and that each
// address belongs to that endpoint or a granted prefix. The error wraps ErrRefused.
func (g *Grant) AllowsEndpoint(e core.Endpoint) error {
	i := slices.IndexFunc(g.Endpoints, func(have core.Endpoint) bool {
		return have.Scheme == e.Scheme && strings.EqualFold(have.Host, e.Host) && have.Port == e.Port
	})
	if i < 0 {
		return fmt.Errorf("%w: the certificate does not allow the endpoint %s", ErrRefused, e.URL())
	}
	for _, a := range e.Addrs {
		inPrefix := slices.ContainsFunc(g.Prefixes, func(p netip.Prefix) bool { return p.Contains(a) })
		if !inPrefix && !slices.Contains(g.Endpoints[i].Addrs, a) {
			return fmt.Errorf("%w: the certificate does not allow the address %s for the endpoint %s", ErrRefused, a, e.URL())
		}
	}
	return nil
}

// AllowsResolved reports whether a director may serve address a, which it found by looking up the host
// name of e. If the grant lists that endpoint without addresses and has no Prefixes, any address is
// allowed. Otherwise the address must be one that the grant allows the region to publish itself.
func (g *Grant) AllowsResolved(e core.Endpoint, a netip.Addr) bool {
	e.Addrs = []netip.Addr{a}
	return g.AllowsEndpoint(e) == nil || len(g.Prefixes) == 0 && slices.ContainsFunc(g.Endpoints, func(have core.Endpoint) bool {
		return have.Scheme == e.Scheme && strings.EqualFold(have.Host, e.Host) && have.Port == e.Port && len(have.Addrs) == 0
	})
}

// AllowsStatus checks a status's endpoints, geographies and slot counts against the grant. The error wraps
// ErrRefused.
func (g *Grant) AllowsStatus(s *core.Status) error {
	for _, e := range s.Endpoints {
		if err := g.AllowsEndpoint(e); err != nil {
			return err
		}
	}
	for _, label := range s.Geographies {
		if !slices.Contains(g.Geographies, label) {
			return fmt.Errorf("%w: the certificate does not have the geography %q", ErrRefused, label)
		}
	}
	for i := range s.Models {
		if m := &s.Models[i]; g.MaxSlots > 0 && m.Slots > core.Slots(g.MaxSlots) {
			return fmt.Errorf("%w: the certificate allows %d slots per model, but %q reports %g", ErrRefused, g.MaxSlots, m.Name, float64(m.Slots)/1000)
		}
	}
	return nil
}

// extension encodes the grant as a certificate extension.
func (g *Grant) extension() (pkix.Extension, error) {
	if err := core.CheckGeographies(g.Geographies); err != nil {
		return pkix.Extension{}, err
	}
	out := grantDER{Version: grantVersion, MaxSlots: g.MaxSlots, Geographies: slices.Compact(slices.Sorted(slices.Values(g.Geographies)))}
	for _, e := range g.Endpoints {
		if _, err := core.ParseEndpoint(e.URL(), e.Addrs...); err != nil {
			return pkix.Extension{}, err
		}
		one := endpointDER{URL: e.URL()}
		for _, a := range e.Addrs {
			one.Addrs = append(one.Addrs, a.String())
		}
		out.Endpoints = append(out.Endpoints, one)
	}
	for _, p := range g.Prefixes {
		if !p.IsValid() || p != p.Masked() {
			return pkix.Extension{}, fmt.Errorf("address block %s must not have host bits set", p)
		}
		out.Prefixes = append(out.Prefixes, p.String())
	}
	if g.MaxSlots < 0 || g.MaxSlots > math.MaxInt32 {
		return pkix.Extension{}, fmt.Errorf("invalid limit of %d slots, want 0 (no limit) to %d", g.MaxSlots, math.MaxInt32)
	}
	der, err := asn1.Marshal(out)
	if err != nil {
		return pkix.Extension{}, fmt.Errorf("encode the certificate's list of allowed endpoints: %w", err)
	}
	return pkix.Extension{Id: grantOID, Value: der}, nil
}

// readGrant decodes the required grant extension (x509 rejects duplicates). Trailing fields
// from newer versions are ignored.
func readGrant(x *x509.Certificate) (Grant, error) {
	i := slices.IndexFunc(x.Extensions, isGrant)
	if i < 0 {
		return Grant{}, fmt.Errorf("missing grant extension %v, which lists the endpoints that the region may use", grantOID)
	}
	return decodeGrant(x.Extensions[i].Value)
}

func isGrant(e pkix.Extension) bool { return e.Id.Equal(grantOID) }

func decodeGrant(der []byte) (Grant, error) {
	var in grantDER
	rest, err := asn1.Unmarshal(der, &in)
	switch {
	case err != nil:
		return Grant{}, fmt.Errorf("decode grant extension: %w", err)
	case len(rest) > 0:
		return Grant{}, fmt.Errorf("decode grant extension: %d trailing bytes", len(rest))
	case in.Version < 1 || in.MaxSlots < 0:
		return Grant{}, fmt.Errorf("decode grant extension: invalid version %d or slot limit %d", in.Version, in.MaxSlots)
	}
	g := Grant{MaxSlots: in.MaxSlots, Geographies: in.Geographies}
	for _, one := range in.Endpoints {
		var addrs []netip.Addr
		for _, s := range one.Addrs {
			a, err := netip.ParseAddr(s)
			if err != nil {
				return Grant{}, fmt.Errorf("endpoint %q: %w", one.URL, err)
			}
			addrs = append(addrs, a)
		}
		e, err := core.ParseEndpoint(one.URL, addrs...)
		if err != nil {
			return Grant{}, err
		}
		g.Endpoints = append(g.Endpoints, e)
	}
	for _, s := range in.Prefixes {
		p, err := netip.ParsePrefix(s)
		if err != nil {
			return Grant{}, fmt.Errorf("address block %q: %w", s, err)
		}
		g.Prefixes = append(g.Prefixes, p)
	}
	return g, nil
}
