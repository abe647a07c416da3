package issuer

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/issuertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type fields = map[string]any

func corp(s *issuertest.Server) Issuer {
	return Issuer{Name: "corp", URL: s.URL, Audience: issuertest.Audience}
}

// clocked is a Verifier whose clock the test advances.
type clocked struct {
	*Verifier
	t   *testing.T
	now time.Time
}

func newClocked(t *testing.T, cacheFile string, issuers ...Issuer) *clocked {
	c := &clocked{t: t, now: time.Now()}
	c.Verifier = New(Options{Now: func() time.Time { return c.now }})
	c.Set(issuers, cacheFile)
	return c
}

func (c *clocked) expect(what, token string, want error) {
	c.t.Helper()
	if key, err := c.Check(c.t.Context(), token, c.now); !errors.Is(err, want) || (key == nil) != (want != nil) {
		c.t.Errorf("%s: got %v, %v; want error %v", what, key, err, want)
	}
}

// tick advances the clock and does what Run does on each wakeup.
func (c *clocked) tick(d time.Duration) {
	c.now = c.now.Add(d)
	c.refresh(c.t.Context(), &c.current.Load().issuers[0], refreshEvery)
}

func TestInvalidTokensAreRefused(t *testing.T) {
	s, other := issuertest.New(t), issuertest.New(t)
	v := newClocked(t, "", corp(s))
	valid := strings.Split(s.Token(nil), ".")
	header := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	foreign := other.Token(fields{"iss": s.URL})
	other.Use(jose.JSONWebKey{Key: make([]byte, 32), Algorithm: "HS256"})
	for name, tt := range map[string]struct {
		token string
		want  error
	}{
		"valid":                 {s.Token(nil), nil},
		"one of two audiences":  {s.Token(fields{"aud": []string{"mail", issuertest.Audience}}), nil},
		"expired":               {s.Token(fields{"exp": v.now.Add(-expiryLeeway).Unix()}), errExpired},
		"just expired":          {s.Token(fields{"exp": v.now.Add(-5 * time.Second).Unix()}), nil},
		"just expired, forged":  {other.Token(fields{"iss": s.URL, "exp": v.now.Add(-5 * time.Second).Unix()}), errSignature},
		"Cognito":               {s.Token(fields{"aud": nil, "token_use": "access", "client_id": issuertest.Audience}), nil},
		"Cognito, another app":  {s.Token(fields{"aud": nil, "token_use": "access", "client_id": "mail"}), errAudience},
		"client of another API": {s.Token(fields{"aud": "mail", "token_use": "access", "client_id": issuertest.Audience}), errAudience},
		"no expiry":             {s.Token(fields{"exp": nil}), errExpired},
		"not valid yet":         {s.Token(fields{"nbf": v.now.Add(time.Hour).Unix()}), errSignature},
		"wrong audience":        {s.Token(fields{"aud": "mail"}), errAudience},
		"no audience":           {s.Token(fields{"aud": nil}), errAudience},
		"wrong issuer":          {s.Token(fields{"iss": other.URL}), errIssuer},
		"issuer is a list":      {s.Token(fields{"iss": []string{s.URL}}), errIssuer},
		"another issuer's key":  {foreign, errSignature},
		"unsigned":              {header(`{"alg":"none"}`) + "." + valid[1] + ".", errSignature},
		"signature removed":     {valid[0] + "." + valid[1] + ".", errSignature},
		"HMAC":                  {other.Token(fields{"iss": s.URL}), errSignature},
		"claims replaced":       {valid[0] + "." + strings.Split(s.Token(fields{"sub": "root"}), ".")[1] + "." + valid[2], errSignature},
		"not base64":            {"a.!.c", errMalformed},
		"too long":              {s.Token(fields{"pad": strings.Repeat("x", maxToken)}), errMalformed},
	} {
		v.tick(0)
		v.expect(name, tt.token, tt.want)
	}
	if other.Fetches.Load() != 0 {
		t.Error("an issuer that is not configured was contacted")
	}
}

