// Package issuertest runs an OpenID Connect issuer for tests.
package issuertest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// Audience is the default audience of tokens.
const Audience = "inference"

// Server serves a discovery document and one signing key on a loopback address.
type Server struct {
	URL string
	// Down makes the server respond with 503.
	Down atomic.Bool
	// Fetches counts the requests for the key set.
	Fetches atomic.Int64

	tb  testing.TB
	key atomic.Pointer[jose.JSONWebKey]
}

// New starts a server that runs until the test ends.
func New(tb testing.TB) *Server {
	tb.Helper()
	s := &Server{tb: tb}
	s.Rotate()
	server := httptest.NewServer(http.HandlerFunc(s.serve))
	tb.Cleanup(server.Close)
	s.URL = server.URL
	return s
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	switch {
	case s.Down.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path == "/.well-known/openid-configuration":
		_ = json.NewEncoder(w).Encode(map[string]string{"issuer": "http://" + r.Host, "jwks_uri": "http://" + r.Host + "/keys"})
	case r.URL.Path == "/keys":
		s.Fetches.Add(1)
		_ = json.NewEncoder(w).Encode(map[string][]any{"keys": {map[string]string{"kty": "future"}, s.key.Load().Public()}})
	default:
		http.NotFound(w, r)
	}
}

// Rotate replaces the signing key by an ECDSA key with a new ID.
func (s *Server) Rotate() {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		s.tb.Fatal(err)
	}
	s.Use(jose.JSONWebKey{Key: key, KeyID: rand.Text(), Algorithm: string(jose.ES256)})
}

// Use replaces the signing key.
func (s *Server) Use(key jose.JSONWebKey) { s.key.Store(&key) }

// Token returns a token for the subject "alice" that is valid for an hour. claims are added to its
// claims, and a nil value removes one.
func (s *Server) Token(claims map[string]any) string {
	s.tb.Helper()
	all := map[string]any{"iss": s.URL, "aud": Audience, "sub": "alice", "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(all, claims)
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })
	payload, err := json.Marshal(all)
	if err != nil {
		s.tb.Fatal(err)
	}
	key := s.key.Load()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(key.Algorithm), Key: key}, nil)
	if err != nil {
		s.tb.Fatal(err)
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		s.tb.Fatal(err)
	}
	token, err := signed.CompactSerialize()
	if err != nil {
		s.tb.Fatal(err)
	}
	return token
}
