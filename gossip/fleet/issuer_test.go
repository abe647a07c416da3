package fleet_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/fleet/certmanagertest"
	"github.com/rhumb-lb/rhumb/internal/core"
)

type (
	secret = certmanagertest.Secret
	spec   = certmanagertest.Spec
	key    = certmanagertest.Key
)

const day = 24 * time.Hour

var (
	quickKey   = key{Algorithm: "ECDSA"}
	regionURIs = []string{"rhumb://region/eu-west", "rhumb://endpoint/https://eu.example.com"}
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newIssuer(k key) *secret {
	return must(certmanagertest.SelfSigned(spec{CommonName: "rhumb", IsCA: true, PrivateKey: k}, now))
}

func trusting(ca *secret, own ...*fleet.Authority) *fleet.Roots {
	r := fleet.NewRoots(own...)
	return must(r, r.TrustIssuer(ca.CA))
}

func issued(ca *secret, at time.Time, uris ...string) *fleet.Identity {
	s := must(ca.Issue(spec{URIs: uris, PrivateKey: quickKey}, at))
	return must(fleet.ParseIdentity(s.Cert, s.Key, trusting(ca).WithIssuerOperators(true).WithJobs(), at))
}

func TestIssuersKeyTypesSignRecordsTokensAndTLS(t *testing.T) {
	rsaRoot := newIssuer(key{})
	intermediate := must(newIssuer(quickKey).Issue(spec{CommonName: "cluster", IsCA: true}, now))
	for name, c := range map[string]struct {
		ca  *secret
		key key
	}{
		"defaults":       {rsaRoot, key{}},
		"PKCS8":          {rsaRoot, key{Encoding: "PKCS8"}},
		"ECDSA":          {newIssuer(quickKey), key{Algorithm: "ECDSA", Size: 384}},
		"Ed25519":        {newIssuer(key{Algorithm: "Ed25519"}), key{Algorithm: "Ed25519"}},
		"intermediate":   {intermediate, key{}},
		"ECDSA in PKCS8": {intermediate, key{Algorithm: "ECDSA", Encoding: "PKCS8"}},
	} {
		t.Run(name, func(t *testing.T) {
			s, roots := must(c.ca.Issue(spec{URIs: regionURIs, PrivateKey: c.key}, now)), trusting(c.ca)
			id := must(fleet.ParseIdentity(s.Cert, s.Key, roots, now))
			twin := must(fleet.ParseIdentity(s.Cert, s.Key, roots, now))
			if !bytes.Equal(id.Cert.DER, twin.Cert.DER) || !bytes.Equal(id.DeriveSecret("a"), twin.DeriveSecret("a")) {
				t.Error("two agents with the same files have different identities")
			}
			cert, err := fleet.NewTokenVerifier(roots).Verify("test", must(fleet.ParseToken(id.Token("test", []byte("hello")))), now)
			if err != nil || !reflect.DeepEqual(cert, id.Cert) {
				t.Errorf("a peer sees %+v, %v; want %+v", cert, err, id.Cert)
			}
			config := fleet.Mutual(func() *fleet.Identity { return id }, roots, func() time.Time { return now }, func(*fleet.Cert) error { return nil })
			a, b := net.Pipe()
			served := make(chan error)
			go func() { served <- errors.Join(tls.Server(a, config).Handshake(), a.Close()) }()
			if err := errors.Join(tls.Client(b, config).Handshake(), <-served); err != nil {
				t.Errorf("mutual TLS: %v", err)
			}
		})
	}
}

func TestIssuerMakesOperatorsOnlyWithTheSetting(t *testing.T) {
	ca := newIssuer(quickKey)
	for _, role := range []fleet.Role{fleet.RoleOperator, fleet.RoleAccessEditor, fleet.RoleAccessReader} {
		der, roots := issued(ca, now, "rhumb://"+string(role)+"/alice").Cert.DER, trusting(ca, authority(t)).WithJobs()
		if _, err := roots.Verify(der, now); !errors.Is(err, fleet.ErrRefused) || !strings.Contains(err.Error(), "issuer_operators") {
			t.Errorf("%s by default: %v", role, err)
		}
		if _, err := roots.WithIssuerOperators(true).Verify(der, now); err != nil {
			t.Errorf("%s with the setting: %v", role, err)
		}
	}
}

// A cluster may hold the key of the issuer's CA, and could then add Rhumb's extension or sign a revocation list.
func TestIssuersKeyIsNoFleetKey(t *testing.T) {
	ca := newIssuer(key{Algorithm: "Ed25519"})
	holder, roots := must(fleet.ParseAuthority(ca.Cert, ca.Key)), trusting(ca, authority(t))
	operator := must(holder.Issue(fleet.Request{Role: fleet.RoleOperator, Name: "alice"}, now))
	if _, err := roots.Verify(operator.Cert.DER, now); !errors.Is(err, fleet.ErrRefused) {
		t.Errorf("an operator with the extension: %v", err)
	}
	if _, err := roots.ParseRevoked(must(holder.Revoke(nil, nil, now)).DER); !errors.Is(err, fleet.ErrRefused) {
		t.Errorf("a revocation list: %v", err)
	}
}

func TestSigningKeyGivesNoRights(t *testing.T) {
	ca := newIssuer(quickKey)
	region, director := issued(ca, now, regionURIs...).TLS().Certificate, issued(ca, now, "rhumb://director/ns1").TLS().Certificate
	own := authority(t)
	for name, chain := range map[string][][]byte{
		"another member's certificate": {region[0], director[1]},
		"no signing key":               {region[1]},
		"no holder":                    {region[0]},
		"a certificate of keygen":      {region[0], must(own.Issue(request(), now)).Cert.DER},
		"another issuer":               issued(newIssuer(quickKey), now, regionURIs...).TLS().Certificate,
	} {
		if c, err := trusting(ca, own).Verify(slices.Concat(chain...), now); !errors.Is(err, fleet.ErrRefused) {
			t.Errorf("%s: %+v, %v", name, c, err)
		}
	}
}

func TestIssuersFilesAreChecked(t *testing.T) {
	ca := newIssuer(quickKey)
	a, b := must(ca.Issue(spec{URIs: regionURIs, PrivateKey: quickKey}, now)), must(ca.Issue(spec{URIs: regionURIs}, now))
	weak := must(ca.Issue(spec{URIs: regionURIs, PrivateKey: key{Size: 1024}}, now))
	for want, files := range map[string][2][]byte{
		"does not match": {a.Cert, b.Key}, "at least 2048": {weak.Cert, weak.Key}, "CA certificate": {ca.Cert, ca.Key}, "no PEM block": {a.Cert, a.Cert},
	} {
		if _, err := fleet.ParseIdentity(files[0], files[1], trusting(ca), now); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want an error with %q", err, want)
		}
	}
}