func TestSeveralAudiences(t *testing.T) {
	s := issuertest.New(t)
	v := newClocked(t, "", Issuer{Name: "corp", URL: s.URL, Audiences: []string{"web", "cli"}})
	for audience, want := range map[string]error{"web": nil, "cli": nil, "mail": errAudience, "": errAudience} {
		v.expect(audience, s.Token(fields{"aud": audience}), want)
	}
}

func TestUnverifiedAddressIsNoSubject(t *testing.T) {
	s := issuertest.New(t)
	i := corp(s)
	i.SubjectClaim = "email"
	v := newClocked(t, "", i)
	for verified, want := range map[any]bool{true: true, "true": true, nil: true, false: false, "false": false, "1": true, "0": false} {
		for _, claim := range []string{"email_verified", "xms_edov"} {
			if _, err := v.Check(t.Context(), s.Token(fields{"email": "a@example.com", claim: verified}), v.now); (err == nil) != want {
				t.Errorf("with %s %#v: got the error %v", claim, verified, err)
			}
		}
	}
}

func TestSigningAlgorithms(t *testing.T) {
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	for algorithm, key := range map[string]any{"RS256": rsaKey, "PS384": rsaKey, "EdDSA": ed25519.NewKeyFromSeed(make([]byte, 32))} {
		s := issuertest.New(t)
		s.Use(jose.JSONWebKey{Key: key, Algorithm: algorithm}) // without a key ID
		i := corp(s)
		i.URL, i.KeysURL = "https://login.example.com", s.URL+"/keys"
		newClocked(t, "", i).expect(algorithm, s.Token(fields{"iss": i.URL}), nil)
	}
}

func TestGrants(t *testing.T) {
	s := issuertest.New(t)
	i := corp(s)
	for _, g := range [][2]string{
		{"groups", "ml"}, {"realm.roles", "ops"}, {"https://example.com/tier", "2"}, {"scope", "chat"}, {"admin", "true"},
		{"kubernetes.io.namespace", "team"}, {"access.app.example.com.roles", "llm"}, {"email", "a@example.com"},
	} {
		i.Grants = append(i.Grants, Grant{Claim: g[0], Value: g[1], Key: keyring.Key{Models: []core.ModelName{core.ModelName(g[1])}}})
	}
	v := newClocked(t, "", i)
	for _, tt := range []struct {
		claims fields
		model  core.ModelName // empty if no grant matches
	}{
		{fields{"groups": []string{"staff", "ml"}, "admin": true}, "ml"},
		{fields{"groups": "ml"}, "ml"},
		{fields{"groups": "not ml"}, ""},
		{fields{"groups": fields{"ml": 1}}, ""},
		{fields{"realm": fields{"roles": []string{"ops"}}}, "ops"},
		{fields{"realm": "ops"}, ""},
		{fields{"https://example.com/tier": 2}, "2"},
		{fields{"scope": "openid chat"}, "chat"},
		{fields{"admin": true}, "true"},
		{fields{"kubernetes": fields{"io": 1}, "kubernetes.io": fields{"namespace": "team"}}, "team"},
		{fields{"access": fields{"app.example.com": fields{"roles": []string{"llm"}}}}, "llm"},
		{fields{"email": "a@example.com", "email_verified": true}, "a@example.com"},
		{fields{"email": "a@example.com", "email_verified": false}, ""},
		{nil, ""},
	} {
		key, err := v.Check(t.Context(), s.Token(tt.claims), v.now)
		if tt.model == "" && !errors.Is(err, ErrNoGrant) || tt.model != "" && (err != nil || !slices.Equal(key.Models, []core.ModelName{tt.model})) {
			t.Errorf("%v: got %+v, %v; want the model %q", tt.claims, key, err, tt.model)
		}
	}
}

