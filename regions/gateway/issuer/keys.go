package issuer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

// This file replaces go-oidc's RemoteKeySet. That type contacts the issuer for every token with an unknown
// key ID, which lets any client flood the issuer, and it never drops a withdrawn key until then.
const (
	// refreshEvery is the interval between fetches, and so the longest time for which a key that the issuer
	// has withdrawn is accepted.
	refreshEvery = 5 * time.Minute
	// retryEvery is the interval between fetches after a failure, and between those caused by unknown key IDs.
	retryEvery   = 10 * time.Second
	fetchTimeout = 5 * time.Second
	// maxDocument is the size of the largest discovery document or key set that is read.
	maxDocument = 1 << 20
)

// algorithms lists the accepted signature algorithms. HMAC is excluded because its key would be the
// issuer's public key, which everyone knows.
var algorithms = []string{oidc.RS256, oidc.RS384, oidc.RS512, oidc.PS256, oidc.PS384, oidc.PS512, oidc.ES256, oidc.ES384, oidc.ES512, oidc.EdDSA}

// source says where an issuer's keys come from. keysURL is empty if it is found by discovery.
type source struct{ issuer, keysURL string }

func (s source) String() string { return strings.TrimSpace(s.issuer + " " + s.keysURL) }

// keySet holds the last keys that were fetched from an issuer.
type keySet struct {
	source source
	latest atomic.Pointer[jose.JSONWebKeySet] // nil until the first success

	mu        sync.Mutex // held during a fetch; guards the fields below
	attempted time.Time  // end of the last fetch
	failed    bool
}

// candidates returns the keys that a signature with the given key ID may have been made with.
func (s *keySet) candidates(id string) []jose.JSONWebKey {
	set := s.latest.Load()
	if set == nil {
		return nil
	}
	if id == "" {
		return set.Keys
	}
	return set.Key(id)
}

// signatures implements oidc.KeySet for one issuer.
type signatures struct {
	verifier *Verifier
	issuer   *trusted
}

// VerifySignature returns the payload of a token that one of the issuer's keys has signed.
func (s signatures) VerifySignature(ctx context.Context, token string) ([]byte, error) {
	var allowed []jose.SignatureAlgorithm
	for _, name := range algorithms {
		allowed = append(allowed, jose.SignatureAlgorithm(name))
	}
	signed, err := jose.ParseSignedCompact(token, allowed)
	if err != nil {
		return nil, err
	}
	header := signed.Signatures[0].Header
	if len(s.issuer.keys.candidates(header.KeyID)) == 0 {
		// The issuer may have added a key. Other requests wait for this fetch, so a disconnect must not end it.
		s.verifier.update(context.WithoutCancel(ctx), s.issuer, retryEvery)
	}
	for _, key := range s.issuer.keys.candidates(header.KeyID) {
		if payload, err := signed.Verify(key); err == nil {
			return payload, nil
		}
	}
	return nil, errSignature
}

// Run fetches the issuers' signing keys, at once and then periodically, until ctx is done.
func (v *Verifier) Run(ctx context.Context) error {
	for {
		var wg sync.WaitGroup
		issuers := v.current.Load().issuers
		for i := range issuers {
			wg.Go(func() { v.refresh(ctx, &issuers[i], refreshEvery) })
		}
		wg.Wait()
		var again <-chan time.Time
		if len(issuers) > 0 {
			again = time.After(retryEvery)
		}
		select {
		case <-ctx.Done():
			v.save()
			return nil
		case <-v.changed:
		case <-again:
		}
	}
}

// refresh updates an issuer's keys and the cache file. Requests only update, so that they never wait for the disk.
func (v *Verifier) refresh(ctx context.Context, t *trusted, maxAge time.Duration) {
	v.update(ctx, t, maxAge)
	v.save()
}

// update fetches an issuer's keys unless the last attempt is more recent than maxAge or, if it failed,
// than retryEvery. A failure leaves the previous keys in use.
func (v *Verifier) update(ctx context.Context, t *trusted, maxAge time.Duration) {
	s := t.keys
	s.mu.Lock()
	defer s.mu.Unlock()
	if age := v.now().Sub(s.attempted); age < retryEvery || age < maxAge && !s.failed {
		return
	}
	set, err := v.fetch(ctx, s.source)
	failedBefore := s.failed
	s.attempted, s.failed = v.now(), err != nil
	switch {
	case err == nil:
		v.fetches.WithLabelValues(t.Name, "ok").Inc()
		if s.latest.Swap(set) == nil || failedBefore {
			v.log.Info("fetched the issuer's signing keys", "issuer", t.Name, "keys", len(set.Keys))
		}
		v.unsaved.Store(true)
	case ctx.Err() == nil:
		v.fetches.WithLabelValues(t.Name, "error").Inc()
		if !failedBefore {
			v.log.Warn("failed to fetch the issuer's signing keys; retrying, and using any cached keys meanwhile",
				"issuer", t.Name, "cached", len(s.candidates("")), "error", err)
		}
	}
}

// fetch downloads an issuer's signing keys.
func (v *Verifier) fetch(ctx context.Context, s source) (*jose.JSONWebKeySet, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	if s.keysURL == "" {
		document, err := v.get(ctx, strings.TrimSuffix(s.issuer, "/")+"/.well-known/openid-configuration")
		if err != nil {
			return nil, err
		}
		var provider oidc.ProviderConfig
		switch err := json.Unmarshal(document, &provider); {
		case err != nil:
			return nil, fmt.Errorf("parse the discovery document: %w", err)
		case provider.IssuerURL != s.issuer:
			return nil, fmt.Errorf("the discovery document is for the issuer %.200q; configure exactly that URL", provider.IssuerURL)
		case strings.HasPrefix(s.issuer, "https:") && !strings.HasPrefix(provider.JWKSURL, "https:"):
			return nil, errors.New("the discovery document has no https URL in jwks_uri")
		}
		s.keysURL = provider.JWKSURL
	}
	document, err := v.get(ctx, s.keysURL)
	if err != nil {
		return nil, err
	}
	return parseKeys(document)
}

func (v *Verifier) get(ctx context.Context, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	res, err := v.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", url, res.Status)
	}
	return io.ReadAll(io.LimitReader(res.Body, maxDocument))
}

// keepTLS follows a few redirects, but none from HTTPS to HTTP.
func keepTLS(req *http.Request, via []*http.Request) error {
	if len(via) > 5 || via[0].URL.Scheme == "https" && req.URL.Scheme != "https" {
		return http.ErrUseLastResponse
	}
	return nil
}

// parseKeys returns the public signing keys in a JWK set. It skips keys that it cannot parse, as RFC 7517
// section 5 asks, so that an issuer can add new types of key.
func parseKeys(document []byte) (*jose.JSONWebKeySet, error) {
	var raw struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(document, &raw); err != nil {
		return nil, fmt.Errorf("parse the key set: %w", err)
	}
	set := &jose.JSONWebKeySet{}
	for _, text := range raw.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(text) == nil && key.IsPublic() && slices.Contains([]string{"", "sig"}, key.Use) {
			set.Keys = append(set.Keys, key)
		}
	}
	if len(set.Keys) == 0 {
		return nil, errors.New("the key set has no public signing key")
	}
	return set, nil
}
