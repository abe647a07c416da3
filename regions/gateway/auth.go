package gateway

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/guard"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
	"github.com/rhumb-lb/rhumb/regions/ticket"
)

// keyHeader carries an API key, as an alternative to Authorization.
const keyHeader = "X-Api-Key"

// unauthenticated returns a 401 error with the given message.
func unauthenticated(text string) error {
	return &refusal{status: http.StatusUnauthorized, text: text}
}

// invalidKeyText is the error message for both a missing key and a wrong one.
const invalidKeyText = "the API key is missing, wrong or revoked; send a valid API key as Authorization: Bearer KEY. " +
	"Most clients drop Authorization when they follow " +
	"a redirect to another host; if yours did, send X-Api-Key: KEY, which survives redirects, or use the service's DNS name"

var errNoTickets = errors.New("this gateway does not accept tickets")

// takeTicket removes the redirect ticket (an encrypted API key in the query)
// from r and returns it, so that the ticket reaches no pod, peer region, log or
// affinity hash.
func takeTicket(r *http.Request) string {
	uri, sealed := ticket.Cut(r.RequestURI)
	if uri != r.RequestURI {
		_, query, hasQuery := strings.Cut(uri, "?")
		r.RequestURI, r.URL.RawQuery, r.URL.ForceQuery = uri, query, hasQuery && query == ""
	}
	return sealed
}

// KeyID returns the ID of an API key or JSON Web Token and reports whether the current
// policy accepts the key. The lookup does not count against the key's rate
// limit.
func (g *Gateway) KeyID(token string) (id string, ok bool) {
	if d := g.policy.Load(); d.keys != nil {
		if key, err := d.check(context.Background(), token, g.opts.Now()); err == nil {
			return key.ID, true
		}
	}
	return "", false
}

// credential returns the API key from the request's headers or, if it has no
// key header, from its redirect ticket.
func (g *Gateway) credential(v *requestState, r *http.Request, sealed string) (string, error) {
	token, err := "", errNoTickets
	if sealed != "" && g.opts.Redeem != nil {
		// A ticket is valid only once. Redeem it even if a header supplies the key, so that the
		// ticket cannot be used later.
		token, err = g.opts.Redeem(sealed, r, v.begun)
	}
	if sealed == "" || r.Header["Authorization"] != nil || r.Header[keyHeader] != nil {
		return tokenOf(r), nil
	}
	if err != nil {
		// This header makes OpenAI's and Anthropic's SDKs repeat the request at its original URL,
		// the director's HTTP redirector, which issues a new ticket.
		v.Header().Set("X-Should-Retry", "true")
		return "", unauthenticated(err.Error() + "; repeat the request at the redirector, or send X-Api-Key: KEY, which survives redirects")
	}
	return token, nil
}

// authenticate verifies a request's API key and applies the key's rate limit.
// Health checks need no key, nor does any request if no keys are configured.
func (g *Gateway) authenticate(d *accessPolicy, v *requestState, r *http.Request, path, sealed string) error {
	if d.keys == nil || v.route.name == routeHealth || strings.HasPrefix(path, healthPrefix) {
		return nil
	}
	token, err := g.credential(v, r, sealed)
	if err != nil {
		return err
	}
	if err := g.findKey(d, v, r, token); err != nil {
		return err
	}
	if wait, ok := d.limiter.Admit(v.key, v.begun); !ok {
		return tooMany(wait)
	}
	return nil
}

// findKey sets the request's key to that of a token, or to the default key if the token is not valid.
func (g *Gateway) findKey(d *accessPolicy, v *requestState, r *http.Request, token string) (err error) {
	v.key, err = d.check(r.Context(), token, v.begun)
	if err != nil && g.opts.DefaultKey != "" {
		if standIn := d.keys.Named(g.opts.DefaultKey); standIn != nil {
			v.key, err = standIn, nil
		}
	}
	return err
}

// tokenOf returns the request's API key, or "" if it has none or conflicting ones.
func tokenOf(r *http.Request) string {
	bearer, found := "", r.Header["Authorization"]
	if len(found) > 1 {
		return ""
	}
	if len(found) == 1 {
		token, ok := regions.Bearer(found[0])
		if !ok {
			return ""
		}
		bearer = token
	}
	switch value := r.Header[keyHeader]; {
	case len(value) == 0:
		return bearer
	case len(value) == 1 && (bearer == "" || bearer == value[0]):
		return value[0]
	default:
		return ""
	}
}

// keyLabel returns the key's ID for logs and usage records, or "" for a nil key.
func keyLabel(k *keyring.Key) string {
	if k == nil {
		return ""
	}
	return k.ID
}

var errNoSpillover = errors.New("this region does not accept spillover requests")

// notStarted returns a 503 for a request spilled over from another region,
// marked so that the source region can retry it elsewhere.
func notStarted(text string) error {
	return &refusal{status: http.StatusServiceUnavailable, text: text, notStarted: true}
}

// identify authenticates a request by its API key or its spillover token. For a
// request spilled over from another region, the source region has already
// verified and rate-limited the key, and is trusted to report the client's
// address. If this region uses API keys, it must know that key, or the token's
// issuer, too.
func (g *Gateway) identify(d *accessPolicy, v *requestState, r *http.Request, path string) error {
	sealed := takeTicket(r)
	if _, ok := r.Header[spillHeader]; !ok {
		return g.authenticate(d, v, r, path, sealed)
	}
	guest, err := g.opts.Guest(r, v.begun)
	if err != nil {
		g.metrics.badSpillTokens.Inc()
		g.badSpillToken.Do(func() {
			g.log.Warn("rejected a spillover request; further rejections are only counted in rhumb_gateway_strangers_total", "error", err)
		})
		return notStarted("invalid Rhumb-Spill token: only regions of this fleet may set this header")
	}
	guard.ForPeer(r.Context())
	if d.keys != nil {
		if v.key = d.named(guest.Key, v.begun); v.key == nil {
			return notStarted("the spillover request's API key is not configured in this region")
		}
	}
	v.spilled = guest
	if value := r.Header.Get("X-Forwarded-For"); regions.ParseHop(value).IsValid() {
		v.client = regions.ParseHop(value)
	}
	return nil
}
