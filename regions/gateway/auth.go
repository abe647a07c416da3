package gateway

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/gossip/checkpass"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/access/ticket"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
)

// keyHeader carries an API key, as an alternative to Authorization.
const keyHeader = "X-Api-Key"

// unauthenticated returns a 401 error with the given message.
func unauthenticated(text string) error {
	return &refusal{status: http.StatusUnauthorized, text: text}
}

// invalidKeyText is the error message for a missing key, a wrong one and two valid ones, so that it reveals nothing about any.
const invalidKeyText = "the API key is missing, wrong or revoked; send a valid API key, and only one, as Authorization: Bearer KEY. " +
	"Most clients drop Authorization when they follow " +
	"a redirect to another host; if yours did, send X-Api-Key: KEY, which survives redirects, or use the service's DNS name"

var (
	errNoTickets  = errors.New("this gateway does not accept tickets")
	errInvalidKey = unauthenticated(invalidKeyText)
	errTwoKeys    = unauthenticated(invalidKeyText)
	errOutsider   = unauthenticated("this gateway has no API keys, so it serves only direct requests from its own machine, and none " +
		"through a proxy or over HTTP/1.0; its operator can create a key with rhumb keys create NAME")

	errKeysPending = notStarted("this gateway has not received the fleet's API keys yet; try again")
)

// takeTicket removes the redirect ticket (an encrypted API key in the query)
// from r and returns it, so that the ticket reaches no pod, peer region, log or
// affinity hash.
func takeTicket(r *http.Request) string {
	uri, sealed := ticket.Cut(r.RequestURI)
	if uri != r.RequestURI {
		_, query, hasQuery := strings.Cut(uri, "?")
		r.RequestURI = uri
		r.URL.RawQuery = query
		r.URL.ForceQuery = hasQuery && query == ""
	}
	return sealed
}

// KeyID returns the ID of an API key or JSON Web Token and reports whether the current
// policy accepts the key. The lookup does not count against the key's rate
// limit.
func (g *Gateway) KeyID(token string) (id string, ok bool) {
	if policy := g.policy.Load(); policy.keys != nil {
		if key, err := policy.check(context.Background(), token, g.opts.Now()); err == nil {
			return key.ID, true
		}
	}
	return "", false
}

// bearerToken returns the token in the request's Authorization header or, if it has no such header, in its redirect
// ticket. It returns "" if there is none, and an error if the ticket is needed but invalid.
func (g *Gateway) bearerToken(inbound *requestState, r *http.Request, sealed string) (token string, err error) {
	switch {
	case sealed == "":
	case g.opts.Redeem == nil:
		err = errNoTickets
	default:
		// A ticket is valid only once. Redeem it even if a header supplies the key, so that the
		// ticket cannot be used later.
		token, err = g.opts.Redeem(sealed, r, inbound.begun)
	}
	if values := r.Header["Authorization"]; len(values) > 0 {
		token, _ = core.Bearer(values[0]) // another scheme is for another service
		return token, nil
	}
	if err != nil {
		return "", err
	}
	return token, nil
}

// authenticate verifies a request's API key and applies the key's rate limit.
// Health checks need no key, nor does any request if no keys are configured.
func (g *Gateway) authenticate(policy *accessPolicy, inbound *requestState, r *http.Request, path, sealed string) error {
	switch {
	case inbound.route.name == routeHealth, strings.HasPrefix(path, healthPrefix):
		return nil
	case inbound.isOutsider:
		return errOutsider
	case policy.keys == nil:
		return nil
	case policy.pending:
		return errKeysPending
	}
	if err := g.findKey(policy, inbound, r, sealed); err != nil {
		return err
	}
	if wait, ok := policy.limiter.Admit(inbound.key, inbound.begun); !ok {
		g.limitedKeys.Note(inbound.begun, inbound.key.ID, inbound.key.Limits, true)
		return tooMany(wait)
	}
	return nil
}

// findKey sets the request's key to that of its credentials, or to the default key if they are not valid.
func (g *Gateway) findKey(policy *accessPolicy, inbound *requestState, r *http.Request, sealed string) (err error) {
	bearer, ticketErr := g.bearerToken(inbound, r, sealed)
	if len(r.Header["Authorization"]) > 1 || len(r.Header[keyHeader]) > 1 {
		err = errInvalidKey
	} else {
		inbound.tokens = [2]string{bearer, heads.Get(r.Header, keyHeader)}
		inbound.key, err = policy.checkEither(r.Context(), bearer, inbound.tokens[1], inbound.begun)
	}
	if errors.Is(err, errTwoKeys) && r.Header["Authorization"] == nil { // a header takes precedence over a ticket
		inbound.tokens[0] = ""
		inbound.key, err = policy.check(r.Context(), inbound.tokens[1], inbound.begun)
	}
	if err != nil && ticketErr != nil {
		// This header makes OpenAI's and Anthropic's SDKs repeat the request at its original URL,
		// the director's HTTP redirector, which issues a new ticket.
		inbound.Header().Set("X-Should-Retry", "true")
		return unauthenticated(ticketErr.Error() + "; repeat the request at the redirector, or send X-Api-Key: KEY, which survives redirects")
	}
	if err != nil && g.opts.DefaultKey != "" {
		if standIn := policy.keys.Named(g.opts.DefaultKey); standIn != nil {
			inbound.key = standIn
			err = nil
			clear(inbound.tokens[:])
		}
	}
	return err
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
func (g *Gateway) identify(policy *accessPolicy, inbound *requestState, r *http.Request, path string) error {
	sealed := takeTicket(r)
	if pass := r.Header[checkpass.Header]; len(pass) > 0 && g.opts.Check != nil {
		return g.identifyCheck(inbound, pass[0])
	}
	if _, ok := r.Header[spillHeader]; !ok {
		return g.authenticate(policy, inbound, r, path, sealed)
	}
	spilled, err := g.opts.VerifySpill(r, inbound.begun)
	if err != nil {
		g.metrics.badSpillTokens.Inc()
		g.badSpillToken.Do(func() {
			g.log.Warn("rejected a spillover request; further rejections are only counted in rhumb_gateway_strangers_total", "error", err)
		})
		return notStarted("invalid Rhumb-Spill token: only regions of this fleet may set this header")
	}
	guard.ForPeer(r.Context())
	if policy.pending {
		return errKeysPending
	}
	if policy.keys != nil {
		inbound.key = policy.named(spilled.Key, inbound.begun)
		if inbound.key == nil {
			return notStarted("the spillover request's API key is not configured in this region")
		}
		if isSubject(spilled.Key) { // only the source region knows its grant
			inbound.key.Team = spilled.Team
			inbound.key.Limits = policy.tokens.HighestLimits(spilled.Key)
		}
	}
	inbound.spilled = spilled
	if value := r.Header.Get("X-Forwarded-For"); core.ParseHop(value).IsValid() {
		inbound.client = core.ParseHop(value)
	}
	return nil
}
