package issuer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// maxToken is the length in bytes above which a token is refused without being parsed.
const maxToken = 16 << 10

// expiryLeeway is how long a token is accepted after it has expired, because clocks differ and requests take time
// to arrive.
const expiryLeeway = 30 * time.Second

// Errors of [Verifier.Check] that do not mean that the token is invalid.
var (
	// ErrNoGrant means that the token is valid, but its claims match no grant.
	ErrNoGrant = errors.New("the token's claims do not grant access to this service")
	// ErrUnavailable means that the issuer's signing keys have not been fetched yet.
	ErrUnavailable = errors.New("the signing keys of the token's issuer are not available yet; retry later")
)

var (
	errMalformed = errors.New("the token is not a valid JWT")
	errIssuer    = errors.New("the token's issuer is not trusted")
	errSignature = errors.New("the token is not signed by a key of its issuer, or is not valid yet")
	errExpired   = errors.New("the token has expired, or has no expiry time")
	errAudience  = errors.New("the token is for another audience")
)

// Options configure a [Verifier]. All fields are optional.
type Options struct {
	// Dial connects to issuers.
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	Now      func() time.Time
	Logger   *slog.Logger
	Registry *prometheus.Registry
}

// Verifier checks tokens against a list of issuers that can be replaced. It is safe for concurrent use.
type Verifier struct {
	now     func() time.Time
	log     *slog.Logger
	client  *http.Client
	fetches *prometheus.CounterVec // issuer, result
	current atomic.Pointer[config]
	changed chan struct{} // wakes Run; capacity 1

	disk        userfile.Disk // runs the operations on the cache file
	unsaved     atomic.Bool   // keys have been fetched since the last save
	failedSaves prometheus.Counter
}

// config is the result of one call to [Verifier.Set].
type config struct {
	issuers   []trusted
	cacheFile string
}

// trusted is an issuer with its signing keys.
type trusted struct {
	Issuer
	keys *keySet
}

// New returns a Verifier that trusts no issuer. Call [Verifier.Run] to keep its keys current.
func New(o Options) *Verifier {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: o.Dial, DisableKeepAlives: true}
	v := &Verifier{now: o.Now, log: o.Logger, client: &http.Client{Transport: transport, CheckRedirect: keepTLS}, changed: make(chan struct{}, 1)}
	if v.now == nil {
		v.now = time.Now
	}
	v.log = cmp.Or(v.log, slog.New(slog.DiscardHandler))
	v.log = v.log.With("component", "issuer")
	v.registerMetrics(o.Registry)
	v.current.Store(&config{})
	return v
}

// Set replaces the trusted issuers, which must be valid. An issuer whose URLs are unchanged keeps its
// signing keys. If cacheFile is not empty, the keys are saved there and new issuers start with the saved
// ones, so that a restart does not depend on the issuer. Set must not be called concurrently.
func (v *Verifier) Set(issuers []Issuer, cacheFile string) {
	before, next := v.current.Load(), &config{cacheFile: cacheFile}
	saved := v.load(cacheFile)
	for _, i := range issuers {
		keys := &keySet{source: source{i.URL, i.KeysURL}}
		if n := slices.IndexFunc(before.issuers, func(t trusted) bool { return t.keys.source == keys.source }); n >= 0 {
			keys = before.issuers[n].keys
		} else if set, err := parseKeys(saved[keys.source.String()]); err == nil {
			keys.latest.Store(set)
		}
		next.issuers = append(next.issuers, trusted{i, keys})
	}
	v.current.Store(next)
	wakeup.Notify(v.changed)
}

// Handles reports whether a credential has the form of a JWT and any issuer is trusted. A nil Verifier
// handles nothing.
func (v *Verifier) Handles(credential string) bool {
	return v != nil && strings.Count(credential, ".") == 2 && len(v.current.Load().issuers) > 0
}

// Check verifies a token and returns its bearer's key. If the token names an unknown signing key, Check
// may wait for the issuer's keys to be fetched. Errors are meant for the client and contain no part of the token.
func (v *Verifier) Check(ctx context.Context, token string, now time.Time) (*keyring.Key, error) {
	c, ok := readClaims(token)
	if !ok {
		return nil, errMalformed
	}
	issuers := v.current.Load().issuers
	n := slices.IndexFunc(issuers, func(t trusted) bool { return c["iss"] == t.URL })
	if n < 0 {
		return nil, errIssuer
	}
	t := &issuers[n]
	verify := func(at time.Time) (*oidc.IDToken, error) {
		return oidc.NewVerifier(t.URL, signatures{v, t}, &oidc.Config{
			SkipClientIDCheck:    true, // the audience is checked below, to give it its own error
			SupportedSigningAlgs: algorithms,
			Now:                  func() time.Time { return at },
		}).Verify(ctx, token)
	}
	verified, err := verify(now)
	if expired, ok := errors.AsType[*oidc.TokenExpiredError](err); ok && now.Before(expired.Expiry.Add(expiryLeeway)) {
		verified, err = verify(expired.Expiry)
	}
	switch {
	case errors.As(err, new(*oidc.TokenExpiredError)):
		return nil, errExpired
	case err != nil && t.keys.latest.Load() == nil:
		return nil, ErrUnavailable
	case err != nil:
		return nil, errSignature
	case !t.isFor(c, verified.Audience):
		return nil, errAudience
	}
	key, err := t.keyFor(c)
	if err != nil {
		return nil, err
	}
	key.Expires = verified.Expiry.Add(expiryLeeway)
	return key, nil
}

// readClaims decodes a token's payload without verifying it.
func readClaims(token string) (c claims, ok bool) {
	if len(token) > maxToken || strings.Count(token, ".") != 2 {
		return nil, false
	}
	payload, err := base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1])
	d := json.NewDecoder(bytes.NewReader(payload))
	d.UseNumber()
	ok = err == nil && d.Decode(&c) == nil
	return c, ok
}

// Named returns a key without restrictions for an ID of the form NAME:SUBJECT, or nil if no issuer has
// that name. Use it only for callers whose token and permissions another region has checked.
func (v *Verifier) Named(id string) *keyring.Key {
	name, _, ok := strings.Cut(id, ":")
	if v == nil || !ok || !slices.ContainsFunc(v.current.Load().issuers, func(t trusted) bool { return t.Name == name }) {
		return nil
	}
	return &keyring.Key{ID: id}
}

// HighestClass returns the highest priority among the grants of a team, or the lowest priority if it has none.
func (v *Verifier) HighestClass(team string) core.Class {
	highest := core.ClassLow
	if v == nil {
		return highest
	}
	for _, t := range v.current.Load().issuers {
		for i := range t.Grants {
			if key := &t.Grants[i].Key; key.Team == team {
				highest = max(highest, key.Class)
			}
		}
	}
	return highest
}

// HighestLimits returns the highest value of each limit on tokens or money among the grants that the caller with the
// given ID may have. They say what must be counted for a request that another region has admitted.
func (v *Verifier) HighestLimits(id string) (l quota.Limits) {
	if v == nil {
		return l
	}
	for _, t := range v.current.Load().issuers {
		if !strings.HasPrefix(id, t.Name+":") {
			continue
		}
		for _, g := range t.Grants {
			l.TokensPerMinute = max(l.TokensPerMinute, g.Key.Limits.TokensPerMinute)
			l.TokensPerDay = max(l.TokensPerDay, g.Key.Limits.TokensPerDay)
			l.TokensPerMonth = max(l.TokensPerMonth, g.Key.Limits.TokensPerMonth)
			l.Budget = max(l.Budget, g.Key.Limits.Budget)
		}
	}
	return l
}