func TestIssuersDates(t *testing.T) {
	ca := newIssuer(quickKey)
	intermediate := must(ca.Issue(spec{CommonName: "cluster", IsCA: true, Duration: "240h", PrivateKey: quickKey}, now))
	first, renewed := issued(ca, now, regionURIs...), issued(ca, now.Add(60*day), regionURIs...)
	renewedCA := must(new(secret).Reissue(ca, spec{CommonName: "rhumb", IsCA: true}, now.Add(60*day)))
	for name, c := range map[string]struct {
		id    *fleet.Identity
		ca    *secret
		at    time.Duration
		valid bool
	}{
		"a peer's clock is behind":               {first, ca, -time.Minute, true},
		"it is far behind":                       {first, ca, -time.Hour, false},
		"expired":                                {first, ca, 91 * day, false},
		"the copy of the CA has expired":         {renewed, ca, 120 * day, true},
		"a signature precedes the CA's renewal":  {first, renewedCA, day, true},
		"the intermediate CA is valid":           {issued(intermediate, now, regionURIs...), ca, 9 * day, true},
		"the intermediate CA is the first to go": {issued(intermediate, now, regionURIs...), ca, 11 * day, false},
	} {
		roots, at := trusting(c.ca), now.Add(c.at)
		if _, err := roots.Verify(c.id.Cert.DER, at); (err == nil) != c.valid || (c.id.Cert.Valid(at) == nil) != c.valid {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := roots.Verify(c.id.Cert.DER, fleet.LastValid(c.id.Cert.DER, roots, now.Add(year))); err != nil {
			t.Errorf("%s: a stored certificate cannot be restored: %v", name, err)
		}
	}
}

// Peers look a certificate up by its ID, so they would otherwise keep the earlier grant.
func TestRenewalWithTheSameKeyHasAnotherID(t *testing.T) {
	ca := newIssuer(quickKey)
	before := must(ca.Issue(spec{URIs: regionURIs, PrivateKey: quickKey}, now))
	after := must(ca.Reissue(before, spec{URIs: append(regionURIs[:2:2], "rhumb://geography/eu")}, now))
	if must(trusting(ca).VerifyFile(before.Cert, now)).KeyID == must(trusting(ca).VerifyFile(after.Cert, now)).KeyID {
		t.Error("the IDs are equal")
	}
}

func TestReloadAddsIssuersAndKeepsTheFleetsID(t *testing.T) {
	old, next := newIssuer(quickKey), newIssuer(quickKey)
	roots := trusting(old)
	view := roots.WithJobs()
	if dropped := roots.TrustIssuersOf(trusting(next)); len(dropped) != 1 {
		t.Errorf("dropped %v, want the old CA", dropped)
	}
	for _, ca := range []*secret{old, next} {
		if _, err := view.Verify(issued(ca, now, regionURIs...).Cert.DER, now); err != nil {
			t.Error(err)
		}
	}
	if a, b := trusting(old), trusting(next); !a.Equal(b) || !slices.Equal(a.IDs(), b.IDs()) {
		t.Errorf("another CA of the issuer needs a restart, or disowns the saved state: %v, %v", a.IDs(), b.IDs())
	}
}

func parseURIs(text string) (fleet.Request, error) {
	var names []*url.URL
	for _, name := range strings.Fields(text) {
		u, err := url.Parse(name)
		if err != nil {
			return fleet.Request{}, err
		}
		names = append(names, u)
	}
	return fleet.ParseURINames(names)
}

const fullGrant = `spiffe://cluster.local/ns/a rhumb://geography/eu rhumb://region/eu-west rhumb://geography/de rhumb://max-slots/64
	rhumb://endpoint/https://eu.example.com?address=192.0.2.1&address=2001:db8::1 rhumb://endpoint/http://[2001:db8::2]:8000
	rhumb://network/198.51.100.0/24`

func TestURINames(t *testing.T) {
	want := fleet.Request{Role: fleet.RoleRegion, Name: "eu-west", Grant: fleet.Grant{
		Endpoints: []core.Endpoint{endpoint("https://eu.example.com", "192.0.2.1", "2001:db8::1"), endpoint("http://[2001:db8::2]:8000")},
		Prefixes:  []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}, MaxSlots: 64, Geographies: []string{"de", "eu"},
	}}
	if got := issued(newIssuer(quickKey), now, strings.Fields(fullGrant)...).Cert; got.Name != want.Name || !reflect.DeepEqual(got.Grant, want.Grant) {
		t.Errorf("got %+v, want %+v", got.Grant, want)
	}
	region := strings.Join(regionURIs, " ") + " "
	for _, wrong := range []string{
		"", "rhumb://region/eu-west", "rhumb://director/NS1", "rhumb://director/ns1 rhumb://geography/eu", "rhumb:director/ns1",
		region + "rhumb://director/ns1", region + "rhumb://region/us-east", region + "rhumb://only-model/llama",
		region + "rhumb://endpoint/a.example.com", region + "rhumb://endpoint/https://*.example.com", region + "rhumb://endpoint/https://EU.example.com:443",
		region + "rhumb://endpoint/https://a.example.com?adress=192.0.2.1", region + "rhumb://endpoint/https://a.example.com?address=",
		region + "rhumb://network/192.0.2.1/24", region + "rhumb://geography/", region + "rhumb://geography/eu?x=1",
		region + "rhumb://max-slots/0", region + "rhumb://max-slots/1 rhumb://max-slots/2",
	} {
		if r, err := parseURIs(wrong); err == nil {
			t.Errorf("%q gives %+v", wrong, r)
		}
	}
}