func TestKeyIDs(t *testing.T) {
	s := issuertest.New(t)
	i := corp(s)
	i.SubjectClaim = "email"
	v := newClocked(t, "", i)
	seen := map[string]bool{}
	for _, subject := range []string{"alice@example.com", "a\nb", "zoë", strings.Repeat("x", 500), printable("a\nb")} {
		key, err := v.Check(t.Context(), s.Token(fields{"email": subject}), v.now)
		if err != nil || seen[key.ID] || len(key.ID) > 128 || strings.ContainsAny(key.ID, "\në") || key.Label() != "corp:*" || v.Named(key.ID) == nil {
			t.Fatalf("%q: got %+v, %v", subject, key, err)
		}
		seen[key.ID] = true
	}
	if !seen["corp:alice@example.com"] || v.Named("other:alice") != nil || v.Named("corp") != nil {
		t.Errorf("got the IDs %v, or Named accepts an ID without a known issuer", seen)
	}
	if _, err := v.Check(t.Context(), s.Token(nil), v.now); err == nil {
		t.Error("a token without the subject claim was accepted")
	}
}

func TestKeysSurviveAnOutage(t *testing.T) {
	s, file := issuertest.New(t), filepath.Join(t.TempDir(), "issuers.json")
	token := s.Token(nil)
	if err := os.WriteFile(file, []byte(`{"issuers":`), 0o600); err != nil {
		t.Fatal(err)
	}
	s.Down.Store(true)
	v := newClocked(t, file, corp(s))
	v.expect("before the first fetch", token, ErrUnavailable)
	s.Down.Store(false)
	v.tick(retryEvery)
	s.Down.Store(true)
	v.tick(2 * refreshEvery)
	v.expect("during the outage", token, nil)
	v.Set([]Issuer{corp(s)}, "")
	v.expect("after a reload", token, nil)
	newClocked(t, file, corp(s)).expect("after a restart", token, nil)
	v.Set(nil, "")
	v.expect("after the issuer was removed", token, errIssuer)
}

func TestRequestsDoNotWriteTheCache(t *testing.T) {
	s := issuertest.New(t)
	v := newClocked(t, filepath.Join(t.TempDir(), "missing", "issuers.json"), corp(s))
	v.expect("a token that causes a fetch", s.Token(nil), nil)
	if failed := testutil.ToFloat64(v.failedSaves); failed != 0 {
		t.Errorf("a request made %v attempts to write the cache", failed)
	}
	v.tick(retryEvery)
	if failed := testutil.ToFloat64(v.failedSaves); failed != 1 {
		t.Errorf("%v failed saves were counted, want 1", failed)
	}
	v.expect("after the failed save", s.Token(nil), nil)
}

func TestRotation(t *testing.T) {
	s := issuertest.New(t)
	v := newClocked(t, "", corp(s))
	first := s.Token(nil)
	v.expect("the first key", first, nil)
	s.Rotate()
	for range 20 {
		v.expect("an unknown key just after a fetch", s.Token(nil), errSignature)
	}
	if n := s.Fetches.Load(); n != 1 {
		t.Errorf("unknown key IDs raised the number of fetches to %d", n)
	}
	v.now = v.now.Add(retryEvery)
	second := s.Token(nil)
	v.expect("the second key", second, nil)
	v.expect("a withdrawn key", first, errSignature)
	s.Rotate()
	v.tick(refreshEvery)
	v.expect("a key withdrawn before a periodic fetch", second, errSignature)
}

func FuzzCheck(f *testing.F) {
	s := issuertest.New(f)
	v, valid := New(Options{}), s.Token(nil)
	v.Set([]Issuer{corp(s)}, "")
	for _, seed := range []string{valid, "..", "e30.bnVsbA.", "e30.W10.e30"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, token string) {
		if key, err := v.Check(t.Context(), token, time.Now()); err == nil && key.ID != "corp:alice" {
			t.Errorf("accepted a token for %q", key.ID)
		}
	})
}