// FuzzURINames checks that URI names grant only what rhumb keygen could.
func FuzzURINames(f *testing.F) {
	f.Add(fullGrant)
	f.Add("rhumb://director/ns1")
	a := must(fleet.NewAuthority("fuzz", now, year))
	f.Fuzz(func(t *testing.T, text string) {
		r, err := parseURIs(text)
		if err != nil {
			return
		}
		if _, err := a.Issue(r, now); err != nil {
			t.Errorf("%+v: %v", r, err)
		}
		for _, e := range r.Grant.Endpoints {
			if err := r.Grant.AllowsEndpoint(e); err != nil {
				t.Errorf("a grant that does not allow its own endpoint: %v", err)
			}
		}
	})
}

func FuzzVerifyIssuerChain(f *testing.F) {
	ca := must(newIssuer(quickKey).Issue(spec{CommonName: "cluster", IsCA: true, PrivateKey: quickKey}, now))
	id, roots := issued(ca, now, regionURIs...), trusting(ca)
	f.Add(uint16(0), uint16(0), []byte{})
	f.Add(uint16(100), uint16(1), []byte{0})
	sig := id.Sign("test", nil)
	// Each process of the fuzzer has keys of its own, so an input is an edit of the chain.
	f.Fuzz(func(t *testing.T, at, removed uint16, added []byte) {
		from := int(at) % (len(id.Cert.DER) + 1)
		der := slices.Concat(id.Cert.DER[:from], added, id.Cert.DER[min(from+int(removed), len(id.Cert.DER)):])
		fleet.LastValid(der, roots, now)
		if c, err := roots.Verify(der, now); err == nil && (c.KeyID != id.Cert.KeyID || c.Verify("test", nil, sig, now) != nil) {
			t.Errorf("trusted a certificate or key that was never issued: %+v", c)
		}
	})
}
